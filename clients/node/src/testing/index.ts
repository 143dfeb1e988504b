// `handfast/testing`: a server for an application's tests. Once this is loaded, the clients of the process connect only
// to a `TestServer`, so that no test reaches the developer's own server.
import { redirection, redirectTo } from "../connection/redirection.js";

export type { DrainOptions } from "./drain.js";
export { TestServer, type TestServerOptions } from "./server.js";

if (!redirection()) {
  redirectTo("");
}
