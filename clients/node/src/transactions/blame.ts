// Says what a rollback counts against the received messages (P22, P103):
// - With `Reject` or `RetryAfter`, the application decides.
// - For the errors of databases, the client reports facts and the server decides.
// - Handfast's own outages count nothing. Any other error has an unknown cause, and counts in `abandoned`.
import { inspect } from "node:util";
import { PATIENCE } from "../connection/session.js";
import { answerOf, conditionOf, isBadValue, type Facts } from "../databases/facts.js";
import { abortedBy } from "../databases/postgres-errors.js";
import { BadEncryption, BadSignature, EndedByProgram, isOutage, isRefused, JoinError } from "../errors.js";
import { RolledBack, textOf } from "../errors.js";
import { BlameKind, DatabaseErrorCondition as Condition, DatabaseErrorStep as Step } from "../generated/wire.js";
import { RefusalCode, type Blame, type DatabaseError, type TransactionOutcome } from "../generated/wire.js";
import { cut, located, shortened } from "./location.js";
import { Reject, RetryAfter } from "./verdicts.js";
import type { Work } from "./work.js";

const CAUSES_MAX = 100;
/** The server reads 16 errors, some of which may be of the rollback, and so much of each text. */
const [FACTS_MAX, FACT_BYTES_MAX] = [12, 1_000];
/** The properties in which JavaScript, Sequelize, TypeORM, Objection, Prisma and ODBC keep a wrapped error. */
const WRAPPED = "cause errors original driverError nativeError meta driverAdapterError odbcErrors".split(" ");
export const AT_COPY = /this is a copy of the database that the Handfast server uses, in transaction \d+/;
export const HIDDEN = "the text is hidden, because it may quote an encrypted message";
export const TIMED_OUT = "it has timed out";
export const NO_BLAME: Blame = { kind: BlameKind.NONE, error: "", causes: [], dropped: false };

/** What the server makes of a database's error. */
export type Verdict = Pick<TransactionOutcome, "blame" | "retryable" | "endedByProgram" | "advice">;
const UNREACHABLE: Verdict = { blame: blame(BlameKind.OUTAGE, ""), retryable: true, endedByProgram: false, advice: "" };

export function blame(kind: number, text: string, causes: DatabaseError[] = []): Blame {
  return kind === BlameKind.NONE ? NO_BLAME : { ...NO_BLAME, kind, error: shortened(text), causes };
}

/**
 * Most messages of a batch may be good. A first count in `abandoned` delays none, and makes the server hand out each
 * alone (Q30). The bad message then fails again, and gets the full blame.
 */
export function ofBatch(told: Blame): Blame {
  const namesMessage = told.kind === BlameKind.MESSAGE || told.kind === BlameKind.REJECT;
  return namesMessage ? blame(BlameKind.UNKNOWN, `its batch failed: ${told.error}`, told.causes) : told;
}

/** Follows the rollback of the joined databases, which shows whether they are well. */
export function blameFor(error: unknown, work: Work): Blame {
  const { id, queues, joins: { refusals, hasTimedOut }, within, worker } = work;
  if (worker?.cancellation ?? hasTimedOut) {
    return worker?.cancellation?.told ?? blame(BlameKind.UNKNOWN, TIMED_OUT);
  }
  const first = work.databases.map((part) => part.errors?.idleTimeout).find(Boolean) ?? firstErrorOf(error);
  // A framework may have replaced the first failure of `within`.
  const errors = causesOf(first, error, within && work.fault?.error);
  // That this transaction has rolled back says nothing about the cause.
  const causes = errors.filter((cause) => !(cause instanceof RolledBack && cause.id === id));
  const verdict = verdictOf(...causes);
  if (verdict instanceof RetryAfter) {
    return { ...blame(BlameKind.UNKNOWN, verdict.message), retryAfterMs: verdict.delay };
  }
  if (verdict) {
    return blame(BlameKind.REJECT, verdict.message);
  }
  if (wishesOf(work).some((wish) => causes.includes(wish))) {
    return NO_BLAME;
  }
  const reason = causes.find(answerOf) ?? errors.find((each) => each instanceof EndedByProgram) ?? first;
  const text = located(describe(reason, queues.hasCiphertext), causes);
  if (causes.some((cause) => refusals.includes(cause) || isOutage(cause))) {
    return blame(BlameKind.OUTAGE, text);
  }
  return blame(BlameKind.UNKNOWN, text, reportOf(causes, Step.WORK, work));
}

/** Asks the server about the error of Handfast's statement. Returns undefined if that is no error of a database. */
export async function classify(error: unknown, step: number, work: Work): Promise<Verdict | undefined> {
  const told = blame(BlameKind.UNKNOWN, "", reportOf(causesOf(error), step, work, true));
  return told.causes.length === 0
    ? undefined
    : work.session?.ask({ classify: { blame: told } }, "outcome", PATIENCE).catch(() => UNREACHABLE);
}

/** Returns the reasons of the aborted signals, which are the program's own wish. */
function wishesOf({ queues, server, lastError }: Work): unknown[] {
  return [...queues.signals, server.closing]
    .filter((signal) => signal?.aborted)
    .map((signal): unknown => signal?.reason)
    // A time limit that has ended the application's own work may do so at each delivery of the message.
    .filter((reason) => reason === lastError || (reason as Error | null)?.name !== "TimeoutError");
}

