// Recognizes the driver of a connection or pool, and begins the branch of its database.
import { typeOf } from "../arguments.js";
import { ignore } from "../concurrency.js";
import { HandfastError, JoinMisuse } from "../errors.js";
import type { Resource } from "../generated/wire.js";
import { LeftOpen, type Branch, type Joining } from "./branch.js";
import { databaseOf } from "./facts.js";
import { MysqlBranch, type MysqlConnection } from "./mysql.js";
import { PostgresBranch, type PgClient } from "./postgres.js";
import { SqliteBranch, type SqliteDatabase } from "./sqlite.js";

/** The type of the connection that `join` returns for a pool or connection. */
export type Joined<Source> = Source extends { getConnection(): Promise<infer Connection> }
  ? Connection
  : Source extends { totalCount: number; connect(): Promise<infer Client>; connect(callback: never): void }
    ? Client
    : Source;

const LEVELS = ["read committed", "repeatable read", "serializable"] as const;

export interface JoinOptions {
  /** By default the connection's own level. SQLite is always serializable. */
  isolation?: (typeof LEVELS)[number];
}

/** Returns the level as SQL. */
export function asIsolation(name: string, value: unknown): string {
  const level = LEVELS.find((each) => each === value);
  if (!level) {
    throw new TypeError(`${name} must be one of: ${LEVELS.join(", ")}`);
  }
  return level.toUpperCase();
}

const DRIVERS = {
  postgres: "PostgreSQL; give a Pool or Client of pg",
  mysql: "MariaDB or MySQL; give a pool or connection of mysql2/promise",
  sqlite: "SQLite; give a Database of better-sqlite3",
};

/** How often a join asks its pool for another connection. The pools of pg and mysql2 have so many by default. */
const REPLACEMENTS_MAX = 10;

/** Throws for a resource that has no script or no driver. */
export function refuseJoin({ name, kind }: Resource): never {
  if (databaseOf(kind) === "odbc") {
    throw new JoinMisuse(`${name} is registered over ODBC, and cannot join; use within in a transaction of your own`);
  }
  const remedy = kind === "participant" ? "use enlist" : "use queues for a queue manager";
  throw new JoinMisuse(`${name} is registered as ${kind}, not as a database that this client knows; ${remedy}`);
}

export async function joinDatabase(joining: Joining, source: unknown): Promise<Branch> {
  for (let replacements = 0; ; replacements++) {
    try {
      return await startBranch(joining, source);
    } catch (error) {
      if (!(error instanceof LeftOpen) || replacements === REPLACEMENTS_MAX) {
        throw error;
      }
    }
  }
}

async function startBranch(joining: Joining, source: unknown): Promise<Branch> {
  const [{ name }, database] = [joining, databaseOf(joining.resource.kind)];
  if (!database || database === "odbc") {
    refuseJoin(joining.resource);
  }
  const isPool = isConnectionPool(source);
  const connection = isPool ? await borrow(joining, source as Pool) : source;
  const core = (connection as { connection?: unknown } | null | undefined)?.connection;
  if (database === "postgres" && has(connection, "query", "escapeLiteral") && has(core, "stream")) {
    return new PostgresBranch(joining, connection as PgClient, isPool).start();
  }
  if (database === "mysql" && has(connection, "query", "execute") && has(core, "stream", "config")) {
    return new MysqlBranch(joining, connection as MysqlConnection, isPool).start();
  }
  if (database === "sqlite" && has(connection, "prepare", "inTransaction", "unsafeMode")) {
    return new SqliteBranch(joining, connection as SqliteDatabase).start();
  }
  if (isPool) {
    (connection as Borrowed).release();
  }
  const remedy = `${DRIVERS[database]}, or use within for any other driver or ORM`;
  throw new JoinMisuse(`${typeOf(source)} cannot join ${name}, which is registered as ${remedy}`);
}

interface Borrowed {
  release(): void;
}

type Pool = { connect(): Promise<Borrowed> } | { getConnection(): Promise<Borrowed> };

export function isConnectionPool(source: unknown): boolean {
  return has(source, "totalCount", "connect") || has(source, "pool", "getConnection");
}

async function borrow(joining: Joining, pool: Pool): Promise<Borrowed> {
  const borrowing = "getConnection" in pool ? pool.getConnection() : pool.connect();
  try {
    return await joining.wait(borrowing, "its pool has no connection");
  } catch (error) {
    borrowing.then((late) => { late.release(); }, ignore);
    throw error instanceof HandfastError ? error : joining.unusable(error);
  }
}

function has(value: unknown, ...names: string[]): boolean {
  return typeof value === "object" && value !== null && names.every((name) => name in value);
}
