// Commits or rolls back a transaction. A commit has four steps:
// 1. The client finishes all branches. Each database gets its marker row, and two-phase databases prepare. Branches at
//    other queue managers are ended. Any failure rolls everything back.
// 2. The client sends a commit request. Without a last resource, the response is the outcome. A last resource that is
//    the only branch is finished after this request, during the coordinator's fsync, unless its marker row is early.
// 3. The coordinator durably records that the last resource decides, and responds with `go` (P11). The client commits
//    at that database. This commit is the decision.
// 4. The client reports the result, and the coordinator responds with the outcome. Unless an error proves a rollback,
//    the coordinator queries the database itself (P12).
//
// With `within`, `prepare` takes the first two steps, the application's framework commits, and `report` takes the last.
import { setTimeout as sleep } from "node:timers/promises";
import { ignore, now } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import { PATIENCE } from "../connection/session.js";
import type { Branch } from "../databases/branch.js";
import { EndedByProgram, Heuristic, ignoreRequestError, isOutage, isRefused, RequestError } from "../errors.js";
import { HandfastError, Refused, RolledBack, textOf, Unknown, unlessDone, withAdvice } from "../errors.js";
import type { Outcome } from "../errors.js";
import { BlameKind, Heuristic as HeuristicKind, RefusalCode, TransactionOutcomeKind } from "../generated/wire.js";
import { DatabaseErrorStep as Step, type Blame, type Go, type Reply } from "../generated/wire.js";
import type { TransactionOutcome } from "../generated/wire.js";
import { blame, HIDDEN, NO_BLAME, ofBatch, reportOf, withUndoErrors, type Verdict } from "./blame.js";
import type { Within } from "./within.js";
import type { Begun } from "./work.js";

/** The time limit for the response to a commit request. */
const ANSWERED_WITHIN = 60_000;
/** How long the server waits for a decision before it responds to a query for the outcome. */
const OUTCOME_WAIT = 5_000;
const UNDECIDED: Outcome = { state: "undecided", reason: "" };
const HEURISTICS: Record<number, string> = {
  [HeuristicKind.COMMIT]: "commit",
  [HeuristicKind.ROLLBACK]: "rollback",
  [HeuristicKind.MIXED]: "mixed",
};
const LEAVE_IT =
  "after join, leave COMMIT and ROLLBACK to Handfast and keep the connection open, " +
  "or use within for a framework that ends transactions itself";
const ROWS_STAY = "Rows that are stored stay, nothing was sent, and received messages are dead-lettered";
const STILL_OPEN = "the database's transaction is still open; end it before the transaction of Handfast";

/**
 * "counted": the server has postponed or dead-lettered the messages, or counted a failure. "delayed": see P132.
 * "conflict": nothing has counted, and the work can be repeated at once.
 */
export type Effect = "none" | "counted" | "delayed" | "conflict";

/** Ends one transaction. Only a report on its original session decides it (P11). */
export class Ending {
  outcome = UNDECIDED;
  /** What the rollback has done to the received messages. */
  effect: Effect = "none";
  #request: Promise<Reply> | undefined;
  /** The coordinator's latest answer about the outcome. */
  #answer: TransactionOutcome | undefined;
  /** The server's verdict on the errors of databases, if it was told any. */
  #verdict: Verdict | undefined;
  /** The coordinator learns of the rollback only after the body of `within`. */
  #isPostponed = false;

  constructor(private readonly work: Begun) {}

  /** Commits with the last sends, and throws for any other outcome. */
  async commit(): Promise<void> {
    try {
      this.#conclude(await this.#commit());
    } catch (error) {
      if (error instanceof RolledBack && this.outcome.state !== "committed") {
        // A coordinator that restarted before it prepared these branches does not know them.
        await this.#rollBackRemotes(NO_BLAME);
      }
      throw error;
    }
  }

  /** Prepares `within` with the last sends. Returns the closing SQL, or undefined if the marker row is absent. */
  async prepare(within: Within): Promise<string[] | undefined> {
    const { session, id: gtrid, queues, rows, joins: { branches } } = this.work;
    await this.#finishBranches();
    const prepared = branches.map((branch) => branch.name);
    const commit = { gtrid, prepared, messages: queues.unsent.drafts, sendRows: rows.written };
    let reply: Reply;
    try {
      reply = await session.exchange({ commit }, ANSWERED_WITHIN);
    } catch (error) {
      if (isRefused(error, RefusalCode.MARKER_ABSENT)) {
        // A program that has rolled the database back may end the transaction before the probe decides the blame. The
        // server would take a rollback without blame as a rejection (P129).
        within.blame = blame(BlameKind.OUTAGE, "the transaction was rolled back during its prepare");
        return undefined;
      }
      if (error instanceof RequestError && !error.mayHaveHappened) {
        throw await this.#refused(error, error.retryable);
      }
      within.mayCommit = true;
      throw within.endsAhead ? unlessDone(error, "roll back the database's transaction") : error;
    }
    if (!reply.go) {
      this.#answer = session.expect(reply, "outcome");
      within.mayCommit = this.#answer.kind !== TransactionOutcomeKind.ROLLED_BACK;
      throw this.#rolledBack(this.#answer.reason);
    }
    within.mayCommit = true;
    return reply.go.sql;
  }

