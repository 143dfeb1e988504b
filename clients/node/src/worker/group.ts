// With `commitEvery`, successive calls of a one-message handler share a transaction. To the server, this is a batch.
// A group either commits after all of its calls have returned, or rolls back without blame and is repeated singly.
import { Interrupt, now } from "../concurrency.js";
import type { PgClient } from "../databases/postgres.js";
import { HandfastError, textOf } from "../errors.js";
import type { Received } from "../received.js";
import { Span } from "../tracing.js";
import { Within } from "../transactions/within.js";
import { Cancelled, HandlerTransaction, type Call } from "./call.js";
import { inHook } from "./hook.js";
import { groupTimes } from "./policy.js";

/** Well below PostgreSQL's `deadlock_timeout`, so that in a deadlock the group fails, and not a web request. */
const LOCK_TIMEOUT = 100;
const LIMIT_LOCK_WAITS =
  `SELECT pg_catalog.set_config('lock_timeout', '${LOCK_TIMEOUT}ms', true) ` +
  `WHERE CAST(pg_catalog.current_setting('lock_timeout') AS interval) NOT BETWEEN '1 ms' AND '${LOCK_TIMEOUT} ms'`;

/** These would end the transaction for other calls, take messages out of order, or add a party for each call. */
const ALONE_ONLY: (keyof HandlerTransaction)[] = [
  "commit", "rollback", "abandon", Symbol.asyncDispose, "receive", "receiveMany", "receiveAt",
  "join", "within", "enlist", "export", "queues",
];

/** The transaction as one call of a group sees it. */
class SharedTransaction extends HandlerTransaction {
  static {
    for (const name of ALONE_ONLY) {
      Reflect.set(this.prototype, name, function (this: SharedTransaction): Promise<never> {
        this.refusal = new HandfastError(`with commitEvery, ${String(name)} needs a transaction of its own`);
        if (name === "queues") {
          throw this.refusal;
        }
        return Promise.reject(this.refusal);
      });
    }
  }

  /** It fails the group, even if the handler catches it. */
  refusal: Error | undefined;
}

export class Group {
  readonly #began = now();
  #hasLockTimeout = false;

  constructor(
    private readonly call: Call,
    private readonly databases: Record<string, unknown>,
  ) {}

  /** Calls the handler for each message in turn. */
  async run(): Promise<void> {
    let calls = 0;
    this.call.isGroup = true;
    try {
      for (const message of this.call.messages) {
        if (calls > 0) {
          await this.#prepareNextCall(calls);
        }
        calls++;
        await this.#callFor(message);
      }
    } catch (error) {
      // This precedes the rollback, so that no other consumer runs these messages as a group.
      this.call.sizeNextGroup(false);
      if (calls > 1) {
        await this.call.work.within?.rejectIfEndedBefore(error);
      }
      throw error;
    }
  }

  async #prepareNextCall(calls: number): Promise<void> {
    const [{ work }, workMax] = [this.call, this.call.consumer.handler.groupSize?.workMax ?? 0];
    if (now() - this.#began > workMax) {
      throw new HandfastError(`its calls have taken more than ${Math.round(workMax)} ms`);
    }
    for (const part of calls === 1 ? work.databases.filter(({ database }) => database === "postgres") : []) {
      await (part instanceof Within
        ? part.run([LIMIT_LOCK_WAITS])
        : (part.connection as PgClient).query(LIMIT_LOCK_WAITS));
      this.#hasLockTimeout = true;
    }
  }

  /** Each message is claimed only for its own call, so that the others do not wait for a call that hangs. */
  async #callFor(message: Received): Promise<void> {
    const ended = new Interrupt();
    if (this.call.consumer.shared.running.claim([message], ended)) {
      throw new HandfastError(`an earlier run of message ${message.id} has not ended`);
    }
    let handled: Promise<void> | undefined;
    const run = (): Promise<void> => (handled = this.#handle(message)).catch((cause: unknown) => {
      // The hook gets the handler's error only at the repetition, so that it reports a failure once.
      const { cancellation, work: { id } } = this.call;
      throw cancellation?.reason ?? new Cancelled(`its group has failed: ${textOf(cause)}`, id, false, { cause });
    });
    try {
      await Span.call(message, this.call.work, () => inHook(this.call, [message], run));
    } catch (error) {
      // The hook does not wait for a handler that was given up, but the rollback must.
      await handled;
      throw error;
    } finally {
      ended.abort(undefined);
    }
  }

  async #handle(message: Received): Promise<void> {
    const [{ call, databases }, { work }, { handle }] = [this, this.call, this.call.consumer.handler];
    call.renewSignal();
    const [tx, began] = [new SharedTransaction(call), now()];
    await handle(tx, message, { ...databases });
    if (tx.refusal) {
      throw tx.refusal;
    }
    await work.rows.undoneSends;
    // The next call must not start unless the transaction could commit.
    work.checkActive();
    work.checkAwaited();
    work.joins.branches.forEach((branch) => { branch.checkActive(); });
    work.queues.unsent.fixOrder();
    // After a rollback to a savepoint, the handler could store that error as its result.
    if (this.#hasLockTimeout && now() - began >= groupTimes.factor * LOCK_TIMEOUT) {
      throw new HandfastError(`a call has taken ${LOCK_TIMEOUT} ms or more, and may have caught a lock timeout`);
    }
  }
}
