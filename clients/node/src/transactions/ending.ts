// Commits or rolls back a transaction. A commit has four steps:
// 1. The client finishes all branches. Each database gets its marker row, and two-phase databases prepare. Branches at
//    other queue managers are ended. Any failure rolls everything back.
// 2. The client sends a commit request. Without a last resource, the response is the outcome. A last resource that is
//    the only branch is finished after this request, during the coordinator's fsync.
// 3. The coordinator durably records that the last resource decides, and responds with `go` (P11). The client commits
//    at that database. This commit is the decision.
// 4. The client reports the result, and the coordinator responds with the outcome. If the result is uncertain, the
//    coordinator queries the database itself (P12).
import { setTimeout as sleep } from "node:timers/promises";
import { ignore, now } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import { PATIENCE, type Session } from "../connection/session.js";
import { Failure, type Branch } from "../databases/branch.js";
import { EndedByProgram, Heuristic, ignoreRequestError, isRefused, RequestError, RolledBack } from "../errors.js";
import { Unknown, type Outcome } from "../errors.js";
import { BlameKind, Heuristic as HeuristicKind, RefusalCode, TransactionOutcomeKind } from "../generated/wire.js";
import type { Blame, NewMessage, Reply, TransactionOutcome } from "../generated/wire.js";
import { blame, HIDDEN, isOutage, NO_BLAME, ofBatch } from "./blame.js";
import type { RemoteBranch } from "./remote.js";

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
const LEAVE_IT = "leave COMMIT and ROLLBACK to Handfast, and keep the connection open until the transaction has ended";

/** A transaction that has begun. Only a report on its original session decides it (P11). */
export interface Parts {
  server: Server;
  session: Session;
  id: string;
  branches: readonly Branch[];
  remotes: readonly RemoteBranch[];
  hasBatch: boolean;
  /** The server must not get the text of a database's error (S24). */
  hidesText: boolean;
}

/** Ends one transaction. */
export class Ending {
  outcome = UNDECIDED;
  #request: Promise<Reply> | undefined;

  constructor(private readonly parts: Parts) {}

  /** Commits with the last sends, and throws for any other outcome. */
  async commit(sends: NewMessage[]): Promise<void> {
    try {
      this.#conclude(await this.#commit(sends));
    } catch (error) {
      if (error instanceof RolledBack) {
        // A coordinator that restarted before it prepared these branches does not know them.
        await this.#rollBackRemotes(NO_BLAME);
      }
      throw error;
    }
  }

  /** Ends the part of a dependent (P106) with the first step of a commit. */
  async finish(dependent: number, messages: NewMessage[]): Promise<void> {
    const { session, id: gtrid, branches } = this.parts;
    await this.#rejectIfClosed();
    let isAsked = false;
    try {
      if (messages.length > 0) {
        await session.ask({ send: { transaction: { gtrid }, messages } }, "sent");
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
    await this.#rollBackDatabases();
    await this.#rejectIfCommitted(cause);
    await this.#tellRollback(told(), "");
  }

  async #commit(messages: NewMessage[]): Promise<Outcome> {
    const { session, id: gtrid, branches, remotes } = this.parts;
    const last = branches.find((branch) => branch.isLast);
    // Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
    const isEarly = last && branches.length === 1 && remotes.length === 0;
    await this.#rejectIfClosed();
    if (!isEarly) {
      await this.#finishBranches();
    }
    const prepared = branches.filter((branch) => branch !== last).map((branch) => branch.name);
    const request = (this.#request = session.exchange({ commit: { gtrid, prepared, messages } }, ANSWERED_WITHIN));
    if (isEarly) {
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
      return this.#decide(last, reply.go.verifies);
    }
    // No `go` came, and a late one is ignored: the last resource rolls back (P21).
    await this.#rollBackDatabases();
    const outcome = await this.#decided(reply.outcome, now() + PATIENCE);
    const isHeuristic = outcome.state === "committed" && last;
    return isHeuristic ? { state: "heuristic", reason: `${last.name} has not committed` } : outcome;
  }

  async #finishBranches(): Promise<void> {
    for (const branch of this.parts.branches) {
      await branch.finish().catch((error: unknown) => this.#fail(branch, error));
    }
    for (const remote of this.parts.remotes) {
      try {
        await remote.end();
      } catch (cause) {
        const reason = `${remote.name} could not commit: ${(cause as Error).message}`;
        await this.#rollBackDatabases();
        await this.#tellRollback(NO_BLAME, reason);
        throw new RolledBack(`rolled back: ${reason}`, this.parts.id, { cause, retryable: true });
      }
    }
  }

  /** Commits at the last resource after `go`, and reports the result. */
  async #decide(last: Branch, isVerified: boolean): Promise<Outcome> {
    const { session, id: gtrid } = this.parts;
    const decision = await last.commit().catch((failure: unknown) => this.#fail(last, failure));
    const [committed, error] = [decision.committed && !isVerified, decision.error];
    const until = now() + PATIENCE;
    const report = session.ask({ reportOutcome: { gtrid, committed } }, "outcome", PATIENCE);
    const outcome = await this.#decided(await report.catch(ignoreRequestError), until);
    if (outcome.state === "rolled-back" && committed) {
      return { state: "heuristic", reason: `${last.name} has committed, and the coordinator has rolled back` };
    }
    const hasCause = outcome.state === "rolled-back" && error;
    return hasCause ? { state: "rolled-back", reason: `${last.name} could not commit: ${error}` } : outcome;
  }

  /** Polls the coordinator, unless its `answer` has the decision. */
  async #decided(answer: TransactionOutcome | undefined, until: number): Promise<Outcome> {
    const { server, id } = this.parts;
    let outcome = answer ? outcomeOf(answer) : UNDECIDED;
    for (let pause = 0; outcome.state === "undecided"; pause = server.nextPause(pause)) {
      if (pause > 0) {
        if (now() + pause >= until) {
          break;
        }
        await sleep(pause);
      }
      try {
        outcome = await askOutcome(server, id, until - now());
      } catch (error) {
        if (!(error instanceof RequestError && error.retryable)) {
          break;
        }
      }
    }
    return outcome;
  }

  #conclude(outcome: Outcome): void {
    const { id } = this.parts;
    this.outcome = outcome;
    if (outcome.state === "rolled-back") {
      throw new RolledBack(`rolled back: ${outcome.reason}`, id, { retryable: true });
    }
    if (outcome.state === "heuristic") {
      const remedy = `look at it with: handfast transaction show ${id}`;
      throw new Heuristic(`transaction ${id} ended otherwise than decided: ${outcome.reason}; ${remedy}`, id);
    }
    if (outcome.state !== "committed") {
      throw this.#unknown();
    }
  }

