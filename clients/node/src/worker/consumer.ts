// Runs the transactions of a handler one at a time: it receives, calls the handler, commits, and says how that ended.
// What follows a failure is up to its caller, a worker's supervisor or a test's `drain`.
import { ignore, Interrupt, unlessAborted, within } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import { HandfastError, NotCommitted } from "../errors.js";
import { BlameKind } from "../generated/wire.js";
import type { Received } from "../received.js";
import { Span } from "../tracing.js";
import { verdictOf } from "../transactions/blame.js";
import { Transaction } from "../transactions/transaction.js";
import { warnIfUnjoined } from "../transactions/unjoined.js";
import { RetryAfter } from "../transactions/verdicts.js";
import { Work } from "../transactions/work.js";
import { runAdapter } from "./adapter.js";
import { Chain } from "./chain.js";
import { Connections } from "./connections.js";
import type { Handler } from "./handler.js";
import { Reports } from "./reports.js";

/** How long after the transaction's timeout a handler is given up. By then the server has counted the timeout. */
const GRACE = 1_000;
/** A message that a receive has awaited this long has no backlog, so a report ahead would only delay its sends. */
const LONE_AFTER = 50;

/** The result of one transaction. */
export interface Attempt {
  messages: readonly Received[];
  /** "returned": the handler has called `rollback`. */
  end: "empty" | "committed" | "returned" | "rejected" | "postponed" | "failed";
  error?: unknown;
  /** Nothing has committed or counted against a message, so the next attempt could fail alike at once. */
  needsBackoff: boolean;
  /** The transaction's ID, if it may still commit. */
  undecided?: string | null;
  /** A handler that was given up in its ORM's transaction. It keeps that connection until `ended`. */
  hanging?: { ended: Promise<unknown>; keepsLocks: boolean };
}

export class Consumer {
  readonly #connections: Connections;
  readonly #reports = new Reports();
  readonly #chain: Chain;
  #messages: readonly Received[] = [];
  /** The server has confirmed a commit since the last `settle`, which shows that an adapter does commit. */
  #hasCommitted = false;

  constructor(
    private readonly server: Server,
    readonly handler: Handler,
    prefetchBytes = 0,
  ) {
    this.#chain = new Chain(server, handler, prefetchBytes);
    this.#connections = new Connections(handler.join);
  }

  /** Whether the current attempt has received a message. */
  get isBusy(): boolean {
    return this.#messages.length > 0;
  }

  /** Whether the sends of an earlier attempt may not be visible yet. */
  get isAhead(): boolean {
    return this.#reports.session !== undefined;
  }

  /** Whether the server has failed to confirm an earlier attempt that has ended as "committed". */
  get hasDoubts(): boolean {
    return this.#reports.hasDoubts;
  }

