// The public interface of a transaction. `Work` and its parts do what these methods say.
import { asFunction, asMilliseconds, asOptions, asText } from "../arguments.js";
import type { Server } from "../connection/server.js";
import type { Session } from "../connection/session.js";
import type { Joined, JoinOptions } from "../databases/join.js";
import { HandfastError, type Outcome } from "../errors.js";
import { BlameKind } from "../generated/wire.js";
import type { Sendable } from "../messages.js";
import { asQueue } from "../names.js";
import { onlyId, type ProtectOptions, type ScheduleOptions, type TransactionSendOptions } from "../outgoing.js";
import type { Received } from "../received.js";
import { Span } from "../tracing.js";
import { blame } from "./blame.js";
import { watchingForEach } from "./unawaited.js";
import type { Execute } from "./execute.js";
import { shortened } from "./location.js";
import type { ReceiveOptions } from "./queue-calls.js";
import { runWithin } from "./run-within.js";
import { refuseIfApart, refuseIfUnjoined } from "./unjoined.js";
import { TIMEOUT, Work } from "./work.js";

export interface TransactionOptions {
  /** The milliseconds until the server rolls back, by default 60,000. The wait of a first receive does not count. */
  timeout?: number;
}

export interface RollbackOptions {
  /**
   * "message" counts an attempt against the received messages, and "reject" dead-letters them at once. For a batch,
   * both count in `abandoned` of each message instead, and the messages are then redelivered one at a time. A batch
   * is dead-lettered as a whole if its rows may be stored. To dead-letter one of its messages, use `rejectMessage`.
   */
  blame: "message" | "reject";
  /** The text of the dead letter. */
  reason: string;
}

/** The queue operations of a transaction. Concurrent calls take turns, and all must have ended before the commit. */
export class Queues {
  readonly #work: Work;
  readonly #remote: string | undefined;

