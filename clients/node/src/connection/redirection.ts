// Leads all clients of a process to a test's server, whatever their URL. Only `handfast/testing` turns this on.
//
// The state is on the global object, because a test and its application may have loaded different copies of this
// package: the ES module and the CommonJS one, or two after a test runner has reset its modules.
import type { Session } from "./session.js";

export interface Redirection {
  /** Empty while no test server runs, and clients then connect to nothing. */
  readonly url: string;
  /** The sessions that clients have opened there. */
  readonly sessions: Set<Session>;
}

const KEY = Symbol.for("handfast.redirection");
const shared = globalThis as Record<symbol, Redirection | undefined>;

export function redirection(): Redirection | undefined {
  return shared[KEY];
}

/** Also ends the sessions of the previous test, and with them its open transactions. */
export function redirectTo(url: string): void {
  for (const session of redirection()?.sessions ?? []) {
    session.close("its test has ended");
  }
  shared[KEY] = { url, sessions: new Set() };
}
