// Follows the file NODE_EXTRA_CA_CERTS, which Node itself reads only at its start (S40).
import { readFileSync } from "node:fs";
import tls from "node:tls";

/** Node does not tell which CAs it has from OpenSSL, so that list cannot be rebuilt. */
const USES_OPENSSL = [...process.execArgv, process.env.NODE_OPTIONS].join(" ").includes("--use-openssl-ca");
const FILE = USES_OPENSSL ? undefined : process.env.NODE_EXTRA_CA_CERTS;

let extra = readExtra();
let options: tls.ConnectionOptions = {};

/** Returns the options that trust the file's current CAs. A missing or empty file leaves the earlier ones. */
export function currentAuthorities(): tls.ConnectionOptions {
  const current = readExtra();
  if (current !== extra && current.includes("-----END CERTIFICATE-----")) {
    options = { secureContext: tls.createSecureContext({ ca: [...otherAuthorities(), current] }) };
    extra = current;
  }
  return options;
}

function readExtra(): string {
  try {
    return FILE ? readFileSync(FILE, "utf8") : "";
  } catch {
    return "";
  }
}

/** Node's default CAs without the file's. */
function otherAuthorities(): readonly string[] {
  const atStart = new Set(tls.getCACertificates("extra"));
  return tls.getCACertificates("default").filter((each) => !atStart.has(each));
}