  #unknown(): Unknown {
    const { server, id } = this.parts;
    return new Unknown(id, () => askOutcome(server, id));
  }

  /** Rolls back after the server has refused the end, or was not reached. */
  async #refused(cause: RequestError, retryable: boolean): Promise<RolledBack> {
    await this.#rollBackDatabases();
    await this.#tellRollback(isOutage(cause) ? NO_BLAME : blame(BlameKind.UNKNOWN, cause.message), cause.message);
    return new RolledBack(`rolled back: ${cause.message}`, this.parts.id, { cause, retryable });
  }

  /** Rolls back after a database has failed. */
  async #fail(branch: Branch, failure: unknown): Promise<never> {
    const { id, hasBatch, hidesText } = this.parts;
    if (!(failure instanceof Failure)) {
      throw failure;
    }
    await this.#rollBackDatabases();
    await this.#rejectIfCommitted(failure.cause);
    if (branch.wasRolledBack) {
      const reason = `the transaction at ${branch.name} was ended by a rollback of the program; ${LEAVE_IT}`;
      await this.#tellRollback(blame(BlameKind.MESSAGE, reason), reason);
      throw new EndedByProgram(reason, id);
    }
    // An error does not count against the messages if the database is unhealthy (P22).
    const kind = failure.kind === BlameKind.MESSAGE && branch.isLost ? BlameKind.NONE : failure.kind;
    const reason = `${branch.name} could not commit: ${failure.message}`;
    await this.#tellRollback(blame(kind, hidesText ? `${branch.name} could not commit: ${HIDDEN}` : reason), reason);
    const retryable = failure.retryable && (kind !== BlameKind.MESSAGE || hasBatch);
    throw new RolledBack(`rolled back: ${reason}`, id, { cause: failure.cause, retryable });
  }

  async #rejectIfClosed(): Promise<void> {
    const closed = this.parts.branches.find((branch) => branch.isClosedByProgram);
    if (closed) {
      await this.#rollBackDatabases();
      await this.#reject(`closed its connection to ${closed.name}, and may have committed`);
    }
  }

  async #rejectIfCommitted(cause: unknown): Promise<void> {
    const names = this.parts.branches.filter((branch) => branch.wasCommitted).map((branch) => branch.name);
    if (names.length > 0) {
      await this.#reject(`committed at ${names.join(", ")}`, cause);
    }
  }

  /** Dead-letters the received messages, also all of a batch, because each delivery would write their rows again. */
  async #reject(deed: string, cause?: unknown): Promise<never> {
    const effect = "Committed rows stay, nothing was sent, and received messages are dead-lettered";
    const reason = `the transaction was ended by the program, which ${deed}. ${effect}; ${LEAVE_IT}`;
    await this.#sendRollback(blame(BlameKind.REJECT, reason), reason);
    throw new EndedByProgram(reason, this.parts.id, { cause });
  }

  /** The coordinator rolls back the prepared branches, by name. */
  async #rollBackDatabases(): Promise<void> {
    for (const branch of this.parts.branches) {
      await branch.endByRollback();
    }
  }

  async #rollBackRemotes(told: Blame): Promise<void> {
    for (const remote of this.parts.remotes) {
      await remote.rollBack(told);
    }
  }

  #tellRollback(told: Blame, reason: string): Promise<void> {
    return this.#sendRollback(this.parts.hasBatch ? ofBatch(told) : told, reason);
  }

  /** If the request is lost, the server rolls back when it detects the disconnect. */
  async #sendRollback(told: Blame, reason: string): Promise<void> {
    const { session, id: gtrid } = this.parts;
    // The coordinator refuses a rollback between a commit request and its `go` (P11), and after that request it alone
    // decides the other queue managers. Before, its rollback of them would have no blame.
    await (this.#request?.catch(ignore) ?? this.#rollBackRemotes(told));
    await session.exchange({ rollback: { gtrid, blame: told } }, PATIENCE).catch(ignoreRequestError);
    this.outcome = { state: "rolled-back", reason };
  }
}

/** Asks the coordinator once, and waits up to five seconds for a decision. */
export async function askOutcome(server: Server, gtrid: string, wait = OUTCOME_WAIT): Promise<Outcome> {
  const waitMs = Math.floor(Math.max(0, Math.min(OUTCOME_WAIT, wait)));
  return outcomeOf(await server.ask({ askOutcome: { gtrid, waitMs } }, "outcome", 2 * OUTCOME_WAIT));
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
