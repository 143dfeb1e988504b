// Listens to the errors of a connection of pg, and to the ends of its transactions. The error that reaches the program
// does not say which connection it is of, and may only be the consequence of an earlier one.
import type { EventEmitter } from "node:events";
import { now } from "../concurrency.js";

const [ABORTED, IDLE_TIMEOUT] = ["25P02", "25P03"];

const listeners = new WeakMap<EventEmitter, PostgresErrors>();
const abortingErrors = new WeakMap<object, unknown>();

export class PostgresErrors {
  isIdle = false;
  /** Is called when a query has left the transaction, as a refused COMMIT does, before pg sends the next one. */
  onEnd: ((hasStored: boolean) => void) | undefined;
  /** The tag of the latest statement of the running query, unless that has failed. */
  #tag: string | undefined;
  /** The last time of each SQLSTATE. An ORM may pass on only a copy of the error. */
  readonly #times = new Map<string | undefined, number>();
  /** An error that a savepoint has undone is replaced here before a transaction is aborted again. */
  #latest: { code?: string } | undefined;

  private constructor(connection: EventEmitter) {
    connection.prependListener("errorMessage", (error: { code?: string }) => {
      this.#tag = undefined;
      this.#times.set(error.code, now());
      if (error.code === ABORTED) {
        abortingErrors.set(error, this.#latest);
      } else {
        this.#latest = error;
      }
    });
    connection.prependListener("commandComplete", ({ text }: { text: string }) => { this.#tag = text; });
    connection.prependListener("readyForQuery", ({ status }: { status: string }) => {
      this.isIdle = status === "I";
      if (this.isIdle) {
        // A statement that has followed a ROLLBACK has committed by itself.
        this.onEnd?.(this.#tag !== undefined && this.#tag !== "ROLLBACK");
      }
      this.#tag = undefined;
    });
    listeners.set(connection, this);
  }

  /** `connection` emits each message of the server. */
  static of(connection: EventEmitter): PostgresErrors {
    return listeners.get(connection) ?? new PostgresErrors(connection);
  }

  hasSeen(sqlstate: string, since: number): boolean {
    return (this.#times.get(sqlstate) ?? 0) > since;
  }

  /** The error with which the server has ended an idle transaction. Statements then report only a lost connection. */
  get idleTimeout(): unknown {
    return this.#latest?.code === IDLE_TIMEOUT ? this.#latest : undefined;
  }
}

/** For "current transaction is aborted", returns the error that has aborted it. */
export function abortedBy(error: unknown): unknown {
  return abortingErrors.get(error as object);
}
