// Ties a client's `within` to the database transaction that is open at the call (P137). Its marker row needs two round
// trips first, and the program may roll back meanwhile. An anchor needs none, and the marker row counts only with it.
import { createHash, randomBytes } from "node:crypto";
import { ignore } from "../concurrency.js";
import { PATIENCE, type Session } from "../connection/session.js";
import { databaseOf, type Database } from "../databases/facts.js";
import { JoinError } from "../errors.js";
import type * as wire from "../generated/wire.js";
import { runBesideOthers, type Execute } from "./execute.js";

const KEY = `X'${"00".repeat(24)}{token}'`;
/** The default anchor is a cursor at PostgreSQL, which nests comments, and a row at the databases that do not. */
const SET =
  `/* /* */ INSERT INTO handfast_outcome (gtrid, outcome) VALUES (${KEY}, 'committed') -- */ ` +
  "DECLARE handfast_anchor_{slot} CURSOR WITH HOLD FOR " +
  "SELECT pg_catalog.current_setting('commit before Handfast has prepared, commit only after within')";
const CLOSE = "CLOSE handfast_anchor_{slot}";
/** Spares the connection's next transaction, but needs PL/pgSQL. Elsewhere it is a harmless syntax error. */
const CLOSE_IF_OPEN = `DO U&'BEGIN EXECUTE ''${CLOSE}''!003B EXCEPTION WHEN invalid_cursor_name THEN END' UESCAPE '!'`;
const RETRY = "roll back and try again, or create the client with await connect()";

/** The slots of the running calls. Several clients may share a connection to a database. */
const slots = new Set<number>();

/** The server's latest statements for anchors. They are kept while the client reconnects. */
export class Anchors {
  /** The resources that the list has lacked after their enlist, such as a PostgreSQL without PL/pgSQL. */
  readonly unlisted = new Set<string>();
  #resources: wire.AnchorSql[] = [];

  async load(session: Session): Promise<void> {
    this.#resources = (await session.ask({ listAnchors: {} }, "anchors", PATIENCE)).resources;
  }

  /** Asks again for a resource that has been enlisted, unless that has been done or the list has it. */
  async learn(session: Session, name: string): Promise<void> {
    if (!this.find(name) && !this.unlisted.has(name)) {
      await this.load(session).catch(ignore);
      if (!this.find(name)) {
        this.unlisted.add(name);
      }
    }
  }

  find(name: string): wire.AnchorSql | undefined {
    const digest = createHash("sha256").update(name).digest("hex");
    return this.#resources.find(({ resource }) => resource === digest);
  }

  /** Starts the statement that sets an anchor. */
  set(name: string, execute: Execute): Anchor {
    return new Anchor(this, name, execute);
  }
}

export class Anchor {
  readonly values: wire.Anchor = {
    slot: 1,
    token: Date.now().toString(16).padStart(16, "0") + randomBytes(8).toString("hex"),
  };
  /** The server's statements. Without them, this is the default anchor. */
  readonly #listed: wire.AnchorSql | undefined;
  readonly #setting: Promise<void>;
  #database: Database | undefined;
  #schema = "";

  constructor(
    private readonly anchors: Anchors,
    private readonly name: string,
    private readonly execute: Execute,
  ) {
    while (slots.has(this.values.slot)) {
      this.values.slot++;
    }
    slots.add(this.values.slot);
    this.#listed = anchors.find(name);
    this.#setting = this.#run(this.#listed?.set ?? SET);
    this.#setting.catch(ignore);
  }

  async noteEnlisted(session: Session, { kind, schema }: wire.Resource): Promise<void> {
    [this.#database, this.#schema] = [databaseOf(kind), schema];
    await this.anchors.learn(session, this.name);
    if (this.#database === "odbc") {
      // No call can work without the list, so the next one asks again.
      this.anchors.unlisted.delete(this.name);
    }
  }

  /** Throws if the anchor has failed, unless that was harmless. */
  async confirm(): Promise<void> {
    if (!this.#listed && this.#database === "mysql") {
      return this.#refuseIfElsewhere();
    }
    if (!this.#listed && this.#database === "odbc") {
      // The default anchor has failed, or is one that the server does not look for.
      await this.unset();
      const problem = `the client did not know the ODBC resource ${this.name} yet, so nothing was sent`;
      throw new JoinError(`${problem}; ${RETRY}`, { retryable: true });
    }
    await this.#setting;
  }

  /** The server's closing SQL needs PL/pgSQL, which a PostgreSQL that is not listed may lack. */
  closing(statements: string[]): string[] {
    const isPlain = this.#database === "postgres" && !this.anchors.find(this.name);
    return isPlain ? [this.#fill(CLOSE)] : statements;
  }

  /** Removes an anchor that the server will not use, because at PostgreSQL it would refuse the commit. */
  async unset(): Promise<void> {
    const template = this.#listed?.unset ?? (this.anchors.unlisted.has(this.name) ? CLOSE : CLOSE_IF_OPEN);
    await this.#setting.then(() => this.#run(template)).catch(ignore);
  }

  /** Frees the slot. No statement of the call may follow. */
  release(): void {
    slots.delete(this.values.slot);
  }

  /**
   * In another default database, the default anchor has failed, or is a row that the server does not see. A savepoint
   * cannot replace it: its release would drop the application's later ones, and Knex hides their failed rollback.
   */
  async #refuseIfElsewhere(): Promise<void> {
    const schema = this.#schema.slice(1, -1).replaceAll("``", "`").replaceAll("'", "''");
    // The subquery fails if it has two rows.
    const check = `SELECT 1 FROM DUAL WHERE (SELECT 0 UNION SELECT 1 FROM DUAL WHERE NOT (DATABASE() <=> '${schema}'))`;
    try {
      await this.#setting;
      await this.#run(check);
    } catch (cause) {
      const problem = `the client did not know ${this.name} yet, and could not write to it as the default database`;
      throw new JoinError(`${problem}, so nothing was sent; ${RETRY}`, { cause, retryable: true });
    }
  }

  #fill(template: string): string {
    return template.replaceAll("{slot}", String(this.values.slot)).replaceAll("{token}", this.values.token);
  }

  async #run(template: string): Promise<void> {
    if (template) {
      await runBesideOthers(this.execute, this.#fill(template));
    }
  }
}
