// The client: its calls outside of a transaction, and the ways to begin one.
import { Administration } from "./administration.js";
import { asCount, asFlag, asFunction, asMilliseconds, asOptions, asSignal, asText, optional } from "./arguments.js";
import { redirection } from "./connection/redirection.js";
import { checkKey } from "./connection/secrets.js";
import { Server } from "./connection/server.js";
import { PublicKey } from "./crypto/keys.js";
import { BadEncryption, BadSignature, Unknown, type Outcome } from "./errors.js";
import { ExclusiveReader } from "./exclusive.js";
import type { SigningKeys } from "./generated/wire.js";
import type { Sendable } from "./messages.js";
import { asQueue, shellWord } from "./names.js";
import { onlyId, SEND_OPTIONS, type SendOptions, type Sent } from "./outgoing.js";
import { Producer, type ProducerOptions } from "./producer.js";
import { asReceived, type Received, type Signer, type VerifyOptions } from "./received.js";
import { Requester, type RequestOptions } from "./requests.js";
import { asOnce, Sender, type ClientSendOptions } from "./sender.js";
import { asSettings, type QueueSettings } from "./settings.js";
import { TemporaryQueue } from "./temporary.js";
import { askOutcome } from "./transactions/ending.js";
import { begin, Dependent, transact, transactWithin } from "./transactions/transaction.js";
import type { Transaction, TransactionOptions } from "./transactions/transaction.js";
import type { Execute } from "./transactions/execute.js";
import type { ReceiveOptions } from "./transactions/queue-calls.js";
import { TIMEOUT, Work } from "./transactions/work.js";

const DEFAULT_SERVER = "http://127.0.0.1:1801";
/** A ping needs time for its answer, and missed heartbeats end any longer silence. */
const [SERVER_TIMEOUT_MIN, SERVER_TIMEOUT_MAX] = [1_000, 30_000];

export interface ConnectOptions {
  /** The API key. By default it comes from `HANDFAST_KEY`, or from the file that `HANDFAST_KEY_FILE` names. */
  key?: string;
  /**
   * The milliseconds, from 1,000 to the default of 30,000, after which calls to a silent server fail. The client then
   * disconnects, which rolls back its open transactions. Waits at a healthy server can take longer.
   */
  serverTimeout?: number;
}

/** Connects to the server or cluster at `url`, by default `HANDFAST_SERVER`. */
export async function connect(url?: string | URL, options?: ConnectOptions): Promise<Handfast> {
  const client = new Handfast(url, options);
  // An application may connect when a test imports it, which is before the test's server starts.
  if (redirection()?.url !== "") {
    await Handfast.serverOf(client).session();
  }
  return client;
}

/**
 * A client. Its calls and transactions share one connection, which it opens again after a loss, with up to 1,200
 * receives at a time. An idle client does not keep the process alive.
 *
 * A signal ends only a wait, and loses no message. If the server then stays silent for five seconds, the client
 * disconnects, and a receive throws `Lost`. A send or commit that is under way completes, or fails after 30 seconds of
 * silence. A commit then asks for its outcome for another 15 seconds.
 */
export class Handfast extends Administration {
  readonly #server: Server;
  readonly #sender: Sender;
  readonly #requester: Requester;
  /** The server's latest answer about each signing key, by its ID. */
  readonly #signingKeys = new Map<string, SigningKeys>();

  /** Unlike `connect`, this succeeds while the server is away. The first call connects. */
  constructor(url?: string | URL, options: ConnectOptions = {}) {
    const key = optional("key", asOptions("connect", options, ["key", "serverTimeout"]).key, asText);
    const serverTimeout = optional("serverTimeout", options.serverTimeout, (name, value) =>
      asCount(name, value, SERVER_TIMEOUT_MIN, SERVER_TIMEOUT_MAX),
    );
    const given = url ?? ((process.env.HANDFAST_SERVER ?? "") || DEFAULT_SERVER);
    const location = given instanceof URL ? given.href : asText("url", given);
    if (location.includes("@")) {
      throw new TypeError("the URL of a server has no user or password; set HANDFAST_KEY, or pass the option key");
    }
    const server = new Server(location, key && checkKey("the option key", key.trim()), serverTimeout);
    super(server);
    this.#server = server;
    this.#sender = new Sender(server);
    this.#requester = new Requester(server, this.#sender);
  }

