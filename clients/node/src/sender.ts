// Sends outside of a transaction: plain, express and idempotent ones, and those that wait for their arrival.
import { setTimeout as sleep } from "node:timers/promises";
import { asFlag, asMilliseconds, asOptions, asText, BATCH_MAX, optional } from "./arguments.js";
import { now } from "./concurrency.js";
import type { Init } from "./connection/protobuf.js";
import { redirection } from "./connection/redirection.js";
import type { Server } from "./connection/server.js";
import { PATIENCE, type Session } from "./connection/session.js";
import { amend, Lost, Refused, RequestError, textOf, Undelivered, unlessDone, Unreachable } from "./errors.js";
import { RefusalCode, type Send } from "./generated/wire.js";
import { deliveryOptionsOf, type Draft, type Sendable } from "./messages.js";
import { asQueue, asQueues } from "./names.js";
import { Outgoing, SEND_OPTIONS, type SendOptions, type Sent } from "./outgoing.js";

/** `once`, `express` and `waitReached` exclude each other. */
export interface ClientSendOptions extends SendOptions {
  /** The ID of an idempotent send. A repetition with the same ID stores nothing. */
  once?: string;
  /**
   * Returns before the messages are durable, so a crash of the server may lose the last ones. After a lost connection,
   * the next express send throws `Lost` once.
   */
  express?: boolean;
  /** Returns when the messages are in their queue on a remote, or throws `Undelivered` after so many milliseconds. */
  waitReached?: number;
}

const EXPRESS_LOSS = "the last express messages before it may be lost";

export class Sender {
  /** The session that has carried express sends. A lost one stays here until its loss has been reported (Q21). */
  #express: Session | undefined;

  constructor(private readonly server: Server) {}

  async send(queue: string, messages: Iterable<Sendable>, options: ClientSendOptions): Promise<Sent> {
    asOptions("send", options, [...SEND_OPTIONS, "once", "express", "waitReached"]);
    const [once, express] = [optional("once", options.once, asOnce), asFlag("express", options.express)];
    const waitReached = optional("waitReached", options.waitReached, asMilliseconds);
    if ([once !== undefined, express, waitReached !== undefined].filter(Boolean).length > 1) {
      throw new TypeError("give only one of once, express and waitReached");
    }
    if (waitReached !== undefined) {
      const outgoing = new Outgoing([asQueue("queue", queue)], messages, options, askForArrival);
      return outgoing.traced(this.#sendAndAwait(outgoing, waitReached));
    }
    const outgoing = new Outgoing(asQueues("queue", queue), messages, options);
    return outgoing.traced(express ? this.#sendExpress(outgoing) : this.sendDurably(outgoing, once));
  }

  async sendDurably(outgoing: Outgoing, once: string | undefined): Promise<Sent> {
    return once === undefined
      ? this.sendOver(await this.server.session(), outgoing, {})
      : this.repeat(outgoing, { once }, this.server.members.isCluster ? PATIENCE : 0);
  }

  /** Repeats a send that the server deduplicates until it is answered, for `patience` milliseconds after a failure. */
  async repeat(outgoing: Outgoing, send: Init<Send>, patience: number): Promise<Sent> {
    const { server } = this;
    let [pause, giveUpAt] = [0, Infinity];
    let lost: RequestError | undefined;
    for (;;) {
      try {
        return await this.#attempt(await server.session(), outgoing, send);
      } catch (error) {
        if (!isInterruption(error)) {
          throw error;
        }
        lost = error.mayHaveHappened ? error : lost;
        [pause, giveUpAt] = [server.nextPause(pause), Math.min(giveUpAt, now() + patience)];
        if (now() + pause >= giveUpAt || outgoing.signal?.aborted || server.closing.aborted) {
          // The caller has to learn that an earlier attempt may have succeeded.
          throw lost ?? error;
        }
      }
      await sleep(pause);
    }
  }

  /** Makes a send that cannot be repeated. */
  async sendOver(session: Session, outgoing: Outgoing, send: Init<Send>): Promise<Sent> {
    try {
      return await this.#attempt(session, outgoing, send);
    } catch (error) {
      throw unlessDone(error, "the send may have taken effect");
    }
  }

  async #attempt(session: Session, outgoing: Outgoing, send: Init<Send>): Promise<Sent> {
    if (outgoing.copies.length > BATCH_MAX) {
      const problem = `${outgoing.copies.length} messages are too many for one send, at most ${BATCH_MAX}`;
      throw new Refused(`${problem}; send fewer at a time, or inside a transaction`, RefusalCode.TOO_LARGE);
    }
    return outgoing.send(session, send, [this.server.closing]);
  }

  async #sendExpress(outgoing: Outgoing): Promise<Sent> {
    const session = await this.server.session();
    const isOfEarlierTest = this.#express && redirection()?.sessions.has(this.#express) === false;
    if (this.#express && this.#express !== session && !isOfEarlierTest) {
      this.#express = undefined;
      const lost = new Lost(`the connection to ${this.server.url} was lost, so this send was not made`);
      throw amend(lost, EXPRESS_LOSS, { retryable: false, mayHaveHappened: false });
    }
    this.#express = session;
    try {
      return await this.sendOver(session, outgoing, { express: true });
    } catch (error) {
      if (!(error instanceof Lost)) {
        throw error;
      }
      this.#express = this.#express === session ? undefined : this.#express;
      throw amend(error, EXPRESS_LOSS, { retryable: false });
    }
  }

  /** Once the messages are sent, no error invites a retry. */
  async #sendAndAwait(outgoing: Outgoing, milliseconds: number): Promise<Sent> {
    const session = await this.server.session();
    const sent = await this.sendOver(session, outgoing, {});
    const [until, queue] = [now() + milliseconds, outgoing.queues.join()];
    const signals = [outgoing.signal, this.server.closing];
    for (const id of sent.ids) {
      const { pending, failure, text } = await session
        .waitUntil(until, (waitMs) => ({ awaitReached: { id, waitMs } }), "reached", signals)
        .catch((cause: unknown) => {
          throw new Undelivered(`${id} was sent, and may still reach ${queue}: ${textOf(cause)}`, id, null, { cause });
        });
      if (pending) {
        throw new Undelivered(`${id} has not reached ${queue} within ${milliseconds} ms; it still may`, id, null);
      }
      if (failure) {
        throw new Undelivered(`${id} has not reached ${queue}: ${text || failure}`, id, failure);
      }
    }
    return sent;
  }
}

export function asOnce(name: string, value: unknown): string {
  if (value === "") {
    throw new RangeError("the ID of an idempotent send must not be empty");
  }
  return asText(name, value);
}

/** Whether the server was away, as opposed to having refused the send for good or for now. */
function isInterruption(error: unknown): error is RequestError {
  return error instanceof RequestError && error.retryable && (error.mayHaveHappened || error instanceof Unreachable);
}

function askForArrival(draft: Draft): void {
  draft.options = { ...(draft.options ?? deliveryOptionsOf({})), awaitReached: true };
}
