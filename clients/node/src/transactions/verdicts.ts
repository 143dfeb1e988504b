// The errors that an application throws to roll back and to choose what becomes of the received messages.
import { asMilliseconds, asText } from "../arguments.js";

const DELAY_MAX = 365 * 24 * 3_600_000;

/**
 * Throw it in a handler or a transaction to roll back and dead-letter the message at once, with `reason` as its error.
 * The messages of a batch are redelivered one at a time instead, so that only the bad one is rejected.
 */
export class Reject extends Error {
  override name = "Reject";

  constructor(reason: string, options?: ErrorOptions) {
    super(asText("the reason of Reject", reason), options);
  }
}

/**
 * Throw it in a handler or a transaction to roll back and get its messages again after a delay. That counts no failure,
 * raises no alert, and keeps the order of their keys.
 */
export class RetryAfter extends Error {
  override name = "RetryAfter";
  /** In milliseconds, from 0 to 365 days. */
  readonly delay: number;

  constructor(delay: number, options?: ErrorOptions) {
    const milliseconds = asMilliseconds("the delay of RetryAfter", delay);
    if (milliseconds > DELAY_MAX) {
      throw new RangeError(`the delay of RetryAfter must be at most 365 days, not ${delay} milliseconds`);
    }
    super(`the handler asked for a retry after ${milliseconds / 1_000}s`, options);
    this.delay = milliseconds;
  }
}
