// Classifies the errors of the databases' drivers by the recipes' lists (P22). They are recognized by their properties,
// because this package imports no driver.
import { MYSQL, POSTGRES, SQLITE } from "../generated/recipes.js";

export type Database = "postgres" | "mysql" | "sqlite" | "odbc";

export interface Fault {
  database: Database;
  /** The SQLSTATE, MySQL's number, or the name of SQLite's result code. */
  code: string;
  /** The values of a message may have caused it. */
  isOfValues: boolean;
  /** The database is away or unhealthy. */
  isOutage: boolean;
  /** The database has ended the session, because the program was too slow or a statement was too large. */
  isSessionLimit: boolean;
}

/** The recipe lists these as the database's fault, but a program can cause them with one message every time. */
export const POSTGRES_MISUSE = ["25000", "25001", "25P01", "25P02", "2D"];
const POSTGRES_SESSION_LIMITS = ["25P03", "25P04"];
const MYSQL_SESSION_LIMITS = [1153, 4031];
const MYSQL_DEADLOCK = 1213;
/** A deadlock drops all savepoints, and an ORM may report its failed rollback to one instead of the deadlock. */
const LOST_SAVEPOINT = /SAVEPOINT (?!handfast)\S+ does not exist$/;
/** Refusals of a login that the recipe lists otherwise or not at all. */
const MYSQL_LOGIN = [1044, 1049, 1130, 1698, 1862, 3118, 4151];
/** better-sqlite3 gives the names of result codes. Their numbers are the positions in this list. */
const SQLITE_CODES = `OK ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND FULL
  CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT RANGE NOTADB`.split(/\s+/);
const RELEASED = "QueryRunnerAlreadyReleasedError QueryRunnerProviderAlreadyReleasedError";
/** Lost connections and timeouts, each by the code or the name of its error. */
const APPARENT_OUTAGES = Object.values({
  node: "ECONNREFUSED ECONNRESET EPIPE ETIMEDOUT EHOSTUNREACH ENETUNREACH ENOTFOUND EAI_AGAIN",
  postgres: "57014 25P04",
  mysql: MYSQL.blame.cut.join(" "),
  mysql2: "PROTOCOL_CONNECTION_LOST PROTOCOL_SEQUENCE_TIMEOUT POOL_CONNLIMIT POOL_ENQUEUELIMIT",
  postgresJs: "CONNECTION_CLOSED CONNECT_TIMEOUT QUERY_TIMEOUT QUEUE_TIMEOUT",
  knex: "KnexTimeoutError",
  prisma: "P1001 P1002 P1008 P1017 P2024 P2028 P2034 P2037 DatabaseNotReachable ConnectionClosed SocketTimeout",
  sequelize: "SequelizeConnectionError SequelizeConnectionAcquireTimeoutError",
  typeorm: RELEASED,
}).flatMap((words) => words.split(" "));
/** The same for the errors of pg, its pool and mysql2 that have only a text. Knex puts the statement before it. */
const APPARENT_OUTAGE_TEXTS = [
  "connection error and is not queryable",
  "Connection terminated unexpectedly",
  "Connection terminated due to connection timeout",
  "timeout exceeded when trying to connect",
  "Query read timeout",
  "connection is in closed state",
];
const SCHEMA_ERRORS = { postgres: POSTGRES.blame.schema, mysql: MYSQL.blame.schema, sqlite: SQLITE.blame.schema };
/** A missing table and a missing column. Without an adapter, Prisma keeps no code of the database. */
const PRISMA_SCHEMA_ERRORS = ["P2021", "P2022"];
const SQLSTATE = /^[\dA-Z]{5}$/;
const NO_PRIVILEGE = ["42501", "1142", "1143"];

/** Returns the database of a kind of resource, if this client knows it. */
export function databaseOf(kind: string): Database | undefined {
  return /^(postgres|mysql|sqlite|odbc)-(?:marker|two-phase)$/.exec(kind)?.[1] as Database | undefined;
}

/** Whether the error is one that an outage or a lock causes, but that one message can also cause every time. */
export function isApparentOutage(error: unknown): boolean {
  // Prisma's adapters have the name in `kind`.
  const { code, name, kind, message } = (error ?? {}) as Record<string, unknown>;
  return (
    [faultOf(error)?.code, code, name, kind].some((word) => APPARENT_OUTAGES.includes(word as string)) ||
    (typeof message === "string" && APPARENT_OUTAGE_TEXTS.some((text) => message.endsWith(text)))
  );
}

/** Whether TypeORM has given up the connection, which it does after its rollback and after the connection's loss. */
export function isReleased(error: unknown): boolean {
  return RELEASED.split(" ").includes((error as { name?: string } | null)?.name ?? "");
}

