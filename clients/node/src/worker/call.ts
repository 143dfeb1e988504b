// One call of a handler, or the calls of a group. It cancels the call at its timeout, at the loss of its messages, and
// at the end of a stop's grace period, and gives up a handler that goes on. A short call costs no request.
import { Interrupt, now, settles, watch } from "../concurrency.js";
import { PATIENCE } from "../connection/session.js";
import { EndedByProgram, HandfastError, Lost, RolledBack, textOf } from "../errors.js";
import { BlameKind, TransactionOutcomeKind, type TransactionOutcome } from "../generated/wire.js";
import type { Received } from "../received.js";
import { blame } from "../transactions/blame.js";
import { Transaction } from "../transactions/transaction.js";
import { Work } from "../transactions/work.js";
import type { WorkerPart } from "../transactions/worker-part.js";
import type { Consumer } from "./consumer.js";
import { nextGroupSize } from "./policy.js";

const POLL_EVERY = 5_000;
/** The server's timeout is taken to be within so many milliseconds of the client's. */
const MARGIN = 1_000;
/** Further sends of a group make their own requests. */
const IDS_PER_MESSAGE = 4;

/**
 * The failure of a call whose `tx.signal` was aborted, and the reason of that signal. With `commitEvery`, the hook also
 * gets it for a failed call that will be repeated singly.
 */
export class Cancelled extends RolledBack {
  override name = "Cancelled";
  /** False if the worker is stopping, has lost the message or will repeat the call, so that no failure counts. */
  readonly isTimeout: boolean;

  /** @internal */
  constructor(why: string, id: string | null, isTimeout: boolean, options?: ErrorOptions) {
    super(why, id, { retryable: true, ...options });
    this.isTimeout = isTimeout;
  }
}

/** The transaction that a worker passes to a handler. */
export class HandlerTransaction extends Transaction {
  readonly #call: Call;
  /** Is aborted when the worker begins to stop. The handler can still finish and commit. */
  readonly stopping: AbortSignal;

  /** @internal */
  constructor(call: Call) {
    super(call.work);
    [this.#call, this.stopping] = [call, call.consumer.stop.begun.signal];
  }

  /**
   * Is aborted at the handler's timeout, within 30 seconds of losing the message, and when the worker's `grace` ends.
   * From then on the transaction cannot commit, even if the handler returns. Pass it to `fetch` and other waits.
   */
  get signal(): AbortSignal {
    return this.#call.signal;
  }
}

export class Call implements WorkerPart {
  readonly work: Work;
  readonly hasAdapter: boolean;
  readonly idsPerMessage: number;
  readonly series: WorkerPart["series"];
  messages: readonly Received[] = [];
  isGroup = false;
  cancellation: WorkerPart["cancellation"];
  reportAhead: WorkerPart["reportAhead"];
  /** Is aborted when the handler has ended, or will not start. */
  readonly handlerEnded = new Interrupt();
  /** Is aborted when the adapter has ended too, which can hang at a silent database. */
  readonly ended = new Interrupt();
  /** Is aborted when the consumer no longer waits for the handler. */
  readonly givenUp = new Interrupt();
  /** The handler has timed out in an ORM's transaction that the client cannot end. */
  keepsLocks = false;
  /** When the handler or the group began, until `sizeNextGroup`, and how long it took. */
  #began: number | undefined;
  #milliseconds = 0;
  /** An `AbortController` is costly, so only a cancellation or a handler that asks makes one. */
  #controller: AbortController | undefined;
  #isInHandler = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(readonly consumer: Consumer) {
    const { shared, handler, chain, reports } = consumer;
    this.work = new Work(shared.server, handler.timeout, () => reports.session, this);
    this.hasAdapter = handler.within !== undefined;
    [this.series, this.idsPerMessage] = [chain, handler.groupSize ? IDS_PER_MESSAGE : 0];
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  /** Whether the handler still runs, and keeps its messages beyond its timeout (P171). */
  get keepsMessages(): boolean {
    return this.work.queues.isHeld && this.#isInHandler;
  }

  /** Watches the call from its receive until it has ended. */
  start(): void {
    const cancel = (reason: unknown): void => { this.#cancel(textOf(reason)); };
    this.ended.watch(watch([this.consumer.stop.graceOver, this.work.session?.closed], cancel));
    this.#timer = setTimeout(() => {
      void this.#poll();
      void this.#enforceTimeout();
    }, Math.min(POLL_EVERY, this.work.millisecondsLeft));
  }

  timeOut(): void {
    this.#cancel(this.#tooLate, true);
  }

