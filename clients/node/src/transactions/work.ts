// One transaction, from its first call to its end. `Work` has the phase, and decides which calls it allows. Its parts
// do the rest: `QueueCalls`, `Joins`, `SendRows`, `Within` and `WorkerPart`, and `Ending` for its end.
import { Calls, ignore, Interrupt, millisecondsUntil, now, Turns } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import type { Session } from "../connection/session.js";
import type { Branch } from "../databases/branch.js";
import { HandfastError, NotCommitted, RolledBack, textOf, type Outcome } from "../errors.js";
import { BlameKind } from "../generated/wire.js";
import { Span } from "../tracing.js";
import { blame, blameFor, NO_BLAME, verdictOf } from "./blame.js";
import { Ending, type Effect } from "./ending.js";
import { Joins } from "./joins.js";
import { QueueCalls } from "./queue-calls.js";
import { SendRows } from "./send-rows.js";
import { enclosing, running } from "./unjoined.js";
import { RetryAfter } from "./verdicts.js";
import type { Within } from "./within.js";
import type { WorkerPart } from "./worker-part.js";

/** The default time limit of a transaction. */
export const TIMEOUT = 60_000;
/** Waits end this long before the transaction does, so that a busy database does not count against the messages. */
const WAIT_MARGIN = 2_000;
export const HAS_ENDED = "this transaction has ended; begin another one";
const NOT_AWAITED = "a call was not awaited, and was still running at the commit";
const NOT_RETURNED = "within had not returned at the commit; await it, and commit after the framework's transaction";

/** The phases follow in this order. Only `within` seals a transaction, when its body has returned. */
type Phase =
  | { is: "active" }
  | { is: "sealed" }
  | { is: "ending"; ended: Promise<void> }
  | { is: "ended"; outcome: Outcome; effect: Effect; error?: unknown };

/** A transaction that the server knows. */
export type Begun = Work & { id: string; session: Session };

export class Work {
  id: string | null = null;
  session: Session | undefined;
  deadline = 0;
  /** The number by which the server knows this party of the transaction. The owner has 0. */
  dependent = 0;
  /** The first call that went wrong. After it the transaction can only be rolled back. */
  fault: { call: string; error: unknown } | undefined;
  /** The error of the latest call or statement, if that has failed. */
  lastError: unknown;
  readonly queues = new QueueCalls(this);
  readonly joins = new Joins(this);
  readonly rows = new SendRows(this);
  within: Within | undefined;
  readonly turns = new Turns();
  /** Is aborted if the transaction ends while a call runs, and at a cancellation. */
  readonly interrupt = new Interrupt();
  #phase: Phase = { is: "active" };
  readonly #calls = new Calls();
  /** The functions that `forEach` has started, and that have not ended. */
  #tasks = 0;

  /** `lend` gives the session to use in place of the shared one. */
  constructor(
    readonly server: Server,
    readonly timeout: number,
    private readonly lend?: () => Session | undefined,
    readonly worker?: WorkerPart,
  ) {}

  /** Returns a dependent's part in another process's transaction (P106). */
  static async joinTransaction(server: Server, token: string): Promise<Work> {
    const session = await server.session();
    const { gtrid, dependent, remainingMs } = await session.ask({ joinTransaction: { token } }, "joinedTransaction");
    const work = new Work(server, remainingMs);
    work.dependent = dependent;
    work.noteBegun(session, gtrid);
    return work;
  }

  get phase(): Phase {
    return this.#phase;
  }

  /** Whether the commit or the rollback has begun. */
  get hasEnded(): boolean {
    return this.#phase.is === "ending" || this.#phase.is === "ended";
  }

  get outcome(): Outcome | null {
    return this.#phase.is === "ended" ? this.#phase.outcome : null;
  }

  get effect(): Effect {
    return this.#phase.is === "ended" ? this.#phase.effect : "none";
  }

  /** Whether something that the application has started is still running. */
  get isBusy(): boolean {
    return this.#tasks > 0 || this.#calls.isBusy || this.joins.branches.some((branch) => branch.isBusy);
  }