  /** @internal */
  static serverOf(client: Handfast): Server {
    return client.#server;
  }

  /**
   * Runs a function in a transaction, and returns its result. Returning commits. Throwing rolls back, and the error
   * decides what that counts against the received messages. Any outcome but a commit is a `NotCommitted` error.
   *
   * The function's error is thrown again, also a `Reject` or `RetryAfter`. It cannot undo the commit of a framework
   * after `within`, and `tx.outcome` then says so.
   */
  transaction<T>(run: (tx: Transaction) => T | Promise<T>, options: TransactionOptions = {}): Promise<T> {
    return transact(this.#server, run, options);
  }

  /**
   * Runs `body` in a new transaction, which takes effect if the open transaction of the registered database `name`
   * commits. `execute` runs a statement in that one. Returns the result of `body`, and does not wait for the outcome.
   *
   * In a handler or transaction that has received a message, `execute` must use the connection that has joined that.
   */
  within<T>(
    name: string,
    execute: Execute,
    body: (tx: Transaction) => T | PromiseLike<T>,
    options: TransactionOptions = {},
  ): Promise<T> {
    return transactWithin(this.#server, name, execute, body, options);
  }

  /** Creates a transaction that the caller commits or rolls back. It begins with its first call. */
  begin(options: TransactionOptions = {}): Transaction {
    return begin(this.#server, options);
  }

  /** Joins another process's transaction with a token from its `export`, and runs a function as a part of it. */
  joinTransaction<T>(token: string, run: (tx: Dependent) => T | Promise<T>): Promise<T>;
  /** Joins another process's transaction. The caller ends its part with `finish`. */
  joinTransaction(token: string): Promise<Dependent>;
  joinTransaction<T>(token: string, run?: (tx: Dependent) => T | Promise<T>): Promise<T | Dependent> {
    return this.#server.call(async () => {
      optional("run", run, asFunction);
      const work = await Work.joinTransaction(this.#server, asText("token", token).trim());
      const dependent = new Dependent(work);
      return run ? work.run(() => run(dependent)) : dependent;
    });
  }

  /** Sends a message in a transaction of its own, and returns its ID once it is durable. */
  async send(queue: string, message: Sendable, options?: ClientSendOptions): Promise<string> {
    return onlyId(await this.sendMany(queue, [message], options));
  }

  /** Sends up to 1,000 messages atomically, and returns their IDs. */
  async sendMany(queue: string, messages: Iterable<Sendable>, options: ClientSendOptions = {}): Promise<string[]> {
    return (await this.#server.call(() => this.#sender.send(queue, messages, options))).ids;
  }

  /** Like `send` with the option `once`, but also tells whether the message had been sent before. */
  sendOnce(queue: string, message: Sendable, id: string, options: SendOptions = {}): Promise<Sent> {
    return this.#server.call(async () => {
      const all = { ...asOptions("sendOnce", options, SEND_OPTIONS), once: asOnce("id", id) };
      return this.#sender.send(queue, [message], all);
    });
  }

  /** Receives and consumes a message, or returns null if none comes. Use `transaction` if processing can fail. */
  async receive(queue: string, options: ReceiveOptions = {}): Promise<Received | null> {
    let message: Received | undefined;
    try {
      await this.#alone(async (work) => ([message] = await work.queues.receive(undefined, queue, 1, options)));
      return message ?? null;
    } catch (error) {
      throw error instanceof Unknown ? Object.assign(error, { received: message }) : error;
    }
  }

  /** Cancels a scheduled message. It is refused if the message is due already. */
  cancel(queue: string, id: string): Promise<void> {
    return this.#alone((work) => work.queues.cancel(undefined, queue, id));
  }

  /** Sends a message, and returns the reply that a consumer sends with `reply`. Throws `NoReply` or `Undelivered`. */
  request(queue: string, message: Sendable, options: RequestOptions = {}): Promise<Received> {
    return this.#server.call(() => this.#requester.request(queue, message, options));
  }

  /** Creates a queue that ends when it is closed, or with the client's connection. */
  temporaryQueue(settings: QueueSettings = {}): Promise<TemporaryQueue> {
    return this.#server.call(async () => {
      const createTemporaryQueue = { settings: asSettings(settings) };
      const session = await this.#server.session();
      return new TemporaryQueue(session, (await session.ask({ createTemporaryQueue }, "temporaryQueue")).name);
    });
  }

  /** Opens an idempotent producer, which resumes where the last one of this name has stopped. */
  producer(name: string, options: ProducerOptions = {}): Promise<Producer> {
    return this.#server.call(async () => {
      const { takeOver, timeout = TIMEOUT } = asOptions("producer", options, ["takeOver", "timeout"]);
      const [isNew, patience] = [asFlag("takeOver", takeOver), asMilliseconds("timeout", timeout)];
      const known = await this.#server.ask({ showProducer: { producer: asText("name", name) } }, "producer");
      const start = isNew ? { ...known, epoch: known.epoch + 1n, next: 0n, mark: 0n } : known;
      return new Producer(this.#server, this.#sender, name, start, patience);
    });
  }

  /** Becomes the only reader of a queue. It is refused if another exclusive reader stays for `wait` milliseconds. */
  openExclusive(queue: string, options: { wait?: number; signal?: AbortSignal } = {}): Promise<ExclusiveReader> {
    return this.#server.call(async () => {
      const { wait = 0, signal } = asOptions("openExclusive", options, ["wait", "signal"]);
      const signals = [asSignal(signal), this.#server.closing];
      return ExclusiveReader.open(this.#server, asQueue("queue", queue), asMilliseconds("wait", wait), signals);
    });
  }

  /** Like `Received.verify`, with the signing keys that are registered for the server's users. */
  verify(message: Received, options: VerifyOptions = {}): Promise<Signer> {
    return this.#server.call(async () => {
      const { keyId: id } = asReceived("message", message).signature();
      const arrivedAt = message.arrivedAt.getTime();
      let known = this.#signingKeys.get(id);
      // A repair of the server's time can date later messages before an answer that lies in the future.
      const soon = Date.now() + 5000;
      // An answer without an end says nothing about the time after it.
      if (!known || known.asOfMs > soon || (known.keys[0]?.endedAtMs === undefined && arrivedAt >= known.asOfMs)) {
        known = await this.#server.ask({ listSigningKeys: { id } }, "signingKeys");
      }
      const [key] = known.keys;
      if (!key) {
        throw new BadSignature(`key ${id} is not registered`);
      }
      this.#signingKeys.set(id, known);
      if ((key.endedAtMs ?? Infinity) <= arrivedAt) {
        throw new BadSignature(`key ${id} was dropped before the message arrived`);
      }
      return message.verifyWith(key.user, PublicKey.fromDer(key.publicKey), options);
    });
  }

  /** Returns the queue's key for `encryptTo`. Throws `BadEncryption` if it has none. */
  recipient(name: string): Promise<PublicKey> {
    return this.#server.call(async () => {
      const queue = asQueue("queue", name);
      const { publicKey } = await this.#server.ask({ showRecipient: { queue } }, "recipient");
      if (publicKey.length === 0) {
        const remedy = `set one: handfast queue set ${shellWord(queue)} --recipient FILE`;
        throw new BadEncryption(`${queue} has no recipient; ${remedy}`);
      }
      return PublicKey.fromDer(publicKey);
    });
  }

  /** Returns the outcome of a transaction, and waits up to five seconds if it is undecided. */
  outcome(id: string): Promise<Outcome> {
    return this.#server.call(async () => askOutcome(this.#server, asText("id", id)));
  }

  /**
   * Ends all waits, lets running calls and the functions of `transaction` finish, and closes the connections.
   * Transactions from `begin` that are still open roll back. Do not await this inside of a transaction or a handler.
   */
  close(): Promise<void> {
    return this.#server.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Makes a call in a transaction of its own. Its failure counts against no message. */
  #alone(call: (work: Work) => Promise<unknown>): Promise<void> {
    return this.#server.call(async () => {
      const work = new Work(this.#server, TIMEOUT);
      try {
        await call(work);
      } catch (error) {
        await work.rollBack();
        throw error;
      }
      await work.commit();
    });
  }
}