  /** Undefined if the server or its database does not answer. Any other refusal counts as false. */
  isMarkerOpen(): Promise<boolean | undefined> {
    const { session, id: gtrid } = this.work;
    const refused = (error: unknown): false | undefined =>
      error instanceof Refused && !isOutage(error) ? false : undefined;
    return session.ask({ checkMarker: { gtrid } }, "markerOpen", PATIENCE).then(() => true, refused);
  }

  /** Follows a failure of `prepare`. Returns the SQL that checks the marker row, or undefined if that is absent. */
  checkMarker(): Promise<string[] | undefined> {
    const { session, id: gtrid } = this.work;
    const refused = (error: unknown): [] | undefined => (isRefused(error, RefusalCode.MARKER_ABSENT) ? undefined : []);
    const checkMarker = { gtrid, probes: true };
    return session.ask({ checkMarker }, "markerOpen", PATIENCE).then(({ sql }) => sql, refused);
  }

  /** Asks what the framework has done after `prepare`, and throws for any outcome but a commit. */
  async report(): Promise<void> {
    this.#conclude(await this.#report(false));
  }

  /** Ends the part of a dependent (P106) with the first step of a commit. */
  async finish(): Promise<void> {
    const { session, id: gtrid, dependent, queues, joins: { branches } } = this.work;
    let isAsked = false;
    try {
      if (queues.unsent.drafts.length > 0) {
        await session.ask({ send: { transaction: { gtrid }, messages: queues.unsent.drafts } }, "sent");
      }
      await this.#finishBranches();
      const prepared = branches.map((branch) => branch.name);
      isAsked = true;
      await session.ask({ finishDependent: { gtrid, dependent, prepared } }, "done", ANSWERED_WITHIN);
      this.outcome = { state: "undecided", reason: "finished; the owner decides" };
    } catch (error) {
      if (!(error instanceof RequestError)) {
        throw error;
      }
      // After a lost response the owner may commit, so the prepared databases are left to the coordinator.
      throw isAsked && error.mayHaveHappened ? this.#unknown() : await this.#refused(error, false);
    }
  }

  /**
   * Rolls back the databases first, so that their rows are free when the messages are back in their queues. `told`
   * gives the blame once it is known which databases are well.
   */
  async rollBack(told: () => Blame, cause?: unknown): Promise<void> {
    await this.#rollBackOrReject(cause);
    await this.#sendRollback(this.#forMessages(told()), "", cause);
    // The application gets `cause`, which must not make it repeat work that is done or can still commit.
    if (cause instanceof HandfastError && this.outcome.state === "committed") {
      throw new HandfastError(`the transaction has committed, despite this error: ${cause.message}`, { cause });
    }
    if (cause instanceof HandfastError && cause.retryable && this.#isOpen) {
      throw this.#rolledBack(cause.message, cause);
    }
  }

  /** Requests the rollback of `within` before its prepare, and does not wait for the check of its marker row. */
  async rollBackAhead(given = NO_BLAME): Promise<void> {
    const { session, id: gtrid } = this.work;
    const rollback = { gtrid, blame: this.#blameOr(given), ahead: true };
    await session.exchange({ rollback }, PATIENCE).catch(ignoreRequestError);
  }

  #blameOr(given: Blame): Blame {
    const [{ within }, isBlameless] = [this.work, this.#isBlameless];
    const told = given.kind === BlameKind.REJECT ? given : (within?.blame ?? given);
    if (isBlameless && told.kind === BlameKind.REJECT) {
      return blame(told.kind, `in its group of commitEvery, ${told.error}`);
    }
    // After an absent marker row, the server would take a rollback without blame as a rejection (P129).
    return isBlameless && told.kind === BlameKind.UNKNOWN ? { ...told, kind: BlameKind.OUTAGE } : told;
  }

  /** It is a group, whose messages get their blame when they are repeated singly. */
  get #isBlameless(): boolean {
    return this.work.worker?.isGroup === true && !this.work.worker.cancellation;
  }

