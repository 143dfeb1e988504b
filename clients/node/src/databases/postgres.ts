// Runs a branch on a client of pg. The client's own `query` is replaced, because an ORM may hold the client itself.
import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { callbackify, promisify } from "node:util";
import { afterwards } from "../concurrency.js";
import { JoinMisuse } from "../errors.js";
import { Branch, COMMIT_WITHIN, overriding, type Joining } from "./branch.js";
import { observeConnection } from "./drivers.js";
import { Loan, type Lendable } from "./loan.js";
import { PostgresErrors } from "./postgres-errors.js";

type Callback = (error: unknown, result?: unknown) => void;

export interface PgClient extends Lendable {
  /** Emits each message of the server. */
  connection: EventEmitter & { stream: Socket };
  query(...given: unknown[]): unknown;
  /** Older versions of pg lack this. */
  getTransactionStatus?(): string | null;
  readyForQuery?: boolean;
  /** The queries that wait for the running one. Older versions of pg have the second name. */
  _queryQueue?: object[];
  queryQueue?: unknown[];
  /** `end` was called. */
  _ending?: boolean;
  _connected?: boolean;
}

export class PostgresBranch extends Branch {
  override readonly database = "postgres";
  override readonly connection: object;
  override readonly errors: PostgresErrors;
  override readonly loan: Loan;
  override readonly observed: PgClient;
  /** The driver's own `query`. */
  readonly #query: (...given: unknown[]) => unknown;
  #isLent = true;

  constructor(
    joining: Joining,
    private readonly client: PgClient,
    private readonly isBorrowed: boolean,
  ) {
    super(joining);
    this.loan = new Loan(joining, client, isBorrowed);
    this.errors = PostgresErrors.of(client.connection);
    observeConnection((this.observed = client));
    this.#query = client.query.bind(client);
    const query = (...given: unknown[]): unknown => this.#queryOfApplication(given);
    this.connection = overriding(client, Object.assign(this.refusing("connect", "end"), { query }));
    // Code that keeps a reference to this function may call it after the end.
    const ownQuery = (...given: unknown[]): unknown => (this.#isLent ? query : this.#query)(...given);
    this.loan.replace("query", { value: ownQuery, writable: true });
    if (client.release && !isBorrowed) {
      this.loan.interceptPoolCallback();
    }
  }

  override get isClosedByProgram(): boolean {
    return this.client._ending === true && !this.loan.isBroken;
  }

  protected override async check(): Promise<void> {
    const { client, joining } = this;
    if (client._ending || client._connected === false) {
      const unconnected = "is not connected; await its connect() first";
      throw client._ending ? joining.unsuitable("is closed") : joining.unsuitable(unconnected, JoinMisuse);
    }
    if (!client.readyForQuery || client.getTransactionStatus?.() !== "I") {
      // The answer to an empty query has the status.
      await this.limited(this.#query("") as Promise<unknown>);
      if (!this.errors.isIdle) {
        throw this.foundInTransaction(this.isBorrowed);
      }
    }
  }

  protected override execute(statements: string[]): Promise<unknown> {
    // An open cursor, or a statement that has outlasted pg's `query_timeout`, still occupies the connection.
    const isOccupied = this.client.readyForQuery === false;
    const query = this.#query({ text: statements.join("; "), query_timeout: 2 * COMMIT_WITHIN }) as Promise<unknown>;
    this.errors.onEnd = undefined;
    return afterwards(this.limited(query, isOccupied), () => { this.errors.onEnd = this.#noteEnd.bind(this); });
  }

  protected override close(error?: Error): void {
    this.loan.isCut = true;
    this.client.connection.stream.destroy(error);
  }

  protected override giveBack(): void {
    this.errors.onEnd = undefined;
    this.#isLent = false;
    this.loan.end();
  }

  #noteEnd(hasStored: boolean): void {
    this.isGone ||= hasStored;
    if ((this.client._queryQueue ?? this.client.queryQueue)?.length) {
      this.close(this.endedByProgram());
      this.isEnded = true;
    }
  }

  #queryOfApplication(given: unknown[]): unknown {
    const [config, ...rest] = given;
    const { submit, callback: named } = (config ?? {}) as Record<string, unknown>;
    if (submit) {
      // A cursor or stream is returned at once. The marker row waits behind one that is still open.
      this.checkActive();
      return this.#query(...given);
    }
    const callback = [...rest.toReversed(), named].find((each) => typeof each === "function") as Callback | undefined;
    if (!callback) {
      return this.statement(() => this.#query(...given));
    }
    const values = typeof rest[0] === "function" ? undefined : rest[0];
    const run = promisify((done: Callback) => this.#query(config, values, done));
    callbackify(() => this.statement(run))(callback);
    return undefined;
  }
}
