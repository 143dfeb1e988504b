// The public interface of a worker.
import { asCount, asFlag, asFunction, asOptions, asSignal, optional, typeOf } from "../arguments.js";
import { Handfast } from "../client.js";
import { ignore } from "../concurrency.js";
import { HandfastError } from "../errors.js";
import type { Received } from "../received.js";
import type { HandlerTransaction } from "./call.js";
import type { ConnectionSource } from "./connections.js";
import { Consumer, Stop, type Shared } from "./consumer.js";
import { CONCURRENCY_MAX, Handler, TIMEOUT_MAX, type Databases, type HandlerOptions } from "./handler.js";
import type { Hook } from "./hook.js";
import { Running } from "./running.js";
import { Supervisor, type Logger } from "./supervisor.js";

export interface WorkerOptions {
  /**
   * Gets the failures of handlers, and the start and end of outages. The default is `console`. It may have `log` in
   * place of `info`, as in NestJS.
   */
  logger?: Logger | (Omit<Logger, "info"> & { log(text: string): unknown });
  /**
   * The milliseconds from a stop until `tx.signal` is aborted. The messages of those handlers then return, and no
   * failure counts. By default, handlers have their whole `timeout`.
   */
  grace?: number;
}

export interface RunOptions {
  /**
   * Also returns once no message is available, and throws the error of an outage instead of waiting for its end. It
   * goes on while messages wait behind a failed one, and throws if one has waited for two minutes.
   */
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
  readonly #shared: Shared;
  readonly #grace: number | undefined;
  readonly #handlers: Handler[] = [];
  #isRunning = false;
  #supervisor: Supervisor | undefined;
  /** A test's `drain`, which has taken over from `run`. */
  #drain: Promise<void> | undefined;

  constructor(client: Handfast, options: WorkerOptions = {}) {
    if (!(client instanceof Handfast)) {
      throw new TypeError(`a worker needs a client, as in new Worker(new Handfast()), not ${typeOf(client)}`);
    }
    const logger = asLogger(asOptions("Worker", options, ["logger", "grace"]).logger ?? console);
    this.#grace = optional("grace", options.grace, (name, value) => asCount(name, value, 0, TIMEOUT_MAX));
    this.#shared = { server: Handfast.serverOf(client), logger, hook: undefined, running: new Running() };
  }

  /** Registers the function for a queue. Returning commits `tx`, and throwing rolls it back. */
  handler(queue: string, handle: (tx: HandlerTransaction, message: Received) => unknown): this;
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
      tx: HandlerTransaction,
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

  /** Registers the worker's one hook, which encloses each call of a handler and its commit. */
  around(hook: Hook): this {
    if (this.#shared.hook) {
      throw new TypeError("the worker has a hook already; call one from the other");
    }
    this.#shared.hook = asFunction("the argument of around", hook);
    return this;
  }

  /**
   * Runs the handlers until `stop`, SIGTERM, SIGINT or the client's `close`, and lets them finish. A second signal ends
   * the process. It waits out an outage, but throws for a bad selector, and if a handler that hangs blocks its queue
   * or an ORM.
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
      return this.#supervise(untilEmpty, signal).finally(restore);
    });
  }

  /** Makes `run` return after the current transactions. A handler may call it. */
  stop(): void {
    this.#supervisor?.stop();
  }

  /** @internal Lends a consumer of each handler to a test. A running worker receives nothing meanwhile. */
  withConsumers(use: (consumers: readonly Consumer[]) => Promise<void>): Promise<void> {
    const lend = (): Promise<void> => {
      const consumers = this.#handlers.map((handler) => new Consumer(this.#shared, new Stop(), handler));
      return use(consumers).finally(() => Promise.all(consumers.map((consumer) => consumer.close())));
    };
    if (!this.#supervisor || this.#drain) {
      return this.#exclusively(lend);
    }
    return (this.#drain = this.#supervisor.suspend().then(lend).finally(() => (this.#drain = undefined)));
  }

  /** Starts anew after each `drain`. */
  async #supervise(untilEmpty: boolean, signal: AbortSignal | undefined): Promise<void> {
    try {
      do {
        this.#supervisor = new Supervisor(this.#shared, this.#handlers, this.#grace, untilEmpty);
        await this.#supervisor.run([signal, this.#shared.server.closing]);
        while (this.#drain) {
          await this.#drain.catch(ignore);
        }
      } while (!this.#supervisor.isStopped);
    } finally {
      this.#supervisor = undefined;
    }
  }

  async #exclusively(run: () => Promise<void>): Promise<void> {
    this.#shared.server.closing.throwIfAborted();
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

function asLogger(given: object): Logger {
  const logger = Object(given) as Record<keyof Logger | "log", (text: string) => unknown>;
  const method = (level: keyof typeof logger): ((text: string) => unknown) => {
    asFunction(`logger.${level}`, logger[level]);
    return (text) => logger[level](text);
  };
  const info = Reflect.has(logger, "log") && !Reflect.has(logger, "info") ? "log" : "info";
  return { info: method(info), warn: method("warn"), error: method("error") };
}