  /** Whether the framework's transaction was found open. That of a join has ended or been cut off. */
  get #isOpen(): boolean {
    return this.work.within?.endsAhead === false && (this.#isPostponed || this.#answer?.databaseOpen === true);
  }

  async #commit(): Promise<Outcome> {
    const { session, id: gtrid, queues, rows, joins: { branches, remotes, isShared, unenlisted } } = this.work;
    const last = branches.find((branch) => branch.isLast);
    // Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
    const isBeside = last && !last.hasEarlyMarker && branches.length === 1 && remotes.length === 0 && !isShared;
    if (!isBeside) {
      await this.#finishBranches();
    }
    const prepared = branches.filter((branch) => branch !== last).map((branch) => branch.name);
    const commit = { gtrid, prepared, messages: queues.unsent.drafts, joining: unenlisted, sendRows: rows.written };
    const request = (this.#request = session.exchange({ commit }, ANSWERED_WITHIN));
    if (isBeside) {
      request.catch(ignore);
      await this.#finishBranches();
    }
    const reply = await request.catch(async (error: unknown): Promise<Reply> => {
      if (error instanceof RequestError && !error.mayHaveHappened && !isRefused(error, RefusalCode.COMMIT_UNDER_WAY)) {
        throw await this.#refused(error, error.retryable);
      }
      return {};
    });
    if (reply.go && last) {
      return this.#decide(last, reply.go);
    }
    // No `go` came, and a late one is ignored: the last resource rolls back (P21).
    await this.#rollBackDatabases();
    if (queues.isHeld && reply.outcome?.kind === TransactionOutcomeKind.ROLLED_BACK) {
      await session.exchange({ rollback: { gtrid } }, PATIENCE).catch(ignoreRequestError);
    }
    const outcome = await this.#decided(reply.outcome, now() + PATIENCE);
    const isHeuristic = outcome.state === "committed" && last;
    return isHeuristic ? { state: "heuristic", reason: `${last.name} has not committed` } : outcome;
  }

  async #finishBranches(): Promise<void> {
    for (const branch of this.work.joins.branches) {
      await branch.finish().catch((error: unknown) => this.#fail(branch, error));
    }
    for (const remote of this.work.joins.remotes) {
      await remote.end().catch(async (cause: unknown) => {
        throw await this.#refused(cause, true, `${remote.name} could not commit: ${textOf(cause)}`, true);
      });
    }
  }