/** Returns the failures for which no database has given a code. */
function conditionsIn(errors: unknown[], isOfDatabase: boolean, { queues, joins, databases }: Work): Facts[] {
  const lost = joins.branches.filter(({ isLost }) => isLost).map(({ database, joining }) => {
    // MariaDB drops the connection at a statement that is too large. Escaping can double the size of a value.
    const isTooLarge = 2 * queues.receivedBytes > (joining.script.statementBytesMax || Infinity);
    return { database, condition: isTooLarge ? Condition.OVERSIZED : Condition.CONNECTION };
  });
  const refused: unknown[] = joins.branches.flatMap(({ badValue }) => badValue ?? []);
  return errors.flatMap((error): Facts | [] => {
    if (isBadValue(error) || refused.includes(error)) {
      return { condition: Condition.BAD_VALUE, database: databases[0]?.database };
    }
    // The refusal may come from another queue manager, or from a request outside of the transaction (P227).
    const isMissing = queues.batchSizes.size > 0 && isRefused(error, RefusalCode.QUEUE_NOT_FOUND);
    const condition = isMissing ? Condition.SCHEMA : conditionOf(error, isOfDatabase);
    return condition === undefined ? [] : { condition };
  }).concat(lost);
}

/** Returns the facts of the errors and of lost connections. `isOfDatabase` is that of `conditionOf`. */
export function reportOf(
  errors: unknown[], step: number, work: Work, isOfDatabase = work.within?.isConnected === false,
): DatabaseError[] {
  const events = [...work.joins.branches.map(({ loan }) => loan?.error), work.within?.errors?.idleTimeout];
  const answers = [...errors, ...events].flatMap((error) => answerOf(error) ?? []);
  const facts = [...answers, ...conditionsIn(errors, isOfDatabase, work)];
  return facts.slice(0, FACTS_MAX).map((each) => onWire(each, step, work));
}

/** Adds the errors of the script's `undo` to a blame. */
export function withUndoErrors(told: Blame, work: Work): Blame {
  const answers = work.databases.flatMap(({ undoErrors }) => undoErrors).flatMap((error) => answerOf(error) ?? []);
  return { ...told, causes: [...answers.map((each) => onWire(each, Step.ROLL_BACK, work)), ...told.causes] };
}

/** Adds the resource that an error may have come from, and withholds a text that may quote an encrypted message. */
function onWire(facts: Facts, step: number, { queues, databases, deadline, timeout }: Work): DatabaseError {
  const { condition = Condition.ANSWERED, database = "", sqlstate = "", number = "", routine = "" } = facts;
  // An application may reach an ODBC resource with any driver.
  const fitting = databases.filter((part) => part.database === database || part.database === "odbc");
  // If the client hears all errors of a connection, it can tell them from those of another PostgreSQL.
  const source = fitting.find(({ errors }) => !sqlstate || !errors || errors.hasSeen(sqlstate, deadline - timeout));
  const [withheld, text] = [queues.hasCiphertext && (step === Step.WORK || step === Step.CLOSE), facts.message ?? ""];
  const ours = AT_COPY.exec(text) ?? /handfast_[a-z_]+/.exec(text);
  const message = withheld ? (ours?.[0] ?? "") : cut(text, FACT_BYTES_MAX);
  // The server has written the SQL of an ODBC resource in its dialect.
  const named = step !== Step.WORK && source?.database === "odbc" ? "" : database;
  const resource = source?.name ?? "";
  return { condition, database: named, resource, sqlstate, number, routine, message, step, withheld };
}

/** Returns the error that has aborted PostgreSQL's transaction if `error` is its consequence, and else `error`. */
export function firstErrorOf(error: unknown): unknown {
  return causesOf(error).map(abortedBy).find(Boolean) ?? error;
}

/** Returns the outermost `Reject` or `RetryAfter`, which a framework may have wrapped. */
export function verdictOf(...errors: unknown[]): Reject | RetryAfter | undefined {
  return causesOf(...errors).find((cause) => cause instanceof Reject || cause instanceof RetryAfter);
}

/** Returns the errors and their causes, because a library may wrap or group the driver's error. */
export function causesOf(...errors: unknown[]): unknown[] {
  const found = new Set(errors.filter((error) => error !== undefined));
  for (const each of found) {
    // No message is the cause of a failed join, whatever the database has said.
    if (typeof each === "object" && each !== null && !(each instanceof JoinError) && found.size < CAUSES_MAX) {
      const members = WRAPPED.flatMap((name): unknown => Reflect.get(each, name));
      for (const cause of members.filter((member) => member !== undefined)) {
        found.add(cause);
      }
    }
  }
  return [...found];
}

function describe(error: unknown, hidesText: boolean): string {
  // These two errors quote only headers.
  if (!hidesText || error instanceof BadSignature || error instanceof BadEncryption) {
    return error instanceof Error ? `${error.name}: ${textOf(error)}` : inspect(error, { breakLength: Infinity });
  }
  const { sqlstate, number } = answerOf(error) ?? {};
  return `${[error instanceof Error ? error.name : "Error", sqlstate ?? number].join(" ").trim()}: ${HIDDEN}`;
}
