// One run of a worker. It keeps the consumers receiving, logs their failures, backs off in an outage, and decides when
// the run ends.
import { AsyncResource } from "node:async_hooks";
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { ignore, Interrupt, now, unlessAborted, watching, within, type Signals } from "../concurrency.js";
import { HandfastError, isRefused, NotCommitted, textOf, type Outcome } from "../errors.js";
import { RefusalCode } from "../generated/wire.js";
import { firstErrorOf } from "../transactions/blame.js";
import { askOutcome } from "../transactions/ending.js";
import { NotBegun } from "./adapter.js";
import { PREFETCH_BYTES_MAX } from "./chain.js";
import { Consumer, Stop, type Attempt, type Shared } from "./consumer.js";
import type { Handler } from "./handler.js";
import { HeldUp } from "./held-up.js";
import { FAILURES_MAX, nextAction, PAUSE_MIN, RECEIVE, type Action } from "./policy.js";
import type { Undecided } from "./reports.js";

/** Where a worker reports, such as `console` or a logger of pino or winston. */
export interface Logger {
  info(text: string): unknown;
  warn(text: string): unknown;
  error(text: string): unknown;
}

/**
 * The wait of one receive. An idle consumer replaces its lost connections between two of them. The longer one outlasts
 * the wait of a delayed message (P190), so after such a message it also serves `untilEmpty`.
 */
const [WAIT, WAIT_UNTIL_EMPTY] = [5_000, 200];
/** A consumer with `within` then goes on. The server has tried to check the marker, and keeps the order (P127, Q34). */
const UNDECIDED_MAX = 20_000;
/** How long a stuck worker waits for its other handlers. The server holds the message for ten more seconds (P171). */
const STUCK_WAIT = 5_000;

export class Supervisor {
  readonly #stop = new Stop();
  readonly #ended = new Interrupt();
  readonly #consumers: Consumer[];
  readonly #heldUp = new HeldUp();
  /** The consumers that have found no message. It is replaced after each transaction, which may have sent some. */
  #idle = new Set<Consumer>();
  /** The handlers that were given up, and still have a connection of an ORM. */
  #hanging = 0;
  /** How often an adapter has failed while handlers hang, which may have exhausted its pool. */
  #blocked = 0;
  #fatal: { error: unknown } | undefined;

