// Runs the transactions of a handler one at a time: it receives, calls the handler, commits, and says how that ended.
// What follows a failure is up to its caller, a worker's supervisor or a test's `drain`.
import { ignore, Interrupt, millisecondsUntil, now, unlessAborted, within } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import { EndedByProgram, HandfastError, NotCommitted } from "../errors.js";
import type { Received } from "../received.js";
import { Span } from "../tracing.js";
import { verdictOf } from "../transactions/blame.js";
import { RetryAfter } from "../transactions/verdicts.js";
import type { Work } from "../transactions/work.js";
import { guarded, runAdapter } from "./adapter.js";
import { Call, HandlerTransaction } from "./call.js";
import { Chain } from "./chain.js";
import { Connections } from "./connections.js";
import { Group } from "./group.js";
import type { Handler } from "./handler.js";
import { inHook, type Hook } from "./hook.js";
import type { Ending } from "./policy.js";
import { Reports, type Undecided } from "./reports.js";
import type { Running } from "./running.js";
import type { Logger } from "./supervisor.js";

/** A message that a receive has awaited this long has no backlog, so a report ahead would only delay its sends. */
const LONE_AFTER = 50;
/** Errors of the schema can come by the thousand, but some, such as a stale plan, end only with their connection. */
const RECONNECT_EVERY = 1_000;

/** What the consumers of a worker share. */
export interface Shared {
  server: Server;
  logger: Logger;
  hook: Hook | undefined;
  running: Running;
}

/** The stages of a worker's stop. */
export class Stop {
  /** Ends the consumers after their current transactions. It is also aborted when a test's `drain` takes over. */
  readonly receivesOver = new AbortController();
  /** Tells the handlers. */
  readonly begun = new AbortController();
  readonly graceOver = new Interrupt();
  /** A worker that has failed no longer waits for its handlers. */
  readonly waitOver = new Interrupt();
}

/** The result of one transaction. */
export interface Attempt {
  messages: readonly Received[];
  /**
   * "returned": the handler has called `rollback`. "skipped": the messages have returned without a call. "split": a
   * group has rolled back without blame. "conflict": the work has lost against concurrent work.
   */
  end: "empty" | "committed" | "returned" | "skipped" | "split" | "conflict" | "rejected" | "postponed" | "failed";
  error?: unknown;
  /** The server's advice on the error. */
  advice?: string;
  /** The error has come after the commit, as from a hook of an ORM. */
  isCommitted?: boolean;
  ending: Ending;
  undecided: Undecided[];
  /** The handler has kept its messages for a second timeout, and the server is about to hand them out again. */
  isOverdue?: boolean;
  /** A handler that was given up in its ORM's transaction. It keeps that connection until `ended`. */
  hanging?: { ended: Promise<unknown>; keepsLocks: boolean };
}

type Invoke = (databases: Record<string, unknown>) => Promise<void>;

interface Delivery {
  messages: Received[];
  joining: ReadonlyMap<string, object>;
  isLone: boolean;
}

export class Consumer {
  /** Gets a new consumer to take the place of this one, which has to wait for a message's earlier run. */
  replaceWith: ((successor: Consumer) => void) | undefined;
  /** The message that the server has named when a receive last found none (Q75). */
  heldUp = "";
  readonly reports = new Reports();
  readonly chain: Chain;
  readonly #connections: Connections;
  #call: Call | undefined;
  #reconnectsAt = -Infinity;
  /** The server has confirmed a commit since the last `settle`, which shows that an adapter does commit. */
  #hasCommitted = false;

  constructor(
    readonly shared: Shared,
    readonly stop: Stop,
    readonly handler: Handler,
    private readonly prefetchBytes = 0,
  ) {
    this.chain = new Chain(shared.server, handler, prefetchBytes);
    this.#connections = new Connections(handler.join);
  }