  /**
   * Waits for a message for `wait` milliseconds or until the signal. It reports failures, and throws none. Only a
   * commit without doubts may be followed directly by the next attempt; otherwise `settle` must follow.
   */
  async attempt(wait: number, signal?: AbortSignal): Promise<Attempt> {
    const work = new Work(this.server, this.handler.timeout, () => this.#reports.session, this.#chain);
    const late = new Interrupt();
    const transact = (): Promise<void> => work.run(() => this.#process(work, { wait, signal }, late));
    let running = Promise.resolve();
    this.#messages = [];
    try {
      // The client's `close` waits for this call, but must not wait for a handler that was given up.
      await this.server.call(() => {
        running = Span.process(work, () => warnIfUnjoined(work, transact));
        return unlessAborted(running, [late]);
      });
      const end = work.outcome?.state === "committed" ? "committed" : "returned";
      this.#hasCommitted = end === "committed";
      if (this.#hasCommitted) {
        this.#chain.noteCommit();
      }
      return this.#result(work, this.#messages.length > 0 ? end : "empty");
    } catch (error) {
      const verdict = error instanceof NotCommitted || !isCounted(work) ? undefined : verdictOf(error);
      if (verdict) {
        return this.#result(work, verdict instanceof RetryAfter ? "postponed" : "rejected", verdict);
      }
      const result = late.aborted ? this.#giveUp(work, running, error) : this.#result(work, "failed", error);
      // The application or an outage may have left a connection in any state.
      await this.close();
      return result;
    }
  }

  /**
   * Gives back what it has received ahead, and returns the IDs of the commits that the server has not confirmed. The
   * next attempt waits for its own outcome.
   */
  async settle(): Promise<string[]> {
    this.#hasCommitted = false;
    // The registration may have changed.
    this.#chain.last = undefined;
    await this.#chain.leave();
    return this.#reports.settle();
  }

  /** Closes the connections. The next attempt opens new ones. */
  close(): Promise<void> {
    return this.#connections.close();
  }

  async #process(work: Work, waiting: { wait: number; signal?: AbortSignal }, late: Interrupt): Promise<void> {
    const { queue, batch, selector, timeout } = this.handler;
    // The connections come first, so that an unreachable database locks no message.
    const joining = await this.#connections.open(timeout, [waiting.signal]);
    const follower = await this.#chain.next();
    if (follower) {
      work.adopt(follower);
    }
    const [tx, began] = [new Transaction(work), performance.now()];
    const messages = await tx.receiveMany(queue, batch ?? 1, { ...waiting, selector });
    const isLone = performance.now() - began > LONE_AFTER;
    this.#messages = [...messages];
    if (messages[0]) {
      this.#chain.extend(work);
      const handling = this.#handle(work, tx, batch === undefined ? messages[0] : messages, joining);
      const tooLate = (): Error => new HandfastError(`the handler has not ended within its timeout of ${timeout} ms`);
      within(handling.catch(ignore), timeout + GRACE, tooLate).catch((error: unknown) => { late.abort(error); });
      await handling;
      if (this.#mayReportAhead(work) && !isLone && !late.aborted) {
        work.reportAhead = (session, gtrid) => this.#reports.send(session, gtrid);
      }
    }
  }

  /**
   * Only an adapter confirms the commit of a framework. At SQLite and over ODBC, the server's check could have to wait
   * for the locks of the next transaction.
   */
  #mayReportAhead({ framework }: Work): boolean {
    const hasRowLocks = framework?.database === "postgres" || framework?.database === "mysql";
    return this.#hasCommitted && (this.handler.within ? hasRowLocks : !framework);
  }

  async #handle(
    work: Work,
    tx: Transaction,
    received: Received | Received[],
    joining: ReadonlyMap<string, object>,
  ): Promise<unknown> {
    const { handle, isolation, within: orm } = this.handler;
    if (orm) {
      // If the database is down, an enlist keeps the messages locked. A report under way shows that it has just worked.
      if (this.isAhead) {
        work.enlistAhead(orm.name);
      }
      return runAdapter(orm.name, orm.adapter, work.millisecondsToWait, (db, execute) =>
        tx.within(orm.name, execute, () => handle(tx, received, { [orm.name]: db })),
      );
    }
    const databases: Record<string, object> = {};
    for (const [name, source] of joining) {
      databases[name] = await tx.join(name, source, { isolation });
    }
    return handle(tx, received, databases);
  }

  #result(work: Work, end: Attempt["end"], error?: unknown): Attempt {
    const state = work.outcome?.state;
    const needsBackoff = state !== "committed" && !isCounted(work);
    return { messages: this.#messages, end, error, needsBackoff, undecided: state === "undecided" ? work.id : null };
  }

  /** The timeout has rolled back the joined databases already, but not the transaction of an ORM. */
  #giveUp(work: Work, running: Promise<void>, error: unknown): Attempt {
    const { framework } = work;
    const keepsLocks = framework?.watch?.isInBody === true && !framework.abort();
    const hanging = framework && { ended: running.catch(ignore), keepsLocks };
    const undecided = framework?.mayCommit ? work.id : null;
    return { messages: this.#messages, end: "failed", error, needsBackoff: false, undecided, hanging };
  }
}

/** Whether the rollback has made the server delay or dead-letter the messages. */
function isCounted({ told }: Work): boolean {
  return told.kind !== BlameKind.NONE && told.kind !== BlameKind.OUTAGE;
}
