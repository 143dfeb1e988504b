// The errors of this package. Invalid arguments are reported as `TypeError` and `RangeError` instead.
import { RefusalCode } from "./generated/wire.js";
import type { Received } from "./received.js";

/** What the coordinator knows about a transaction. */
export interface Outcome {
  /** `undecided`: ask again. `forgotten`: the transaction ended too long ago. */
  readonly state: "committed" | "rolled-back" | "heuristic" | "undecided" | "forgotten";
  readonly reason: string;
}

interface Details extends ErrorOptions {
  retryable?: boolean;
}

/** The base class of this package's errors. */
export class HandfastError extends Error {
  override name = "HandfastError";
  /** True if nothing took effect, and repeating the work from its start may succeed. */
  readonly retryable: boolean;

  constructor(message: string, details: Details = {}) {
    super(message, details);
    this.retryable = details.retryable ?? false;
  }
}

/** A request got no usable response. */
export class RequestError extends HandfastError {
  override name = "RequestError";
  /** Whether the request may have taken effect. */
  readonly mayHaveHappened: boolean = false;
}

/** The server could not be reached, or its cluster has no leader. The request had no effect. */
export class Unreachable extends RequestError {
  override name = "Unreachable";
  override readonly retryable: boolean = true;
}

/** The response did not arrive. Inside a transaction this is retryable, because the transaction rolls back. */
export class Lost extends RequestError {
  override name = "Lost";
  override readonly retryable: boolean = true;
  override readonly mayHaveHappened: boolean = true;
}

/** The peer is not a Handfast server, or runs an incompatible version. */
export class Unreadable extends RequestError {
  override name = "Unreadable";
  override readonly mayHaveHappened: boolean = true;
}

const UNCERTAIN: number[] = [RefusalCode.UNKNOWN, RefusalCode.STOPPING];
const TEMPORARY: number[] = [
  ...UNCERTAIN,
  RefusalCode.SHARING_VIOLATION,
  RefusalCode.TRANSACTION_NOT_ACTIVE,
  RefusalCode.ROLLED_BACK,
  RefusalCode.TOO_MUCH,
  RefusalCode.NO_SPACE,
  RefusalCode.IN_DOUBT,
  RefusalCode.RESOURCE,
  RefusalCode.NOT_LEADER,
  RefusalCode.QUEUE_FULL,
  RefusalCode.CLOSED,
];

/** The server has refused the request or the key, or the client does not trust the server. */
export class Refused extends RequestError {
  override name = "Refused";
  override readonly mayHaveHappened: boolean;

  constructor(
    message: string,
    /** One of `RefusalCode`. */
    readonly code: number,
    options?: ErrorOptions,
  ) {
    super(message, { ...options, retryable: TEMPORARY.includes(code) });
    this.mayHaveHappened = UNCERTAIN.includes(code);
  }
}

/** A request has failed, or a message that was sent with `waitReached` is not known to be in its queue. */
export class Undelivered extends HandfastError {
  override name = "Undelivered";

  constructor(
    message: string,
    /** The message's ID. */
    readonly id: string,
    /** What has happened to the message, such as "Rejected". Null if it may still arrive. */
    readonly acknowledgmentClass: string | null,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** No reply arrived in time. The request was sent, and may have been or still be processed. */
export class NoReply extends HandfastError {
  override name = "NoReply";

  constructor(
    message: string,
    /** The request's message ID, which is the `key` for a later receive from the queue `replyTo`. */
    readonly id: string,
  ) {
    super(message);
  }
}

/** A received message is not signed, its signer is not accepted, or it was changed or meant for another queue. */
export class BadSignature extends HandfastError {
  override name = "BadSignature";

  constructor(reason: string) {
    super(`bad signature: ${reason}`);
  }
}

/** A received message cannot be decrypted with the given keys, or a queue has no recipient. */
export class BadEncryption extends HandfastError {
  override name = "BadEncryption";
}

/** A resource could not join. The transaction can now only be rolled back. */
export class JoinError extends HandfastError {
  override name = "JoinError";
}

/** The program has joined wrongly. Unlike the state of a database, that counts as a failure of the message. */
export class JoinMisuse extends JoinError {}

/** The base class of the errors that mean that a transaction is not known to have committed. */
export class NotCommitted extends HandfastError {
  override name = "NotCommitted";

  constructor(
    message: string,
    /** The transaction's ID, or null if it had not begun. */
    readonly id: string | null,
    details?: Details,
  ) {
    super(message, details);
  }
}

/** The transaction had no effect, and its messages are back in their queues. */
export class RolledBack extends NotCommitted {
  override name = "RolledBack";
}

/** The application has ended the database's transaction too early. Rows that it has committed remain. */
export class EndedByProgram extends RolledBack {
  override name = "EndedByProgram";
}

/** A resource has ended otherwise than the coordinator decided. An operator must investigate. */
export class Heuristic extends NotCommitted {
  override name = "Heuristic";
}

/** The commit's response was lost, or the database has not decided. Assume neither outcome, and call `askAgain`. */
export class Unknown extends NotCommitted {
  override name = "Unknown";
  declare readonly id: string;
  /** The message, if `Handfast.receive` has thrown this error. It was consumed if the transaction has committed. */
  received?: Received;
  readonly #ask: () => Promise<Outcome>;

  constructor(id: string, ask: () => Promise<Outcome>, reason = "") {
    const problem = `the outcome of ${id} is not known yet${reason && `: ${reason}`}`;
    super(`${problem}; ask again, or run: handfast transaction show ${id}`, id);
    this.#ask = ask;
  }

  /** Asks the coordinator, and waits up to five seconds for a decision. */
  askAgain(): Promise<Outcome> {
    return this.#ask();
  }
}

export function isRefused(error: unknown, code: number): error is Refused {
  return error instanceof Refused && error.code === code;
}

/** Whether the server or a joining resource is unavailable. */
export function isOutage(error: unknown): boolean {
  if (error instanceof Refused) {
    return error.retryable || error.mayHaveHappened;
  }
  if (error instanceof RequestError || error instanceof Unknown || error instanceof JoinError) {
    return !(error instanceof JoinMisuse);
  }
  return error instanceof HandfastError && error.retryable;
}

/** Appends the server's advice, which may be empty. */
export function withAdvice(text: string, advice = ""): string {
  return advice ? `${text}; ${advice}` : text;
}

export function textOf(error: unknown): string {
  if (error instanceof AggregateError && !error.message) {
    // Node reports the failures at all addresses of a host name in this way.
    return error.errors.map(textOf).join(", ");
  }
  return error instanceof Error ? error.message : String(error);
}

/** Adds to an error what it means for the call that has met it. */
export function amend(
  error: RequestError,
  effect: string,
  advice: { retryable: boolean; mayHaveHappened?: boolean },
): RequestError {
  return Object.assign(error, advice, { message: `${error.message}; ${effect}` });
}

/** A request outside of a transaction is not retryable if it may have taken effect. */
export function unlessDone(error: unknown, effect: string): unknown {
  return error instanceof RequestError && error.mayHaveHappened ? amend(error, effect, { retryable: false }) : error;
}

/** A rejection handler for a request whose failure changes nothing. */
export function ignoreRequestError(error: unknown): undefined {
  if (!(error instanceof RequestError)) {
    throw error;
  }
}
