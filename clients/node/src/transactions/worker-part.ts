// What only a worker's transactions have. The worker's `Call` implements it.
import type { Session } from "../connection/session.js";
import type { RolledBack } from "../errors.js";
import type { Blame, Enlisted, Received } from "../generated/wire.js";

/** An answer to an enlist that has its required fields. */
export type Described = Enlisted & Required<Pick<Enlisted, "resource" | "xid">>;

/** What the successive transactions of a worker's consumer share. */
export interface Series {
  /** The last resource that the session has enlisted. At PostgreSQL, it can then join with the commit (P129). */
  last?: { session: Session; enlisted: Described };
  /** Rolls back the followers, so that the current transaction may do whatever any other may. */
  leave(): Promise<void>;
}

/** A transaction that the server has begun ahead, in a chain. */
export interface Follower {
  session: Session;
  id: string;
  isHeld: boolean;
  messages: Received[];
}

export interface WorkerPart {
  readonly series: Series;
  /** The worker's adapter begins and ends the database's transaction, which holds no other work. */
  readonly hasAdapter: boolean;
  /** How many IDs the first receive reserves for each message of a group, so that `send` needs no request. */
  readonly idsPerMessage: number;
  /** Several calls of a handler share it, so only a cancellation or stored rows count against the messages. */
  readonly isGroup: boolean;
  /** All further calls throw `reason`, and the rollback has this blame. */
  readonly cancellation?: { reason: RolledBack; told: Blame };
  /** Reports the commit, and takes over the wait for the outcome. A framework must have confirmed its own (P157). */
  readonly reportAhead?: (session: Session, gtrid: string) => Promise<void>;
  /** Cancels the handler, before the timeout makes a joined connection fail. */
  timeOut(): void;
}
