// The test fixture. It depends on no test runner.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { asMilliseconds, asOptions, asText, optional, typeOf } from "../arguments.js";
import { Handfast } from "../client.js";
import { now } from "../concurrency.js";
import { Address } from "../connection/addresses.js";
import { redirectTo } from "../connection/redirection.js";
import { HandfastError } from "../errors.js";
import type { Worker } from "../worker/worker.js";
import { asTestDatabases, type TestDatabase } from "./databases.js";
import { Drain, type DrainOptions } from "./drain.js";
import { startProcess, type ServerProcess } from "./process.js";
import { Routes } from "./routes.js";

export interface TestServerOptions {
  /** The path of a definitions file, which can be that of production. Only its queues and subscriptions count. */
  definitions?: string | URL;
  /** The URL of each test database by the name of its resource: `postgres://...`, `mysql://...` or `sqlite:FILE`. */
  databases?: Record<string, string | undefined>;
  /** The names of those that commit in two phases, as all but one database of a transaction must. */
  twoPhase?: readonly string[];
}

const [ATTACHED_WITHIN, DRAINED_WITHIN] = [60_000, 60_000];

let isInUse = false;

/**
 * A server for tests. While it runs, all clients of the process connect to it, whatever their URL and key, and child
 * processes find it in `HANDFAST_SERVER`.
 */
export class TestServer {
  readonly url: string;
  /** A client for the test's own sends and checks. */
  readonly client: Handfast;
  readonly #routes: Routes;
  readonly #serverBefore = process.env.HANDFAST_SERVER;
  #closing: Promise<void> | undefined;

  private constructor(
    private readonly server: ServerProcess,
    private readonly definitions: Buffer | undefined,
    private readonly databases: readonly TestDatabase[],
  ) {
    this.url = process.env.HANDFAST_SERVER = server.url;
    this.client = new Handfast(server.url);
    this.#routes = new Routes(server.url);
  }

  /**
   * Starts `HANDFAST_PROGRAM` or `handfast`, or else empties and uses the server that `HANDFAST_TEST_SERVER` names.
   * Call it after a setup that drops or empties all tables, because it adds Handfast's own.
   */
  static async start(options: TestServerOptions = {}): Promise<TestServer> {
    asOptions("start", options, ["definitions", "databases", "twoPhase"]);
    const definitions = optional("definitions", options.definitions, readFile);
    const databases = asTestDatabases(options.databases ?? {}, options.twoPhase ?? []);
    if (isInUse) {
      throw new HandfastError("a test server is running in this process already; close or reset that one");
    }
    isInUse = true;
    let server: TestServer | undefined;
    try {
      server = new TestServer(sharedServer() ?? (await startProcess(databases)), definitions, databases);
      await server.reset();
      return server;
    } catch (error) {
      await server?.close();
      isInUse = false;
      throw error;
    }
  }

  /** Deletes all queues and messages, and applies the options again. Your tables stay as they are. */
  async reset(): Promise<void> {
    this.#checkOpen();
    redirectTo("");
    await this.#routes.reset();
    if (this.definitions) {
      await this.#routes.createQueues(this.definitions);
    }
    for (const database of this.databases) {
      await this.#routes.apply(database.definition);
    }
    await this.#awaitResources();
    redirectTo(this.url);
  }

  /**
   * Runs the worker's handlers until their queues are empty, without retry delays and rate limits. It throws the error
   * of a handler, except `Reject` and `RetryAfter`, and fails after 100 deliveries of one message. Scheduled messages
   * stay, and so do those that a handler's selector does not match. A running worker pauses meanwhile.
   */
  async drain(worker: Worker, options: DrainOptions = {}): Promise<void> {
    const timeout = asMilliseconds("timeout", asOptions("drain", options, ["timeout"]).timeout ?? DRAINED_WITHIN);
    // The worker may come from another copy of this package.
    if (!("withConsumers" in (Object(worker) as object))) {
      throw new TypeError(`drain needs a Worker, not ${typeOf(worker)}`);
    }
    this.#checkOpen();
    await worker.withConsumers((consumers) => new Drain(this.#routes, this.client, consumers).run(timeout));
  }

  /** Disconnects the clients, and ends a private server. The application's client can serve the next test. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    redirectTo("");
    if (this.#serverBefore === undefined) {
      delete process.env.HANDFAST_SERVER;
    } else {
      process.env.HANDFAST_SERVER = this.#serverBefore;
    }
    isInUse = false;
    await this.server.stop();
  }

  #checkOpen(): void {
    if (this.#closing) {
      throw new HandfastError("this test server is closed");
    }
  }

  async #awaitResources(): Promise<void> {
    const until = now() + ATTACHED_WITHIN;
    for (;;) {
      const waiting = (await this.#routes.resources()).find((resource) => !resource.attached);
      if (!waiting) {
        return;
      }
      if (now() > until) {
        throw new HandfastError(`the test server cannot use ${waiting.name}: ${JSON.stringify(waiting)}`);
      }
      await sleep(10);
    }
  }
}

function readFile(name: string, path: unknown): Buffer {
  return readFileSync(path instanceof URL ? path : asText(name, path));
}

function sharedServer(): ServerProcess | undefined {
  const given = process.env.HANDFAST_TEST_SERVER;
  if (!given) {
    return undefined;
  }
  const address = Address.parse(given);
  if (!address || address.isSecure) {
    throw new TypeError("HANDFAST_TEST_SERVER must be the URL of one server without TLS, as in http://127.0.0.1:1802");
  }
  return { url: address.url, stop: () => Promise.resolve() };
}