  /** @internal */
  constructor(work: Work, remote?: string) {
    [this.#work, this.#remote] = [work, remote];
  }

  /** Receives and locks the next message until the transaction ends. Returns null if none comes in time. */
  receive(queue: string, options: ReceiveOptions = {}): Promise<Received | null> {
    return this.#work.call(async () => (await this.#work.queues.receive(this.#remote, queue, 1, options))[0] ?? null);
  }

  /** Waits for one message, and receives up to `max` (1 to 1,000) in order. Returns none if none comes in time. */
  receiveMany(queue: string, max: number, options: ReceiveOptions = {}): Promise<Received[]> {
    const work = this.#work;
    const watched = (batch: Received[]): Received[] => watchingForEach(batch, (task) => { work.watch(task); });
    return work.call(() => work.queues.receive(this.#remote, queue, max, options).then(watched));
  }

  /** Receives the message at a place from `peek`. It is refused if the message is locked or gone. */
  receiveAt(queue: string, place: bigint): Promise<Received> {
    return this.#work.call(() => this.#work.queues.receiveAt(this.#remote, queue, place));
  }

  /**
   * Sends a message with the commit, and returns its ID. It writes a row in each database that has joined, so a
   * rollback to a savepoint undoes it. After a failed send or move, only a rollback is left.
   */
  send(queue: string, message: Sendable, options: TransactionSendOptions = {}): Promise<string> {
    return this.#work.send(() => this.#work.queues.send(this.#remote, queue, [message], options).then(onlyId));
  }

  /** Sends several messages in order with one request, and returns their IDs. */
  sendMany(queue: string, messages: Iterable<Sendable>, options: TransactionSendOptions = {}): Promise<string[]> {
    return this.#work.send(() => this.#work.queues.send(this.#remote, queue, messages, options));
  }

  /** Sends to the response queue of a received request. Returns the reply's ID, or null if there is no such queue. */
  reply(request: Received, message: Sendable, options: ProtectOptions = {}): Promise<string | null> {
    return this.#work.send(() => this.#work.queues.reply(this.#remote, request, message, options));
  }

  /** Cancels a scheduled message with the commit. It is refused if the message is due already. */
  cancel(queue: string, id: string): Promise<void> {
    return this.#work.call(() => this.#work.queues.cancel(this.#remote, queue, id));
  }

  /** Moves a received message to `queue` with the commit. It keeps its ID, body and properties. */
  moveTo(message: Received, queue: string): Promise<void> {
    const work = this.#work;
    return work.send(async () => work.queues.move(this.#remote, message, { queue: asQueue("queue", queue) }));
  }

  /** Dead-letters one received message with the commit. The rest of the transaction continues. */
  rejectMessage(message: Received, reason: string): Promise<void> {
    const [work, remote] = [this.#work, this.#remote];
    return work.send(async () => work.queues.move(remote, message, { rejected: shortened(asText("reason", reason)) }));
  }
}

/** Receives, sends and database work that take effect together or not at all. */
export class Transaction extends Queues {
  readonly #work: Work;

  /** @internal */
  constructor(work: Work) {
    super(work);
    this.#work = work;
  }

  /** The ID that the server's tools show. Null until the first call begins the transaction. */
  get id(): string | null {
    return this.#work.id;
  }

  /** Null until the transaction has ended. */
  get outcome(): Outcome | null {
    return this.#work.outcome;
  }

  /**
   * Adds the registered database `name`, and returns the connection to work on until the transaction ends. `source` is
   * a `Pool` or `Client` of pg, a pool or connection of mysql2/promise, or a `Database` of better-sqlite3.
   *
   * A pool lends one connection. If other code has left a transaction open on it, the client closes it, emits a process
   * warning and takes another, up to ten times. A connection that you release to its pool returns there at the end.
   * `multipleStatements` saves round trips with mysql2.
   *
   * At the timeout, the client closes the connection, and the database ends a running statement. A SQLite `Database` is
   * rolled back instead, and only reads until the transaction's function has ended.
   *
   * PostgreSQL, MariaDB and SQLite refuse your own `COMMIT`. PostgreSQL also rolls back, and further statements throw
   * `EndedByProgram`. If your function returns after the end of the database's transaction, or has stored rows or
   * closed the connection, the messages become dead letters.
   */
  join<Source extends object>(name: string, source: Source, options: JoinOptions = {}): Promise<Joined<Source>> {
    return this.#work.call(() => this.#work.joins.join(name, source, options)) as Promise<Joined<Source>>;
  }

  /**
   * Ties this transaction to an open transaction of the registered database `name`, which a framework commits or rolls
   * back afterwards. `execute` runs a statement in it. `body` does the work, and its result is returned. If this
   * throws, the framework must roll back. This transaction ends after the framework's, and then tells the outcome.
   *
   * It runs once, so retry the whole transaction and not the framework's callback. If you end this transaction while
   * `body` runs, its messages stay locked until `body` or the database's transaction has ended. They then become dead
   * letters, because `body` may have written outside of the transaction. They return instead in these cases:
   *
   * - `body` throws its driver's error or its own in time. A failed call on this transaction does not count.
   * - An outage has ended the connection.
   * - `body` ends in the database's open transaction before the client has closed. On SQLite, and on an ODBC resource
   *   that sees no open marker row, only Prisma shows that it is open.
   */
  async within<T>(name: string, execute: Execute, body: (tx: Transaction) => T | PromiseLike<T>): Promise<T> {
    refuseIfApart(this.#work);
    return runWithin(this.#work, name, execute, body, this, false);
  }

  /** Adds the service that is registered as the participant `name`. Returns the branch name to pass to it. */
  enlist(name: string): Promise<string> {
    return this.#work.call(() => this.#work.joins.enlistParticipant(name));
  }

  /** Returns the queues of the queue manager that is registered as the service `name`. It joins on first use. */
  queues(name: string): Queues {
    return new Queues(this.#work, asText("name", name));
  }

  /**
   * Like `send`, but saves its round trip: the message travels with the commit, behind those of `send`. If the server
   * refuses it, the commit throws `RolledBack`.
   */
  sendWithCommit(queue: string, message: Sendable, options: ScheduleOptions = {}): Promise<void> {
    return this.#work.send(() => this.#work.queues.sendWithCommit(queue, message, options));
  }

  /** Returns a token with which one other process can join. The commit rolls back unless that has finished. */
  export(): Promise<string> {
    return this.#work.call(() => this.#work.joins.export());
  }

  /** Commits. Any other outcome is a `NotCommitted` error. */
  commit(): Promise<void> {
    return this.#work.commit();
  }

  /** Rolls back, and by default counts nothing against the messages. After a failed commit it has no effect. */
  async rollback(options?: RollbackOptions): Promise<void> {
    if (options === undefined) {
      return this.#work.rollBack();
    }
    const kinds = new Map([["message", BlameKind.MESSAGE], ["reject", BlameKind.REJECT]]);
    const kind = kinds.get(asOptions("rollback", options, ["blame", "reason"]).blame);
    if (kind === undefined) {
      throw new TypeError('blame must be "message" or "reject"');
    }
    return this.#work.rollBack(blame(kind, asText("reason", options.reason)));
  }

  /** Rolls back as if the function of `transaction` had thrown `error`, unless the transaction has ended. */
  abandon(error: unknown): Promise<void> {
    return this.#work.abandon(error);
  }

  /** Rolls back unless the transaction has ended. If its last call has failed, that error decides the blame. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#work.abandon(this.#work.lastError ?? new HandfastError("the transaction was left without a commit"));
  }
}

/** A part of another process's transaction. Its databases must be registered with `--two-phase`. */
export class Dependent extends Transaction {
  /** Prepares this part. From then on only the owner decides. */
  finish(): Promise<void> {
    return super.commit();
  }

  /** Always fails, because only the owner commits. */
  override commit(): Promise<never> {
    return Promise.reject(new HandfastError("only the owner commits; call finish()"));
  }
}

function workOf(server: Server, options: TransactionOptions, lend?: () => Session): Work {
  const { timeout = TIMEOUT } = asOptions("a transaction", options, ["timeout"]);
  if (timeout === 0) {
    throw new RangeError("timeout must be more than 0 milliseconds");
  }
  return new Work(server, asMilliseconds("timeout", timeout), lend);
}

/** `lend` gives the session to use in place of the shared one. */
export function begin(server: Server, options: TransactionOptions, lend?: () => Session): Transaction {
  server.closing.throwIfAborted();
  return new Transaction(workOf(server, options, lend));
}

/** Runs `within` in a transaction of its own, whose outcome nobody waits for. */
export function transactWithin<T>(
  server: Server,
  name: string,
  execute: Execute,
  body: (tx: Transaction) => T | PromiseLike<T>,
  options: TransactionOptions,
): Promise<T> {
  return server.call(async () => {
    const work = workOf(server, options);
    asFunction("body", body);
    const check = refuseIfUnjoined(asText("name", name), execute);
    const checked = check ? (tx: Transaction) => check().then(() => body(tx)) : body;
    const anchor = server.anchors.set(name, asFunction("execute", execute));
    let result: T;
    try {
      result = await runWithin(work, name, execute, checked, new Transaction(work), true, anchor);
    } catch (error) {
      // The resource may have been registered anew, with other statements.
      server.refreshAnchors();
      await work.abandon(error);
      throw error;
    } finally {
      anchor.release();
    }
    await work.leave();
    return result;
  });
}

export function transact<T>(
  server: Server,
  run: (tx: Transaction) => T | Promise<T>,
  options: TransactionOptions,
  lend?: () => Session,
): Promise<T> {
  return server.call(async () => {
    asFunction("the first argument of transaction", run);
    const work = workOf(server, options, lend);
    return Span.process(work, () => work.run(() => run(new Transaction(work))));
  });
}
