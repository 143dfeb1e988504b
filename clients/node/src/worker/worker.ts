// The public interface of a worker.
import { asFlag, asFunction, asOptions, asSignal, typeOf } from "../arguments.js";
import { Handfast } from "../client.js";
import type { Server } from "../connection/server.js";
import { HandfastError } from "../errors.js";
import type { Received } from "../received.js";
import type { Transaction } from "../transactions/transaction.js";
import type { ConnectionSource } from "./connections.js";
import { Consumer } from "./consumer.js";
import { CONCURRENCY_MAX, Handler, type Databases, type HandlerOptions } from "./handler.js";
import { Supervisor, type Logger } from "./supervisor.js";

export interface WorkerOptions {
  /** Gets the failures of handlers, and the start and end of outages. The default is `console`. */
  logger?: Logger;
}

export interface RunOptions {
  /** Also returns once no message is available, and throws the error of an outage instead of waiting for its end. */
  untilEmpty?: boolean;
  /** Stops the worker. With this option, the worker leaves SIGTERM and SIGINT to your program. */
  signal?: AbortSignal;
}

/**
 * Runs a function for each message of a queue, in a transaction.
 *
 * @example
 * const worker = new Worker(hf);
 * worker.handler("orders", { join: { shop: pool } }, async (tx, order, { shop }) => {
 *   await shop.query("insert into booking (body) values ($1)", [order.text]);
 *   await tx.send("shipments", order.text);
 * });
 * await worker.run();
 */
export class Worker {
  readonly #server: Server;
  readonly #logger: Logger;
  readonly #handlers: Handler[] = [];
  #isRunning = false;
  #supervisor: Supervisor | undefined;

  constructor(client: Handfast, options: WorkerOptions = {}) {
    if (!(client instanceof Handfast)) {
      throw new TypeError(`a worker needs a client, as in new Worker(new Handfast()), not ${typeOf(client)}`);
    }
    this.#server = Handfast.serverOf(client);
    this.#logger = asOptions("Worker", options, ["logger"]).logger ?? console;
    for (const level of ["info", "warn", "error"]) {
      asFunction(`logger.${level}`, Reflect.get(Object(this.#logger) as object, level));
    }
  }

  /** Registers the function for a queue. Returning commits `tx`, and throwing rolls it back. */
  handler(queue: string, handle: (tx: Transaction, message: Received) => unknown): this;
  /** The same with options. `databases` has the connections of `join` or the ORM's transaction of `within`, by name. */
  handler<
    Batch extends number | undefined = undefined,
    Sources extends Record<keyof Sources, ConnectionSource> = object,
    Name extends string = never,
    Db = unknown,
  >(
    queue: string,
    options: HandlerOptions<Batch, Sources, Name, Db>,
    handle: (
      tx: Transaction,
      received: Batch extends number ? Received[] : Received,
      databases: Databases<Sources> & Record<Name, Db>,
    ) => unknown,
  ): this;
  handler(queue: string, second: unknown, third?: unknown): this {
    const [options, handle] = third === undefined ? [{}, second] : [second, third];
    const handler = new Handler(queue, options as HandlerOptions, handle);
    if (this.#isRunning) {
      throw new HandfastError("the worker is running already; register its handlers before run()");
    }
    if (this.#handlers.some((other) => other.queue === handler.queue && other.selector === handler.selector)) {
      throw new TypeError(`queue ${handler.queue} has a handler already`);
    }
    if (this.#handlers.reduce((sum, other) => sum + other.concurrency, handler.concurrency) > CONCURRENCY_MAX) {
      throw new RangeError(`the concurrency of all handlers together must be at most ${CONCURRENCY_MAX}`);
    }
    this.#handlers.push(handler);
    return this;
  }

  /**
   * Runs the handlers until `stop`, SIGTERM, SIGINT or the client's `close`, and lets them finish. A second signal ends
   * the process. It waits out an outage, but throws for a bad selector, and if handlers that hang block an ORM.
   */
  async run(options: RunOptions = {}): Promise<void> {
    asOptions("run", options, ["untilEmpty", "signal"]);
    const [untilEmpty, signal] = [asFlag("untilEmpty", options.untilEmpty), asSignal(options.signal)];
    const restore = (): unknown => process.off("SIGTERM", stop).off("SIGINT", stop);
    const stop = (): void => {
      restore();
      this.stop();
    };
    await this.#exclusively(() => {
      if (!signal) {
        process.on("SIGTERM", stop).on("SIGINT", stop);
      }
      this.#supervisor = new Supervisor(this.#server, this.#handlers, this.#logger, untilEmpty);
      return this.#supervisor.run([signal, this.#server.closing]).finally(restore);
    });
  }

  /** Makes `run` return after the current transactions. A handler may call it. */
  stop(): void {
    this.#supervisor?.stop();
  }

  /** @internal Lends a consumer of each handler to a test. */
  withConsumers(use: (consumers: readonly Consumer[]) => Promise<void>): Promise<void> {
    return this.#exclusively(() => {
      const consumers = this.#handlers.map((handler) => new Consumer(this.#server, handler));
      return use(consumers).finally(() => Promise.all(consumers.map((consumer) => consumer.close())));
    });
  }

  async #exclusively(run: () => Promise<void>): Promise<void> {
    this.#server.closing.throwIfAborted();
    if (this.#handlers.length === 0) {
      throw new HandfastError("the worker has no handler; register one with worker.handler(queue, handle)");
    }
    if (this.#isRunning) {
      throw new HandfastError("the worker is running already");
    }
    this.#isRunning = true;
    try {
      await run();
    } finally {
      this.#isRunning = false;
    }
  }
}