  get databases(): readonly (Branch | Within)[] {
    return this.within ? [...this.joins.branches, this.within] : this.joins.branches;
  }

  get millisecondsLeft(): number {
    return millisecondsUntil(this.deadline);
  }

  /** The time at which a wait that starts now must end, so that it does before the transaction times out. */
  get waitsEnd(): number {
    return this.deadline - Math.min(WAIT_MARGIN, this.millisecondsLeft / 2);
  }

  /** Runs the application's function, and ends the transaction unless the function has done that. */
  async run<T>(action: () => T | Promise<T>): Promise<T> {
    let result: T;
    try {
      result = await enclosing.run([...running(), this], action);
    } catch (error) {
      await this.abandon(error);
      throw error;
    }
    if (this.#phase.is !== "ended") {
      await (this.#phase.is === "ending" ? this.#phase.ended : this.commit(true));
    }
    return result;
  }

  /** Runs a call of the application, which must end before the commit. */
  call<T>(action: () => Promise<T>): Promise<T> {
    return this.#calls.track(action, (error) => (this.lastError = error));
  }

  /** Runs a send or a move. The rest must not commit without it, even if the application catches its error. */
  send<T>(action: () => Promise<T>): Promise<T> {
    return this.call(this.#phase.is === "active" ? () => this.essential("a send or move", action) : action);
  }

  /** Notes work that nobody awaits. It must have succeeded before the commit. */
  watch(task: Promise<unknown>): void {
    if (!this.hasEnded) {
      this.#tasks++;
      task.then(
        () => this.#tasks--,
        (error: unknown) => {
          this.#tasks--;
          this.fail("the function of forEach", error);
        },
      );
    }
  }

  /** Throws unless the transaction takes more work. */
  checkActive(): void {
    if (this.hasEnded) {
      throw new HandfastError(HAS_ENDED);
    }
    if (this.worker?.cancellation ?? this.fault) {
      throw this.worker?.cancellation?.reason ?? this.faultError("the transaction can only be rolled back");
    }
    if (this.#phase.is === "sealed") {
      throw new HandfastError("within has prepared this transaction; make all calls before its body returns");
    }
  }

  checkAwaited(): void {
    if (this.isBusy) {
      throw new RolledBack(`rolled back: ${NOT_AWAITED}`, this.id);
    }
  }

  /** Returns the session for a call. */
  async enter(): Promise<Session> {
    this.checkActive();
    return (this.session ??= this.lend?.() ?? (await this.server.session()));
  }

  /** Throws as `checkActive` does, and begins the transaction if need be. */
  async begin(): Promise<Begun> {
    this.checkActive();
    if (this.id === null) {
      const [session, begin] = [await this.enter(), { timeoutMs: this.timeout }];
      this.noteBegun(session, (await this.essential("the begin", async () => session.ask({ begin }, "begun"))).gtrid);
    }
    return this as Begun;
  }

  noteBegun(session: Session, gtrid: string): void {
    [this.session, this.id, this.deadline] = [session, gtrid, now() + this.timeout];
  }

  /** Runs a step after whose failure the transaction must not commit. */
  async essential<T>(call: string, step: () => Promise<T>): Promise<T> {
    try {
      return await step();
    } catch (error) {
      throw this.fail(call, error);
    }
  }

  /** Notes a fault, and returns its error. */
  fail(call: string, error: unknown): unknown {
    this.fault ??= { call, error };
    return error;
  }

  faultError(what: string): RolledBack {
    const { call = "", error: cause } = this.fault ?? {};
    const retryable = cause instanceof HandfastError && cause.retryable;
    return new RolledBack(`${what}: ${call} failed: ${textOf(cause)}`, this.id, { cause, retryable });
  }

  seal(): void {
    this.checkActive();
    this.#phase = { is: "sealed" };
  }

  /** Commits, or finishes the part of a dependent. `hasReturned`: the application's function has ended. */
  commit(hasReturned = false): Promise<void> {
    if (this.hasEnded) {
      return Promise.reject(new HandfastError(HAS_ENDED));
    }
    const { isBusy, rows: { undoneSends } } = this;
    if (undoneSends) {
      return undoneSends.then(() => this.commit(hasReturned));
    }
    const call = this.#end("committed", async (ending) => {
      try {
        if (!hasReturned) {
          // The first follower would be blamed for a timeout or a crash in the rest of the handler.
          await this.worker?.series.leave();
        }
        await this.#commit(ending, isBusy);
      } catch (error) {
        // After an early marker row, the answer to a rollback can be that the database has committed.
        if (ending?.outcome.state !== "committed") {
          throw error;
        }
      }
    });
    return this.dependent ? call : Span.commit(this, call);
  }

