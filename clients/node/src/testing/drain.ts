// Runs a worker's handlers in a test, one transaction at a time, until their queues are empty.
import { setTimeout as sleep } from "node:timers/promises";
import type { Handfast } from "../client.js";
import { now } from "../concurrency.js";
import { HandfastError } from "../errors.js";
import type { Consumer } from "../worker/consumer.js";
import type { Routes } from "./routes.js";

export interface DrainOptions {
  /** The milliseconds after which it fails if handlers keep sending messages. The default is 60,000. */
  timeout?: number;
}

const DELIVERIES_MAX = 100;
/** A message that is left, and that so many rounds in a row have not got, is taken to be locked by the test. */
const IDLE_ROUNDS_MAX = 20;
const IDLE_PAUSE = 50;

export class Drain {
  /** By queue and ID. The server's own count starts again when a handler moves the message. */
  readonly #deliveries = new Map<string, number>();

  constructor(
    private readonly routes: Routes,
    private readonly client: Handfast,
    private readonly consumers: readonly Consumer[],
  ) {}

  async run(timeout: number): Promise<void> {
    const until = now() + timeout;
    for (let idleRounds = 0; ; idleRounds++) {
      const queue = await this.#queueWithWork();
      if (queue === undefined) {
        return;
      }
      if (idleRounds >= IDLE_ROUNDS_MAX) {
        throw new HandfastError(`${queue} has a message that drain cannot receive; end the transaction that holds it`);
      }
      await sleep(idleRounds > 1 ? IDLE_PAUSE : 0);
      // Delays end only when nothing else is left, because a postponed message may be waiting for another one.
      while (await this.#deliverToEach()) {
        idleRounds = 0;
        if (now() > until) {
          throw new HandfastError(`the queues are not empty after ${timeout} ms; does a handler send without end?`);
        }
      }
    }
  }

  /** Ends the retry delays of all queues, and returns one that has a message for its handler. */
  async #queueWithWork(): Promise<string | undefined> {
    let found: string | undefined;
    for (const { queue, selector } of this.consumers.map((consumer) => consumer.handler)) {
      const matching = { selector, held: true, limit: 1, bodyBytes: 0 };
      if ((await this.routes.settle([queue])) > 0 && (!selector || (await this.client.peek(queue, matching))[0])) {
        found = queue;
      }
    }
    return found;
  }

  /** Returns whether any handler has got a message. */
  async #deliverToEach(): Promise<boolean> {
    let hasDelivered = false;
    for (const consumer of this.consumers) {
      const { messages, end, error } = await consumer.attempt(0);
      await consumer.settle();
      if (end === "failed") {
        throw error;
      }
      for (const { id, queue } of messages) {
        const subject = `message ${id} from ${queue}`;
        const deliveries = (this.#deliveries.get(subject) ?? 0) + 1;
        if (deliveries >= DELIVERIES_MAX) {
          throw new HandfastError(`${subject} was delivered ${deliveries} times`, { cause: error });
        }
        this.#deliveries.set(subject, deliveries);
        hasDelivered = true;
      }
    }
    return hasDelivered;
  }
}