  /** Whether the current attempt has received a message. */
  get isBusy(): boolean {
    return Boolean(this.#call?.messages.length);
  }

  /**
   * Waits for a message for `wait` milliseconds or until the stop. It reports failures, and throws none. Only a
   * commit without doubts may be followed directly by the next attempt; otherwise `settle` must follow.
   */
  async attempt(wait: number): Promise<Attempt> {
    const { server } = this.shared;
    const call = (this.#call = new Call(this));
    const { work } = call;
    const transact = (): Promise<Attempt["end"]> => this.#process(call, wait);
    const givenUp = [call.givenUp, this.stop.waitOver];
    try {
      // The client's `close` waits for this call, but must not wait for a handler that was given up.
      const end = await server.call(() => unlessAborted(Span.process(work, transact), givenUp));
      this.#hasCommitted = end === "committed";
      if (this.#hasCommitted) {
        this.chain.noteCommit();
      }
      call.sizeNextGroup(this.#hasCommitted);
      return resultOf(call, end);
    } catch (error) {
      return this.#afterFailure(call, error);
    }
  }

  /**
   * Gives back what it has received ahead, and returns the commits that the server has not confirmed. The next
   * attempt waits for its own outcome.
   */
  async settle(): Promise<Undecided[]> {
    this.#hasCommitted = false;
    // The registration may have changed.
    this.chain.last = undefined;
    await this.chain.leave();
    return this.reports.settle();
  }

  /** Closes the connections. The next attempt opens new ones. */
  close(): Promise<void> {
    this.#reconnectsAt = now() + RECONNECT_EVERY;
    return this.#connections.close();
  }

  async #afterFailure(call: Call, error: unknown): Promise<Attempt> {
    const { work } = call;
    call.sizeNextGroup(false);
    const isCounted = work.effect === "counted";
    const verdict = error instanceof NotCommitted || !isCounted ? undefined : verdictOf(error);
    if (verdict) {
      return resultOf(call, verdict instanceof RetryAfter ? "postponed" : "rejected", verdict);
    }
    const isReturned = work.outcome?.state === "rolled-back" && !isCounted && !(error instanceof EndedByProgram);
    const failed = work.effect === "conflict" ? "conflict" : "failed";
    const end = call.isGroup && isReturned && !call.cancellation ? "split" : failed;
    const result = call.givenUp.aborted ? giveUp(call, error) : resultOf(call, end, error);
    const isSound = work.joins.branches.filter(({ isRolledBack }) => isRolledBack).length >= this.handler.join.size;
    if (!isSound || result.ending === "outage" || (result.ending === "delayed" && now() > this.#reconnectsAt)) {
      // The application or an outage may have left a connection in any state.
      await this.close();
    }
    return result;
  }

  async #process(call: Call, wait: number): Promise<Attempt["end"]> {
    const [{ work }, tx] = [call, new HandlerTransaction(call)];
    const { messages, joining, isLone } = await this.#receive(work, tx, wait).catch(async (error: unknown) => {
      await work.abandon(error);
      throw error;
    });
    const [first] = (call.messages = [...messages]);
    if (!first) {
      this.heldUp = work.queues.heldUp;
      return "empty";
    }
    const { groupSize, handle } = this.handler;
    const isGroup = groupSize !== undefined && messages.length > 1;
    if (isGroup && groupSize.singles > 0) {
      // The receive has begun before another group failed, and may have got its messages.
      await work.rollBack();
      return "skipped";
    }
    const earlier = isGroup ? undefined : this.shared.running.claim(messages, call.handlerEnded);
    if (earlier) {
      await work.run(() => this.#returnAfter(earlier, work));
      return "skipped";
    }
    this.chain.extend(work);
    call.start();
    const received = this.handler.batch === undefined ? first : messages;
    const invoke: Invoke = (databases) => call.invoke(() =>
      isGroup ? new Group(call, databases).run() : handle(tx, received, databases),
    );
    const transact = (): Promise<void> => call.transact(async () => {
      await this.#handle(work, tx, joining, invoke);
      if (this.#mayReportAhead(work) && !isLone && !call.givenUp.aborted) {
        call.reportAhead = this.reports.send.bind(this.reports);
      }
    });
    await (isGroup ? transact() : inHook(call, call.messages, transact));
    return work.outcome?.state === "committed" ? "committed" : "returned";
  }

  async #receive(work: Work, tx: HandlerTransaction, wait: number): Promise<Delivery> {
    const { queue, batch, groupSize, prefetch, selector, timeout } = this.handler;
    // The connections come first, so that an unreachable database locks no message.
    const joining = await this.#connections.open(timeout, [this.stop.receivesOver.signal]);
    const follower = prefetch > 0 ? await this.chain.next() : undefined;
    if (follower) {
      work.queues.adopt(follower);
    }
    const [most, began] = [batch ?? groupSize?.next ?? 1, now()];
    const messages = await tx.receiveMany(queue, most, { wait, signal: this.stop.receivesOver.signal, selector });
    return { messages, joining, isLone: now() - began > LONE_AFTER };
  }