  /** Runs `action`, and ends the transaction. A cancellation replaces the handler's own error. */
  async transact(action: () => Promise<void>): Promise<void> {
    try {
      await this.work.run(async () => {
        try {
          await action();
        } catch (error) {
          throw this.work.within?.endedAfter ?? error;
        } finally {
          clearTimeout(this.#timer);
          this.ended.abort(undefined);
          this.#noteHandlerEnded();
        }
      });
    } catch (error) {
      throw error instanceof EndedByProgram ? error : (this.cancellation?.reason ?? error);
    }
  }

  /** Calls the application's handler, unless the call has been cancelled. */
  async invoke(handle: () => unknown): Promise<void> {
    this.work.interrupt.throwIfAborted();
    const began = (this.#began = now());
    this.#isInHandler = true;
    try {
      await handle();
    } finally {
      this.#milliseconds = now() - began;
      this.#isInHandler = false;
      this.#noteHandlerEnded();
    }
  }

  /** Gives the next call of a group a signal of its own, or throws after a cancellation. */
  renewSignal(): void {
    this.work.interrupt.throwIfAborted();
    this.#controller = undefined;
  }

  /** Sizes the next group by this transaction. A repetition has no effect. */
  sizeNextGroup(isCommitted: boolean): void {
    const { handler } = this.consumer;
    if (handler.groupSize && this.#began !== undefined) {
      const milliseconds = isCommitted ? this.#milliseconds : now() - this.#began;
      handler.groupSize = nextGroupSize(handler.groupSize, this.messages.length, milliseconds, isCommitted, now());
      this.#began = undefined;
    }
  }

  #noteHandlerEnded(): void {
    if (!this.#isInHandler && !this.handlerEnded.aborted) {
      this.handlerEnded.abort(undefined);
    }
  }

  get #tooLate(): string {
    return `the handler has not ended within its timeout of ${this.work.timeout} ms`;
  }

  /** Only a timeout also concerns a handler that has ended its transaction by itself. */
  #cancel(why: string, isTimeout = false): void {
    const reason = new Cancelled(why, this.work.id, isTimeout);
    const isInTime = this.work.phase.is === "active" && !this.cancellation;
    if (isInTime) {
      this.cancellation = { reason, told: blame(isTimeout ? BlameKind.UNKNOWN : BlameKind.NONE, why) };
      this.work.interrupt.abort(reason);
    }
    if (isInTime || isTimeout) {
      (this.#controller ??= new AbortController()).abort(reason);
      this.#noteHandlerEnded();
    }
  }

  /** Waits for that long at most, and resolves to whether the call is still running. */
  async #outlasts(milliseconds: number): Promise<boolean> {
    await settles(this.ended.untilAborted(), milliseconds);
    return !this.ended.aborted;
  }

  async #enforceTimeout(): Promise<void> {
    const { work } = this;
    if (!(await this.#outlasts(work.millisecondsLeft))) {
      return;
    }
    this.timeOut();
    // The timeout rolls back the joined databases, but not the transaction of an ORM.
    if (work.within?.watch.body === "running") {
      void work.within.abort(this.signal.reason);
    }
    if (!(await this.#outlasts(MARGIN))) {
      return;
    }
    this.keepsLocks = work.within?.watch.body === "running" && !work.within.canAbort;
    if (!this.keepsMessages || (await this.#outlasts(work.timeout - MARGIN))) {
      this.givenUp.abort(new HandfastError(this.#tooLate));
    }
  }

  /** Asks whether the transaction is still active. It stops near the timeout, which would look like a loss. */
  async #poll(): Promise<void> {
    const { work } = this;
    while (work.session && !this.cancellation && work.millisecondsLeft > MARGIN) {
      const asked = work.session.ask({ askOutcome: { gtrid: work.id ?? "", waitMs: 0 } }, "outcome", PATIENCE);
      const loss = await asked.then(lossIn, (error: unknown) => (error instanceof Lost ? error.message : undefined));
      if (loss && !this.ended.aborted) {
        this.#cancel(`the handler has lost its message: ${loss}`);
      }
      if (loss || !(await this.#outlasts(POLL_EVERY))) {
        return;
      }
    }
  }
}

function lossIn({ kind, reason }: TransactionOutcome): string | undefined {
  const isLost = kind === TransactionOutcomeKind.ROLLED_BACK || kind === TransactionOutcomeKind.FORGOTTEN;
  return isLost || reason === "aborting" ? `the server has rolled back${reason && ` (${reason})`}` : undefined;
}