  async rollBack(told = NO_BLAME): Promise<void> {
    await this.#rollBackUnlessEnded(async (ending) => ending?.rollBack(() => told));
    if (this.outcome?.state === "committed") {
      throw new HandfastError("this transaction has committed, and cannot be rolled back");
    }
  }

  abandon(error: unknown): Promise<void> {
    return this.#rollBackUnlessEnded(async (ending) => {
      if (!(verdictOf(error) instanceof RetryAfter)) {
        this.server.batchLimits.shrink(this.queues.batchSizes);
      }
      await ending?.rollBack(() => blameFor(error, this), error);
    });
  }

  /** Ends without a request after `within`. The server reads the outcome from the database. */
  leave(): Promise<void> {
    return this.#end("undecided", () => Promise.resolve());
  }

  /** Returns undefined if the transaction has not begun. */
  newEnding(): Ending | undefined {
    return this.id === null ? undefined : new Ending(this as Begun);
  }

  async #commit(ending: Ending | undefined, isBusy: boolean): Promise<void> {
    if (this.worker?.cancellation) {
      const { reason, told } = this.worker.cancellation;
      await ending?.rollBack(() => told, reason);
      throw reason;
    }
    const isInside = this.within && this.within.stage !== "returned" && !this.fault;
    if (isBusy || isInside) {
      const reason = isInside ? NOT_RETURNED : NOT_AWAITED;
      await ending?.rollBack(() => blame(BlameKind.UNKNOWN, reason));
      throw new RolledBack(`rolled back: ${reason}`, this.id);
    }
    if (this.fault) {
      const error = this.faultError("rolled back");
      await ending?.rollBack(() => blameFor(error, this), error);
      throw error;
    }
    await (this.within ? ending?.report() : this.dependent ? ending?.finish() : ending?.commit());
  }

  async #rollBackUnlessEnded(rollBack: (ending: Ending | undefined) => Promise<void>): Promise<void> {
    if (this.#phase.is !== "ended") {
      await (this.#phase.is === "ending" ? this.#phase.ended.catch(ignore) : this.#end("rolled-back", rollBack));
    }
  }

  /** `action` gets nothing if the transaction never began, and its outcome is then `unbegun` unless it throws. */
  #end(unbegun: Outcome["state"], action: (ending: Ending | undefined) => Promise<void>): Promise<void> {
    const { server, queues, joins } = this;
    joins.endBegun.abort(undefined);
    const ended = server.calls.track(async () => {
      if (this.#calls.isBusy) {
        this.interrupt.abort(new HandfastError("the transaction has ended while this call was running"));
      }
      // Also without running calls, the rest must follow the change of the phase.
      await (this.isBusy && Promise.all([this.#calls.settled(), ...joins.branches.map((branch) => branch.settle())]));
      const ending = this.newEnding();
      try {
        await action(ending);
        const outcome = ending?.outcome ?? { state: unbegun, reason: "" };
        this.#phase = { is: "ended", outcome, effect: ending?.effect ?? "none" };
        if (outcome.state === "committed") {
          server.batchLimits.grow(queues.batchSizes);
        }
      } catch (error) {
        const outcome = ending?.outcome ?? { state: "rolled-back", reason: textOf(error) };
        this.#phase = { is: "ended", outcome, effect: ending?.effect ?? "none", error };
        if (error instanceof NotCommitted) {
          server.batchLimits.shrink(queues.batchSizes);
        }
        throw error;
      } finally {
        joins.branches.forEach((branch) => { branch.release(); });
      }
    });
    this.#phase = { is: "ending", ended };
    return ended;
  }
}