  /** Keeps the messages until their earlier run ends. Their next delivery then gets a whole timeout. */
  async #returnAfter(earlier: Interrupt, work: Work): Promise<void> {
    await this.chain.leave();
    // The successor of a lone consumer would pass the messages.
    if (this.handler.concurrency > 1) {
      this.replaceWith?.(new Consumer(this.shared, this.stop, this.handler, this.prefetchBytes));
    }
    const ended = unlessAborted(earlier.untilAborted(), [this.stop.receivesOver.signal, work.session?.closed]);
    await within(ended.catch(ignore), work.millisecondsLeft, () => new HandfastError("its earlier run has not ended"));
    await work.rollBack();
  }

  /**
   * Only an adapter confirms the commit of a framework. At SQLite and over ODBC, the server's check could have to wait
   * for the locks of the next transaction.
   */
  #mayReportAhead({ within: framework }: Work): boolean {
    const hasRowLocks = framework?.database === "postgres" || framework?.database === "mysql";
    return this.#hasCommitted && (this.handler.within ? hasRowLocks : !framework);
  }

  async #handle(work: Work, tx: HandlerTransaction, joining: Delivery["joining"], invoke: Invoke): Promise<void> {
    const { isolation, within: orm } = this.handler;
    if (orm) {
      // If the database is down, an enlist keeps the messages locked. A report under way shows that it has just worked.
      if (this.reports.isAhead) {
        work.joins.enlistAhead(orm.name);
      }
      return runAdapter(orm.name, orm.adapter, millisecondsUntil(work.waitsEnd), (db, execute) =>
        tx.within(orm.name, execute, () => guarded(work, db, () => invoke({ [orm.name]: db }))),
      );
    }
    const databases: Record<string, object> = {};
    for (const [name, source] of joining) {
      databases[name] = await tx.join(name, source, { isolation });
    }
    await invoke(databases);
  }
}

function resultOf({ work, messages }: Call, end: Attempt["end"], error?: unknown): Attempt {
  const { state, reason: advice } = work.outcome ?? {};
  const isPlanned = end === "empty" || end === "skipped" || end === "split" || end === "conflict";
  const isCommitted = state === "committed";
  const isDone = isPlanned || isCommitted || work.effect === "counted";
  const ending = isDone ? "done" : work.effect === "delayed" ? "delayed" : "outage";
  return { messages, end, error, advice, isCommitted, ending, undecided: undecidedIf(state === "undecided", work) };
}

function giveUp({ work, messages, ended, keepsLocks, keepsMessages }: Call, error: unknown): Attempt {
  const hanging = work.within && { ended: ended.untilAborted(), keepsLocks };
  const undecided = undecidedIf(work.within?.mayCommit === true, work);
  return { messages, end: "failed", error, ending: "done", undecided, isOverdue: keepsMessages, hanging };
}

function undecidedIf(mayCommit: boolean, work: Work): Undecided[] {
  return mayCommit && work.id ? [{ id: work.id, isLeftOpen: work.within?.isLeftOpen ?? false }] : [];
}