  constructor(
    private readonly shared: Shared,
    handlers: readonly Handler[],
    private readonly grace: number | undefined,
    private readonly untilEmpty: boolean,
  ) {
    const prefetching = handlers.reduce((sum, { prefetch, concurrency }) => sum + (prefetch ? concurrency : 0), 0);
    const prefetchBytes = Math.floor(PREFETCH_BYTES_MAX / Math.max(1, prefetching));
    this.#consumers = handlers.flatMap((handler) =>
      Array.from({ length: handler.concurrency }, () => new Consumer(shared, this.#stop, handler, prefetchBytes)),
    );
    setMaxListeners(0, this.#stop.receivesOver.signal, this.#stop.begun.signal);
  }

  /** False if it was only suspended. */
  get isStopped(): boolean {
    return this.#stop.begun.signal.aborted;
  }

  /** Ends when all consumers have finished their transactions. Any of the signals stops them. */
  async run(signals: Signals): Promise<void> {
    // The client's `close` must leave the session open until the consumers have settled.
    const { calls } = this.shared.server;
    const consuming = calls.track(() => Promise.all(this.#consumers.map((each) => this.#consume(each))));
    await watching(consuming, signals, () => { this.stop(); }).finally(() => { this.#ended.abort(undefined); });
    if (this.#fatal) {
      throw this.#fatal.error;
    }
  }

  stop(): void {
    if (this.grace !== undefined && !this.isStopped) {
      const reason = `the worker is stopping, and its grace period of ${this.grace} ms has ended`;
      setTimeout(() => { this.#stop.graceOver.abort(reason); }, this.grace).unref();
    }
    this.#stop.begun.abort(new HandfastError("the worker is stopping"));
    this.#stop.receivesOver.abort(this.#stop.begun.signal.reason);
  }

  /** Ends the run, and waits for its handlers, which notice nothing. */
  suspend(): Promise<unknown> {
    this.#stop.receivesOver.abort(new HandfastError("the worker is suspended"));
    return this.#ended.untilAborted();
  }

  #isStopping(): boolean {
    return this.#stop.receivesOver.signal.aborted;
  }

  #fail(error: unknown): void {
    if (!this.#isStopping()) {
      this.#fatal = { error };
      this.stop();
    }
  }

  /** Only the end of the process stops a handler that has outlasted a second timeout, so the run must end soon. */
  #failStuck(error: unknown): void {
    const reason = new HandfastError("the worker has failed");
    this.#fatal ??= { error };
    this.stop();
    this.#stop.graceOver.abort(reason.message);
    setTimeout(() => { this.#stop.waitOver.abort(reason); }, STUCK_WAIT).unref();
  }

  async #consume(consumer: Consumer): Promise<void> {
    const { handler } = consumer;
    const successors: Promise<void>[] = [];
    // The successor gets the async context of the run, and not the span of the message that waits.
    consumer.replaceWith = AsyncResource.bind((successor: Consumer) => {
      this.#consumers.push(successor);
      successors.push(this.#consume(successor).catch(this.#fail.bind(this)));
    });
    try {
      let action = RECEIVE;
      let wait = this.untilEmpty ? WAIT_UNTIL_EMPTY : WAIT;
      let lastId: string | undefined;
      let delayedSince: number | undefined;
      while (!this.#isStopping() && successors.length === 0) {
        const attempt = await this.#attempt(consumer, wait);
        if (this.#isStopping() && attempt.messages.length === 0) {
          break;
        }
        this.#throwIfPermanent(attempt);
        const subject = subjectOf(handler, attempt);
        if (attempt.isOverdue) {
          const problem = `the handler of ${subject} has outlasted a second timeout, and could run beside its retry`;
          this.#failStuck(new HandfastError(`${problem}; restart the process, and let it heed tx.signal`));
        }
        if (action.kind === "pause" && attempt.ending !== "outage") {
          this.shared.logger.info(`receiving from ${handler.queue} again`);
        }
        const [id, now] = [attempt.messages[0]?.id, performance.now()];
        if (attempt.ending === "delayed") {
          [wait, delayedSince] = [WAIT, delayedSince ?? now];
        } else if (attempt.ending === "done" && id !== undefined) {
          delayedSince = undefined;
        }
        const isOther = id !== undefined && id !== (lastId ?? id);
        action = nextAction(action, attempt.ending, isOther, this.untilEmpty, now - (delayedSince ?? now));
        lastId = id;
        if (attempt.ending === "done") {
          this.#log(subject, attempt);
        } else {
          const error = attempt.error ?? new HandfastError("the handler has rolled back without a reason");
          await this.#backOff(action, subject, error);
        }
        this.#watchHanging(handler, attempt);
        if (attempt.undecided.length > 0) {
          await this.#awaitOutcomes(handler, subject, attempt.undecided);
        }
      }
    } catch (error) {
      this.#fail(error);
    }
    await this.#settle(consumer).finally(() => consumer.close());
    this.#consumers.splice(this.#consumers.indexOf(consumer), 1);
    await Promise.all(successors);
  }

  async #attempt(consumer: Consumer, wait: number): Promise<Attempt> {
    const [idle, wasAhead] = [this.#idle, consumer.reports.isAhead];
    const attempt = await consumer.attempt(wait);
    if (attempt.end !== "committed" || consumer.reports.hasDoubts) {
      await this.#settle(consumer);
    }
    if (!this.untilEmpty) {
      return attempt;
    }
    if (attempt.end !== "empty" || wasAhead) {
      this.#idle = new Set();
    } else if (idle.add(consumer) === this.#idle && this.#consumers.every((each) => idle.has(each) && !each.isBusy)) {
      const waiting = this.#consumers.find((each) => each.heldUp);
      if (waiting) {
        this.#heldUp.note(waiting.handler.queue, waiting.heldUp);
        this.#idle = new Set();
      } else {
        this.stop();
      }
    }
    return attempt;
  }

  /** Learns the outcomes of the commits that the consumer has not waited for. */
  async #settle(consumer: Consumer): Promise<void> {
    const { queue } = consumer.handler;
    for (const [id, { state, reason }] of await this.#awaitOutcomes(consumer.handler, queue, await consumer.settle())) {
      if (state === "forgotten") {
        this.shared.logger.warn(`${queue}: the server no longer remembers the outcome of ${id}`);
      } else if (state !== "committed") {
        this.shared.logger.error(`${queue}: transaction ${id} seemed to commit, but is ${state}: ${reason}`);
      }
    }
  }

  /** Throws for a failure that no wait would cure. */
  #throwIfPermanent({ messages, error }: Attempt): void {
    const isBadOption = error instanceof TypeError || isRefused(error, RefusalCode.SELECTOR_INVALID);
    if ((isBadOption || isRefused(error, RefusalCode.NOT_HERE)) && messages.length === 0) {
      throw error;
    }
    if (error instanceof NotBegun && this.#hanging > 0 && ++this.#blocked >= FAILURES_MAX) {
      const problem = `handlers that hang still have ${this.#hanging} of its connections`;
      throw new HandfastError(`${error.message}; ${problem}, so restart the process`, { cause: error });
    }
  }

  #log(subject: string, { end, error, advice, isCommitted }: Attempt): void {
    if (end === "failed") {
      const when = isCommitted ? " after its commit" : "";
      const text = error instanceof NotCommitted || !advice ? inspect(error) : `${advice}: ${inspect(error)}`;
      this.shared.logger.error(`${subject} failed${when}: ${text.replaceAll("\n", "\n  ")}`);
    } else if (end === "conflict") {
      this.shared.logger.info(`${subject} is repeated after ${JSON.stringify(textOf(firstErrorOf(error)))}`);
    } else if (end === "rejected") {
      this.shared.logger.warn(`${subject} is rejected: ${JSON.stringify(textOf(error))}`);
    } else if (end === "split") {
      this.shared.logger.info(`${subject} is repeated singly after ${JSON.stringify(textOf(error))}`);
    } else if (end === "returned") {
      this.shared.logger.warn(`${subject} was rolled back by its handler`);
    }
  }

  async #backOff({ kind, pause: longest }: Action, subject: string, error: unknown): Promise<void> {
    if (kind === "fail") {
      throw error;
    }
    const pause = Math.round((longest * (1 + Math.random())) / 2);
    const next = kind === "receive" ? "; the server retries it later" : `; trying again in ${pause} ms`;
    const text = textOf(firstErrorOf(error)).replace(/\s+/g, " ");
    this.shared.logger.warn(`${subject}: ${text}${this.#isStopping() ? "" : next}`);
    if (kind === "pause") {
      await sleep(pause, undefined, { signal: this.#stop.receivesOver.signal }).catch(ignore);
    }
  }

  /** Only the end of the process frees the locks that such a handler keeps, so it gets one more timeout. */
  #watchHanging({ queue, timeout }: Handler, { hanging }: Attempt): void {
    if (hanging) {
      this.#hanging++;
      const ended = hanging.ended.then(() => {
        this.#hanging--;
        this.#blocked = 0;
      });
      if (hanging.keepsLocks) {
        const late = (): Error => new HandfastError(`a handler of ${queue} hangs with its locks; restart the process`);
        const endedOrStopped = unlessAborted(ended, [this.#stop.receivesOver.signal]).catch(ignore);
        within(endedOrStopped, timeout, late).catch(this.#failStuck.bind(this));
      }
    }
  }

  /** The next message could otherwise overtake one that returns, and its sends those of a commit. */
  async #awaitOutcomes(handler: Handler, subject: string, undecided: Undecided[]): Promise<Map<string, Outcome>> {
    const outcomes = new Map<string, Outcome>();
    let [left, action, goOnAt] = [undecided, RECEIVE, Infinity];
    while (left.length > 0 && now() < goOnAt && !this.#isStopping()) {
      const asked = await Promise.allSettled(left.map(async ({ id }) => {
        const outcome = await unlessAborted(askOutcome(this.shared.server, id), [this.#stop.receivesOver.signal]);
        if (outcome.state !== "undecided") {
          outcomes.set(id, outcome);
        }
      }));
      left = left.filter(({ id }) => !outcomes.has(id));
      const mustWait = asked.some(({ status }) => status === "rejected") || left.some(({ isLeftOpen }) => isLeftOpen);
      if (left[0] && (mustWait || !handler.within)) {
        goOnAt = Infinity;
        action = nextAction(action, "outage", false, this.untilEmpty);
        await this.#backOff(action, subject, new HandfastError(`the outcome of ${left[0].id} is not known yet`));
      } else if (left[0]) {
        goOnAt = Math.min(goOnAt, now() + UNDECIDED_MAX);
        await sleep(PAUSE_MIN);
      }
    }
    for (const { id } of left) {
      const remedy = `the server will read it from the database; see: handfast transaction show ${id}`;
      this.shared.logger.warn(`${subject}: the outcome of ${id} is not known yet, and ${remedy}`);
    }
    return outcomes;
  }
}

function subjectOf({ queue, groupSize }: Handler, { messages }: Attempt): string {
  if (messages.length > 1) {
    return `a ${groupSize ? "group" : "batch"} of ${messages.length} messages from ${queue}`;
  }
  return messages[0] ? `message ${messages[0].id} from ${queue}` : queue;
}
