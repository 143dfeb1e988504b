// Converts the URL with which an application opens a test database into what the server needs to register it.
import { resolve } from "node:path";
import { asList, asText, isPlainObject, typeOf } from "../arguments.js";

const ENGINES = new Map([
  ["postgres:", "postgres"],
  ["postgresql:", "postgres"],
  ["mysql:", "mysql"],
  ["mariadb:", "mysql"],
  ["odbc:", "odbc"],
]);
/** Parameters of Prisma, which the server would refuse. */
const OF_PRISMA = ["schema", "connection_limit", "pool_timeout"];

export interface TestDatabase {
  name: string;
  /** Its table in a definitions file. */
  definition: string;
  /** The content of its secret file, if the URL has a password. */
  secret?: string;
}

export function asTestDatabases(urls: unknown, twoPhase: readonly string[]): TestDatabase[] {
  if (!isPlainObject(urls)) {
    throw new TypeError(`databases must name its URLs, as in { shop: url }, and not be ${typeOf(urls)}`);
  }
  const unknown = asList("twoPhase", twoPhase).find((name) => !Object.hasOwn(urls, name));
  if (unknown !== undefined) {
    throw new TypeError(`twoPhase names ${unknown}, which is not in databases`);
  }
  const modeOf = (name: string): string => (twoPhase.includes(name) ? "two-phase" : "marker");
  return Object.entries(urls).map(([name, url]) => databaseOf(name, url, modeOf(name)));
}

function databaseOf(name: string, value: unknown, mode: string): TestDatabase {
  if (!/^\w[\w.-]*$/.test(name)) {
    throw new TypeError(`databases: ${JSON.stringify(name)} is not the name of a resource`);
  }
  const given = asText(`databases.${name}`, value);
  if (given.startsWith("sqlite:")) {
    return { name, definition: definitionOf(name, `sqlite-${mode}`, resolve(given.slice("sqlite:".length))) };
  }
  const url = URL.canParse(given) ? new URL(given) : undefined;
  const engine = url && ENGINES.get(url.protocol);
  if (!engine) {
    throw new TypeError(`databases.${name} must be a URL such as postgres://app@127.0.0.1/test, or sqlite:FILE`);
  }
  for (const parameter of OF_PRISMA.filter((each) => url.searchParams.has(each))) {
    url.searchParams.delete(parameter);
  }
  const secret = url.password ? url.href : undefined;
  url.password = "";
  return { name, definition: definitionOf(name, `${engine}-${mode}`, url.href), secret };
}

/** TOML has the escapes of JSON. */
function definitionOf(name: string, kind: string, address: string): string {
  return `[resources."${name}"]\nkind = "${kind}"\naddress = ${JSON.stringify(address)}\n`;
}