/** Whether a savepoint was gone at its release. mysql2 has the statement in `sql`, TypeORM and Drizzle in `query`. */
export function isFailedRelease(error: unknown): boolean {
  const { sql, query } = (error ?? {}) as Record<string, unknown>;
  return [sql, query].some((text) => typeof text === "string" && /^release savepoint /i.test(text));
}

export function lacksPrivilege(error: unknown): boolean {
  return NO_PRIVILEGE.includes(faultOf(error)?.code ?? "");
}

/** Whether the error is a fault of the schema or of storage (P151). */
export function isOfSchema(error: unknown): boolean {
  const { database = "odbc" } = faultOf(error) ?? {};
  return isListed(database === "odbc" ? PRISMA_SCHEMA_ERRORS : SCHEMA_ERRORS[database], error);
}

/** An entry is a code, optionally followed by a space and a part of the error's text. */
export function isListed(entries: string[], error: unknown): boolean {
  const fields = (error ?? {}) as Record<string, unknown>;
  const code = faultOf(error)?.code ?? "";
  // The database's own number, as odbc, tedious, oracledb and node:sqlite have it. Many other errors have a `code`.
  const own = code || typeof fields.code === "string" ? fields.code : undefined;
  const numbers = [own, fields.number, fields.errorNum, fields.errcode];
  const codes = [code.startsWith("SQLITE_") ? sqliteNumber(code) : code, ...numbers];
  const texts = [fields.routine, fields.message, fields.originalMessage].filter((text) => typeof text === "string");
  return entries.some((entry) => {
    const [listed, ...words] = entry.split(" ");
    return codes.some((each) => each === listed || each === Number(listed)) && texts.join().includes(words.join(" "));
  });
}

/** Returns undefined unless a database has reported the error. */
export function faultOf(error: unknown): Fault | undefined {
  const { code, errno, message, severity, routine, sqlState, originalCode } = (error ?? {}) as Record<string, unknown>;
  if (typeof originalCode === "string") {
    return prismaFault(originalCode);
  }
  if (typeof code === "string" && typeof severity === "string") {
    return postgresFault(code, String(routine));
  }
  if (typeof errno === "number" && typeof sqlState === "string") {
    return mysqlFault(LOST_SAVEPOINT.test(String(message)) ? MYSQL_DEADLOCK : errno);
  }
  return typeof code === "string" && code.startsWith("SQLITE_") ? sqliteFault(code) : odbcFault(error);
}

export function hasPrefix(code: string, ...lists: string[][]): boolean {
  return lists.flat().some((prefix) => code.startsWith(prefix));
}

/** Prisma's adapters keep only the code of the driver's error. A SQLSTATE is longer than MySQL's numbers. */
function prismaFault(code: string): Fault | undefined {
  if (/^\d{1,4}$/.test(code)) {
    return mysqlFault(Number(code));
  }
  return SQLSTATE.test(code) ? postgresFault(code, "") : faultOf({ code });
}

function postgresFault(code: string, routine: string): Fault {
  const { cut, world, unlisted, refusesAll } = POSTGRES.blame;
  const failsForAll = refusesAll.includes(routine);
  return {
    database: "postgres",
    code,
    isOfValues: !failsForAll && (hasPrefix(code, unlisted) || !hasPrefix(code, cut, world)),
    isOutage: failsForAll || (hasPrefix(code, world) && !hasPrefix(code, POSTGRES_MISUSE, unlisted)),
    isSessionLimit: POSTGRES_SESSION_LIMITS.includes(code),
  };
}

function mysqlFault(number: number): Fault {
  const { cut, connection, world } = MYSQL.blame;
  return {
    database: "mysql",
    code: String(number),
    isOfValues: ![...cut, ...connection, ...world].includes(number),
    isOutage: [...connection, ...world, ...MYSQL_LOGIN].includes(number),
    isSessionLimit: MYSQL_SESSION_LIMITS.includes(number),
  };
}

/** Any other driver's error is known only by its SQLSTATE, if it has one. */
function odbcFault(error: unknown): Fault | undefined {
  const { sqlstate, sqlState, state, message } = (error ?? {}) as Record<string, unknown>;
  const code = sqlstate ?? sqlState ?? state;
  if (typeof code !== "string" || !SQLSTATE.test(code) || typeof message !== "string") {
    return undefined;
  }
  const [isOfValues, isOutage] = [hasPrefix(code, ["22", "23"]), hasPrefix(code, ["08", "40", "HYT"])];
  return { database: "odbc", code, isOfValues, isOutage, isSessionLimit: false };
}

function sqliteNumber(code: string): number {
  return SQLITE_CODES.indexOf(code.split("_")[1] ?? "");
}

function sqliteFault(code: string): Fault {
  const [{ cut, world }, number] = [SQLITE.blame, sqliteNumber(code)];
  const isOutage = world.includes(number);
  return { database: "sqlite", code, isOfValues: !isOutage && !cut.includes(number), isOutage, isSessionLimit: false };
}
