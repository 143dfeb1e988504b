// Finds out whether a body of `within` that cannot commit has outlived the database's transaction. Its later writes may
// then have committed by themselves. The server sees only a rollback, and returns the messages as soon as it knows of a
// failure, so the client reports no rollback before it has the result.
//
// No probe runs beside a body, because at MariaDB it resets the ROW_COUNT() of a transaction that may still commit.
import { setTimeout as sleep } from "node:timers/promises";
import { ignore, now, settles } from "../concurrency.js";
import { STATEMENTS_WITHIN } from "../databases/branch.js";
import { conditionOf, isReleased } from "../databases/facts.js";
import { HandfastError } from "../errors.js";
import { BlameKind } from "../generated/wire.js";
import { causesOf } from "./blame.js";
import type { Within } from "./within.js";
import type { Work } from "./work.js";

/** How often, and after which pause, the server is asked about a marker row while it recovers from an outage. */
const CHECKS_MAX = 5;
const CHECK_PAUSE = 1_000;

export class Watch {
  body: "due" | "running" | "ended" = "due";
  /** No prepare will look at the marker row, because `within` was retried, or its body has returned in vain. */
  needsCheck = false;
  #failure: unknown;
  /** The last time of `now` for a request to be sure to precede the deadline. */
  #waitsEnd = 0;
  #checking: Promise<void> | undefined;
  #isAskingServer = false;
  /** Is set while the messages are rejected for now, because the deadline is near. It reports the check's result. */
  #reportAgain: (() => Promise<unknown>) | undefined;
  /** Settles when the body, and the probe or check after it, have ended. */
  #finished: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly work: Work,
    private readonly within: Within,
  ) {}

  get isOver(): boolean {
    return this.work.hasEnded || this.needsCheck;
  }

  /** Runs the body. If it cannot commit, decides before the framework's rollback whether the messages may return. */
  async run<T>(body: () => Promise<T>): Promise<T> {
    // The probe waits behind a running statement, which the program may have given up. Prisma's rollback would wait for
    // that statement too, and come before the rest of its nested write.
    const patience = this.within.isPrisma ? Infinity : STATEMENTS_WITHIN;
    [this.body, this.#waitsEnd] = ["running", this.work.waitsEnd];
    const running = body()
      .catch(async (error: unknown) => {
        this.#failure = error;
        throw this.isOver ? error : await this.within.errorFor(error);
      })
      .finally(() => (this.body = "ended"));
    const failed = running.then(() => false, () => true);
    const last = (this.#finished = failed.then(async (hasFailed) => {
      if (this.isOver) {
        await this.checkOnce();
      } else if (hasFailed || this.work.fault) {
        await this.within.probeAfterBody(this.#failure);
      }
    }));
    await failed;
    // The framework's rollback must not overtake the check.
    const hasSettled = await settles(last, patience);
    await (hasSettled ? last : this.#checking);
    return running;
  }

  /** Returns false, and calls `report` later, if the body does not finish soon. The body may be awaiting this call. */
  async allowsRollback(report: () => Promise<unknown>): Promise<boolean> {
    // postgres.js gives its transaction up when the worker ends the session, after which the body cannot write.
    if (this.within.endedAfter) {
      return true;
    }
    const finished = settles(this.#finished, this.#waitsEnd - now()).then(async () => {
      if (!this.within.isPrisma && (this.body === "running" || this.#isAskingServer)) {
        this.within.rejectOutlived(undefined);
        this.#reportAgain = report;
      } else {
        await (this.body === "running" ? this.checkOnce() : this.#checking);
      }
    });
    if (await settles(finished, STATEMENTS_WITHIN)) {
      return true;
    }
    this.work.server.calls.track(() => finished.then(report)).catch(ignore);
    return false;
  }

  checkOnce(): Promise<void> {
    return (this.#checking ??= this.#check().then(async () => {
      await this.#reportAgain?.();
    }));
  }

  /** Only sets the blame, after the program has ended the transaction. The connection may be in another one by now. */
  async #check(): Promise<void> {
    const { within, work: { phase } } = this;
    // A body that its driver, its own error or its own commit has stopped is like any that throws after a rollback.
    const endingError = phase.is === "ended" ? phase.error : undefined;
    const isOfLateCall = (cause: unknown): boolean => cause instanceof HandfastError && cause !== endingError;
    const hasGoneOn = this.#failure === undefined || causesOf(this.#failure).some(isOfLateCall);
    const isInDoubt = hasGoneOn || this.#reportAgain !== undefined;
    if (within.isPrisma || !isInDoubt) {
      await this.#probeAfterEnd();
    }
    // Prisma tells of its own end, but not of a deadlock's.
    const isRejected = within.blame?.kind === BlameKind.REJECT;
    if (!isInDoubt || (within.isPrisma && (this.body === "running" || within.needsClosing || isRejected))) {
      return;
    }
    this.#isAskingServer = true;
    if (await this.#mayHaveWrittenAlone()) {
      within.rejectOutlived(this.#failure);
    } else if (this.#reportAgain) {
      within.blame = undefined;
    }
    this.#isAskingServer = false;
  }

  /** Probes where that is harmless, waits only briefly, and throws nothing. */
  async #probeAfterEnd(): Promise<void> {
    // The connection may be in another transaction, whose ROW_COUNT() a probe would reset. Prisma refuses that.
    if (this.within.isPrisma || this.within.database === "postgres") {
      await settles(this.within.probeAfterBody(this.#failure), STATEMENTS_WITHIN);
    }
  }

  /** Whether a body that has ended may have gone on after the end of the database's transaction. */
  async #mayHaveWrittenAlone(): Promise<boolean> {
    for (let checks = 0; checks < CHECKS_MAX; checks++) {
      const isOpen = this.within.needsClosing ? false : await this.work.newEnding()?.isMarkerOpen();
      if (isOpen !== undefined) {
        return !isOpen;
      }
      // In an outage, the probe waits for a frozen database. As in P129, a lost connection is an ordinary failure.
      const isLost = (error: unknown) => causesOf(error).some((each) => conditionOf(each, true) && !isReleased(each));
      if (await this.within.probe().then(() => false, isLost)) {
        return false;
      }
      await sleep(CHECK_PAUSE);
    }
    return true;
  }
}
