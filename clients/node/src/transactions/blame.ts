// Decides whether a rollback counts against the received messages (P22, P103):
// - With `Reject` or `RetryAfter`, the application decides.
// - If one of its databases has refused their values, it counts in `attempts`.
// - An outage or a conflict is reported as such. The server counts it only if other messages succeed meanwhile.
// - So is a fault of the schema or of storage, such as a missing column (P151).
// - Any other error has an unknown cause, and counts in `abandoned`.
import { inspect } from "node:util";
import { OUTAGE_SINCE, type Session } from "../connection/session.js";
import type { Branch } from "../databases/branch.js";
import { faultOf, isApparentOutage, isListed, isOfSchema, type Database } from "../databases/faults.js";
import { BadEncryption, BadSignature, HandfastError, JoinError, Refused, RepeatedJoin } from "../errors.js";
import { RequestError, RolledBack, textOf, Unknown } from "../errors.js";
import { BlameKind, type Blame, type Enlisted } from "../generated/wire.js";
import { located, shortened } from "./location.js";
import { Reject, RetryAfter } from "./verdicts.js";

const CAUSES_MAX = 100;
/** The properties in which JavaScript, Sequelize, TypeORM, Prisma and ODBC keep the error that another one wraps. */
const WRAPPED = ["cause", "errors", "original", "driverError", "meta", "driverAdapterError", "odbcErrors"];
export const HIDDEN = "the text is hidden, because it may quote an encrypted message";
export const NO_BLAME: Blame = { kind: BlameKind.NONE, error: "" };

export function blame(kind: number, text: string): Blame {
  return kind === BlameKind.NONE ? NO_BLAME : { kind, error: shortened(text) };
}

/** Returns the blame in a form that the session's server knows. */
export function knownTo(session: Session, told: Blame): Blame {
  return told.kind === BlameKind.OUTAGE && session.welcome.version < OUTAGE_SINCE ? NO_BLAME : told;
}

/**
 * Most messages of a batch may be good. A first count in `abandoned` delays none, and makes the server hand out each
 * alone (Q30). The bad message then fails again, and gets the full blame.
 */
export function ofBatch(told: Blame): Blame {
  const namesMessage = told.kind === BlameKind.MESSAGE || told.kind === BlameKind.REJECT;
  return namesMessage ? blame(BlameKind.UNKNOWN, `its batch failed: ${told.error}`) : told;
}

/** What a transaction knows about the error that ends it. */
export interface Circumstances {
  id: string | null;
  /** The joined databases, which have been rolled back. */
  branches: readonly Branch[];
  /** The database of `within`, and the transaction's first failure, which a framework may have replaced. */
  within: { database: Database | undefined; error: unknown } | undefined;
  /** The server's lists of that database's errors. */
  listed: Enlisted | undefined;
  /** The reasons of aborted signals, which are the program's own wish. */
  excused: readonly unknown[];
  /** Refusals to enlist, which no message has caused: the resource is not registered, for example. */
  refusedJoins: readonly unknown[];
  /** The server counts an outage that only one message meets. An older one would redeliver that for ever. */
  limitsOutages: boolean;
  receivedBytes: number;
  /** A received message was encrypted, so the error's text must not reach the server (S24). */
  hidesText: boolean;
}

export function blameFor(error: unknown, circumstances: Circumstances): Blame {
  const { id, branches, within, excused, refusedJoins, limitsOutages, receivedBytes, hidesText } = circumstances;
  // That this transaction has rolled back says nothing about the cause.
  const causes = causesOf(error, within?.error).filter((cause) => !(cause instanceof RolledBack && cause.id === id));
  const verdict = verdictOf(...causes);
  if (verdict instanceof RetryAfter) {
    return { ...blame(BlameKind.UNKNOWN, verdict.message), retryAfterMs: verdict.delay };
  }
  if (verdict) {
    return blame(BlameKind.REJECT, verdict.message);
  }
  if (causes.some((cause) => excused.includes(cause))) {
    return NO_BLAME;
  }
  const text = (cause: unknown): string => located(describe(cause, hidesText), causes);
  if (causes.some((cause) => refusedJoins.includes(cause))) {
    return blame(BlameKind.OUTAGE, text(error));
  }
  const { outageErrors = [], messageErrors = [] } = circumstances.listed ?? {};
  const outage = causes.find((cause) => isOfSchema(cause) || isListed(outageErrors, cause));
  if (outage) {
    return blame(BlameKind.OUTAGE, text(outage));
  }
  const healthy = [within, ...branches.filter((branch) => !branch.isLost)].map((each) => each?.database);
  const refusal = causes.find((cause) => {
    const fault = faultOf(cause);
    // The application may reach an ODBC resource with any driver.
    const isOwn = healthy.includes(fault?.database) || healthy.includes("odbc");
    return isListed(messageErrors, cause) || (isOwn && fault?.isOfValues);
  });
  if (refusal) {
    return blame(BlameKind.MESSAGE, text(refusal));
  }
  const lost = branches.filter((branch) => branch.isLost);
  // MariaDB drops the connection at a statement that is too large. Escaping can double the size of a value.
  const isTooLarge = lost.some((branch) => 2 * receivedBytes > branch.statementBytesMax);
  const isApparent = (cause: unknown): boolean => limitsOutages && isApparentOutage(cause);
  const limits = [...causes, ...lost.map((branch) => branch.lostBy)].filter(isSessionLimit);
  const isMisuse = branches.some((branch) => causes.includes(branch.misuse));
  const mayRecur = isTooLarge || isMisuse || !limits.every(isApparent);
  const isDown = lost.length > 0 || causes.some(isOutage) || causes.some(isApparent);
  return blame(isDown && !mayRecur ? BlameKind.OUTAGE : BlameKind.UNKNOWN, text(error));
}

/** Returns the outermost `Reject` or `RetryAfter`, which a framework may have wrapped. */
export function verdictOf(...errors: unknown[]): Reject | RetryAfter | undefined {
  return causesOf(...errors).find((cause) => cause instanceof Reject || cause instanceof RetryAfter);
}

export function isOutage(error: unknown): boolean {
  if (error instanceof Refused) {
    return error.retryable || error.mayHaveHappened;
  }
  if (error instanceof RequestError || error instanceof Unknown || error instanceof JoinError) {
    return !(error instanceof RepeatedJoin);
  }
  return error instanceof HandfastError ? error.retryable : faultOf(error)?.isOutage === true;
}

function isSessionLimit(error: unknown): boolean {
  return faultOf(error)?.isSessionLimit === true;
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
  return `${[error instanceof Error ? error.name : "Error", faultOf(error)?.code].join(" ").trim()}: ${HIDDEN}`;
}