  /** Commits at the last resource after `go`, and reports the result. */
  async #decide(last: Branch, { sql, verifies }: Go): Promise<Outcome> {
    try {
      await last.commit(sql);
    } catch (cause) {
      // The coordinator can read the outcome only once the connection has left its transaction (P21).
      await this.#rollBackDatabases();
      const reason = `${last.name} could not commit: ${textOf(cause)}`;
      const told = this.#forMessages(blame(BlameKind.UNKNOWN, reason, reportOf([cause], Step.COMMIT, this.work, true)));
      this.outcome = await this.#report(false, verifies, withUndoErrors(told, this.work));
      if (this.outcome.state === "rolled-back") {
        throw this.#rolledBack(reason, cause);
      }
      return this.outcome;
    }
    const outcome = await this.#report(true, verifies);
    return outcome.state === "rolled-back" && !verifies
      ? { state: "heuristic", reason: `${last.name} has committed, and the coordinator has rolled back` }
      : outcome;
  }

  async #report(committed: boolean, isVerified = false, told?: Blame): Promise<Outcome> {
    const { session, id: gtrid, joins: { branches, remotes, isShared }, within, worker } = this.work;
    // Any other party keeps its locks until the outcome, and the next transaction could wait for them.
    const isAlone = branches.length === (within ? 0 : 1) && remotes.length === 0 && !isShared;
    if (worker?.reportAhead && isAlone && !isVerified && (committed || within)) {
      await worker.reportAhead(session, gtrid);
      return { state: "committed", reason: "" };
    }
    const until = now() + PATIENCE;
    const report = session.ask({ reportOutcome: { gtrid, committed, blame: told } }, "outcome", PATIENCE);
    const answer = await report.catch(ignoreRequestError);
    this.#noteVerdict(answer);
    if (within && answer?.databaseOpen) {
      within.isLeftOpen = true;
    }
    return this.#decided(answer, until);
  }

  /** Polls the coordinator, unless its `answer` has the decision or says that the decision is the application's. */
  async #decided(answer: TransactionOutcome | undefined, until: number): Promise<Outcome> {
    const { server, id } = this.work;
    const outcome = (): Outcome => (this.#answer ? outcomeOf(this.#answer) : UNDECIDED);
    this.#answer = answer;
    for (let pause = 0; outcome().state === "undecided" && !this.#isOpen; pause = server.nextPause(pause)) {
      if (pause > 0) {
        if (now() + pause >= until) {
          break;
        }
        await sleep(pause);
      }
      try {
        this.#answer = await answerAbout(server, id, until - now());
      } catch (error) {
        if (!(error instanceof RequestError && error.retryable)) {
          break;
        }
      }
    }
    return outcome();
  }

  #conclude(outcome: Outcome): void {
    const { id } = this.work;
    this.outcome = outcome;
    if (outcome.state === "rolled-back") {
      throw this.#rolledBack(outcome.reason);
    }
    if (outcome.state === "heuristic") {
      const remedy = `look at it with: handfast transaction show ${id}`;
      throw new Heuristic(`transaction ${id} ended otherwise than decided: ${outcome.reason}; ${remedy}`, id);
    }
    if (outcome.state !== "committed") {
      throw this.#unknown();
    }
  }

  /** The error for a rollback that the coordinator has answered with. */
  #rolledBack(reason: string, cause?: unknown): RolledBack {
    const { id } = this.work;
    if (this.#answer?.rowsStored) {
      const effect = "Its rows are stored, nothing was sent, and any received messages are dead-lettered";
      const order = "commit only after within has returned, and never if it throws; do not run its SQL on a pool";
      const remedy = this.work.within ? order : LEAVE_IT;
      return new EndedByProgram(`the program has committed the database alone. ${effect}; ${remedy}`, id, { cause });
    }
    const { advice, retryable = true } = this.#verdict ?? {};
    if (this.#isRejectedByServer) {
      return new EndedByProgram(withAdvice(`${reason || textOf(cause)}. ${ROWS_STAY}`, advice), id, { cause });
    }
    const text = withAdvice(`rolled back: ${reason}`, this.#isOpen ? STILL_OPEN : advice);
    // The messages of a batch return one at a time.
    return new RolledBack(text, id, { cause, retryable: !this.#isOpen && (retryable || this.work.queues.hasBatch) });
  }

  #unknown(): Unknown {
    const { server, id } = this.work;
    return new Unknown(id, () => askOutcome(server, id), this.#isOpen ? STILL_OPEN : "");
  }

  /** Rolls back after a server has refused the end, or was not reached. */
  async #refused(cause: unknown, retryable: boolean, reason = textOf(cause), isDown = isOutage(cause)): Promise<Error> {
    await this.#rollBackDatabases();
    await this.#sendRollback(this.#forMessages(blame(isDown ? BlameKind.OUTAGE : BlameKind.UNKNOWN, reason)), reason);
    return new RolledBack(`rolled back: ${reason}`, this.work.id, { cause, retryable });
  }

  /** Rolls back after a database has failed to finish its work. */
  async #fail(branch: Branch, cause: unknown): Promise<never> {
    await this.#rollBackOrReject(cause);
    const reason = `${branch.name} could not commit: ${textOf(cause)}`;
    const text = this.work.queues.hasCiphertext ? `${branch.name} could not commit: ${HIDDEN}` : reason;
    const causes = reportOf([cause], Step.CLOSE, this.work, true);
    await this.#sendRollback(this.#forMessages(blame(BlameKind.UNKNOWN, text, causes)), reason, cause);
    throw this.#rolledBack(reason, cause);
  }

  /**
   * Rolls back the databases. If the program has ended one, this dead-letters the received messages, also all of a
   * batch, because each delivery could write their rows again.
   */
  async #rollBackOrReject(cause: unknown): Promise<void> {
    await this.#rollBackDatabases();
    const { id, joins: { branches } } = this.work;
    const names = branches.filter((branch) => branch.isGone).map((branch) => branch.name);
    if (names.length > 0) {
      const reason = `the transaction was ended by the program at ${names.join(", ")}. ${ROWS_STAY}; ${LEAVE_IT}`;
      await this.#sendRollback(blame(BlameKind.REJECT, reason), reason, cause);
      throw new EndedByProgram(reason, id, { cause });
    }
  }

  /** The coordinator rolls back the prepared branches, by name. */
  async #rollBackDatabases(): Promise<void> {
    for (const branch of this.work.joins.branches) {
      await branch.endByRollback();
    }
  }

  async #rollBackRemotes(told: Blame): Promise<void> {
    for (const remote of this.work.joins.remotes) {
      await remote.rollBack(told);
    }
  }

  /** Adapts a blame to a group or a batch. Its causes stay, because they can show that rows are stored. */
  #forMessages(told: Blame): Blame {
    if (this.#isBlameless) {
      return { ...NO_BLAME, causes: told.causes };
    }
    return this.work.queues.hasBatch ? ofBatch(told) : told;
  }

  #noteVerdict(answer: TransactionOutcome | undefined): void {
    if (answer?.blame) {
      this.#verdict = answer;
      const outage = answer.delayed ? "delayed" : answer.conflict ? "conflict" : "none";
      this.effect = answer.blame.kind === BlameKind.OUTAGE ? outage : effectOf(answer.blame);
    }
  }

  get #isRejectedByServer(): boolean {
    return this.#verdict?.blame?.kind === BlameKind.REJECT;
  }

  /**
   * If the request is lost, the server rolls back when it detects the disconnect. With an early marker row the request
   * only asks: the outcome can be a commit, and this throws if it is unknown or rows are stored.
   */
  async #sendRollback(given: Blame, reason: string, cause?: unknown): Promise<void> {
    const { server, session, id: gtrid, joins: { branches }, within } = this.work;
    const watch = within?.stage === "working" && within.watch.body !== "due" ? within.watch : undefined;
    if (watch && !(await watch.allowsRollback(() => this.rollBackAhead(given)))) {
      [this.#isPostponed, this.outcome] = [true, { state: "rolled-back", reason }];
      return;
    }
    const told = withUndoErrors(this.#blameOr(given), this.work);
    this.effect = effectOf(told);
    if (within?.stage === "preparing") {
      // The framework has yet to roll back.
      within.blame = told;
      return;
    }
    const { mayCommit, endsAhead: ahead } = within ?? {};
    const isChecked = within !== undefined || branches.some((branch) => branch.hasEarlyMarker);
    // The coordinator refuses a rollback between a commit request and its `go` (P11), and after that request it alone
    // decides the other queue managers. It also keeps their messages locked until it has checked an early marker row.
    await (this.#request?.catch(ignore) ?? (isChecked ? undefined : this.#rollBackRemotes(told)));
    const until = now() + PATIENCE;
    const rollback = { gtrid, blame: told, ahead, byDependent: this.work.dependent > 0 };
    this.#answer = (await session.exchange({ rollback }, PATIENCE).catch(ignoreRequestError))?.outcome;
    this.#noteVerdict(this.#answer);
    if (mayCommit) {
      this.outcome = ahead ? UNDECIDED : await this.#decided(this.#answer, until);
      if (ahead || this.outcome.state === "committed") {
        return;
      }
      if (this.outcome.state !== "rolled-back") {
        this.#conclude(this.outcome);
      }
    } else if (within && !ahead) {
      this.#answer ??= await answerAbout(server, gtrid, until - now()).catch(ignoreRequestError);
    }
    this.outcome = { state: "rolled-back", reason: reason || (this.#verdict?.advice ?? "") };
    if (this.#answer?.rowsStored || (this.#isRejectedByServer && told.kind !== BlameKind.REJECT)) {
      throw this.#rolledBack(reason, cause);
    }
    if (isChecked && !this.#answer && !ahead) {
      await this.#rollBackRemotes(told);
    }
  }
}

/** Asks the coordinator once, and waits up to five seconds for a decision. */
export async function askOutcome(server: Server, gtrid: string): Promise<Outcome> {
  return outcomeOf(await answerAbout(server, gtrid, OUTCOME_WAIT));
}

function answerAbout(server: Server, gtrid: string, wait: number): Promise<TransactionOutcome> {
  const waitMs = Math.floor(Math.max(0, Math.min(OUTCOME_WAIT, wait)));
  return server.ask({ askOutcome: { gtrid, waitMs } }, "outcome", 2 * OUTCOME_WAIT);
}

function effectOf({ kind }: Blame): Effect {
  return kind === BlameKind.NONE || kind === BlameKind.OUTAGE ? "none" : "counted";
}

function outcomeOf({ kind, reason, heuristic }: TransactionOutcome): Outcome {
  switch (kind) {
    case TransactionOutcomeKind.COMMITTED:
      return { state: "committed", reason: "" };
    case TransactionOutcomeKind.ROLLED_BACK:
      return { state: "rolled-back", reason };
    case TransactionOutcomeKind.HEURISTIC:
      return { state: "heuristic", reason: `heuristic ${HEURISTICS[heuristic] ?? "hazard"}` };
    default:
      return { state: kind === TransactionOutcomeKind.FORGOTTEN ? "forgotten" : "undecided", reason };
  }
}
