// Copies the Node example into this package, where its imports resolve, for the tests' build.
import { copyFileSync } from "node:fs";
import { URL } from "node:url";

const source = new URL("../../../examples/tickets/venue.ts", import.meta.url);
copyFileSync(source, new URL("../examples/venue.ts", import.meta.url));
