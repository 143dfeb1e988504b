// Runs a branch on a connection of mysql2/promise.
import type { Socket } from "node:net";
import { Branch, overriding, type Joining } from "./branch.js";
import { observeConnection, type Connection } from "./drivers.js";
import { answerOf } from "./facts.js";
import { Loan, type Lendable } from "./loan.js";

interface Statement {
  execute(...given: unknown[]): Promise<unknown>;
}

export interface MysqlConnection {
  /** The connection of the callback interface. */
  connection: Lendable & {
    config: { multipleStatements?: boolean };
    stream: Socket;
    destroy(): void;
    addCommand(command: unknown): unknown;
    _closing?: boolean;
    _fatalError?: unknown;
    _protocolError?: unknown;
  };
  query(...given: unknown[]): Promise<unknown>;
  execute(...given: unknown[]): Promise<unknown>;
  prepare(...given: unknown[]): Promise<Statement>;
}

export class MysqlBranch extends Branch {
  override readonly database = "mysql";
  override readonly connection: object;
  override readonly loan: Loan;
  override readonly observed: Connection;
  /** The commands that the connection has queued, whoever has given them. */
  #commands = 0;

  constructor(
    joining: Joining,
    private readonly client: MysqlConnection,
    private readonly isBorrowed: boolean,
  ) {
    super(joining);
    this.loan = new Loan(joining, client.connection, isBorrowed);
    observeConnection((this.observed = client.connection));
    const add = client.connection.addCommand.bind(client.connection);
    this.loan.replace("addCommand", { value: (command: unknown) => (this.#commands++, add(command)), writable: true });
    const guarded = (statement: Statement): Statement =>
      overriding(statement, { execute: (...given: unknown[]) => this.statement(() => statement.execute(...given)) });
    this.connection = overriding(client, {
      ...this.refusing("beginTransaction", "commit", "rollback", "changeUser", "reset", "end", "destroy"),
      query: (...given: unknown[]) => this.statement(() => client.query(...given)),
      execute: (...given: unknown[]) => this.statement(() => client.execute(...given)),
      prepare: (...given: unknown[]) => this.statement(async () => guarded(await client.prepare(...given))),
    });
  }

  override get isClosedByProgram(): boolean {
    const { _closing, _fatalError, _protocolError } = this.client.connection;
    // The application cannot close a borrowed connection, but a pool that ends closes also those that it has lent.
    return !this.isBorrowed && _closing === true && !_fatalError && !_protocolError && !this.loan.isBroken;
  }

  protected override async check(): Promise<void> {
    if (this.isClosedByProgram) {
      throw this.joining.unsuitable("is closed");
    }
    await this.execute([this.joining.script.requireIdle]).catch((error: unknown) => {
      throw answerOf(error) ? this.foundInTransaction(this.isBorrowed) : error;
    });
  }

  protected override async execute(statements: string[]): Promise<void> {
    const texts = this.client.connection.config.multipleStatements ? [statements.join("; ")] : statements;
    for (const [index, sql] of texts.entries()) {
      const commands = this.#commands + 1;
      await this.limited(this.client.query({ sql, namedPlaceholders: false }));
      // Its statement could end the transaction between a check and the COMMIT, which would then succeed (P6).
      if (this.#commands > commands && index < texts.length - 1) {
        throw new Error("other code is using its connection");
      }
    }
  }

  protected override close(): void {
    const { connection } = this.client;
    this.loan.isCut = true;
    // `destroy` alone takes the connection out of its pool, but leaves running statements unanswered.
    connection.stream.destroy(new Error("Handfast has closed the connection"));
    connection.destroy();
  }
}
