// Reads the facts from a driver's error, by which the server decides the blame. Errors are recognized by their
// properties, because this package imports no driver.
import { DatabaseErrorCondition as Condition, type DatabaseError } from "../generated/wire.js";

export type Database = "postgres" | "mysql" | "sqlite" | "odbc";
export type Facts = Partial<DatabaseError>;

/** better-sqlite3 gives the names of result codes. Their numbers are the positions in this list. */
const SQLITE_CODES = `OK ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND FULL
  CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT RANGE NOTADB`.split(/\s+/);
const SQLSTATE = /^[\dA-Z]{5}$/;
/** Knex puts the statement before the database's text. */
const STATEMENT = /^(?:select|insert|update|delete|with)\b.* - /is;
const RELEASED = /^QueryRunner(?:Provider)?AlreadyReleasedError$/;
/** The codes and names of mysql2, postgres.js, Prisma, Sequelize, TypeORM and Knex, and the texts of pg and mysql2. */
const CONNECTION = [
  /^(?:PROTOCOL_CONNECTION_LOST|POOL_CONNLIMIT|POOL_ENQUEUELIMIT|CONNECTION_CLOSED)$/,
  /^(?:P1001|P1017|P2037|DatabaseNotReachable|ConnectionClosed)$/,
  /^Sequelize(?:Connection|ConnectionRefused|HostNotFound|HostNotReachable)Error$/,
  RELEASED,
  /(?:connection error and is not queryable|Connection terminated unexpectedly|connection is in closed state)$/,
];
const TIMEOUT = [
  /^(?:PROTOCOL_SEQUENCE|CONNECT|QUERY|QUEUE)_TIMEOUT$/,
  /^(?:P1002|P1008|P2024|P2028|SocketTimeout|SequelizeConnection(?:AcquireTimeout|TimedOut)Error|KnexTimeoutError)$/,
  /(?:terminated due to connection timeout|timeout exceeded when trying to connect|Query read timeout)$/,
];
/** Without an adapter, Prisma keeps no code of the database: for a conflict, and for a missing table or column. */
const OF_PRISMA = new Map([["P2034", Condition.CONFLICT], ["P2021", Condition.SCHEMA], ["P2022", Condition.SCHEMA]]);
const SOCKET = /^(?:ECONN(?:REFUSED|RESET|ABORTED)|EPIPE|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN)$/;
/** The texts of mysql2, better-sqlite3 and Knex for a value that they do not send. */
const BAD_VALUE =
  /Bind parameters must (?:not contain|be null)|SQLite3 can only bind|or bigint is too big$|^Undefined binding\(s\)/;

const fieldsOf = (error: unknown): Record<string, unknown> => (error ?? {}) as Record<string, unknown>;
const firstText = (...values: unknown[]): string => values.find((value) => typeof value === "string") ?? "";

/** Returns the database of a kind of resource, if this client knows it. */
export function databaseOf(kind: string): Database | undefined {
  return /^(postgres|mysql|sqlite|odbc)-(?:marker|two-phase)$/.exec(kind)?.[1] as Database | undefined;
}

/** Returns undefined unless a database has answered with this error. */
export function answerOf(error: unknown): Facts | undefined {
  const fields = fieldsOf(error);
  const message = firstText(fields.originalMessage, fields.sqlMessage, fields.message).replace(STATEMENT, "");
  const codes = codesOf(fields, message);
  return codes && { ...codes, routine: firstText(fields.routine), message };
}

function codesOf(fields: Record<string, unknown>, message: string): Facts | undefined {
  const { errno, severity, sqlState, originalCode } = fields;
  // Prisma's adapters keep only the code of the driver's error. A SQLSTATE is longer than MySQL's numbers.
  const [code, isOfPrisma] = [firstText(originalCode, fields.code), typeof originalCode === "string"];
  if (SQLSTATE.test(code) && (isOfPrisma || typeof severity === "string")) {
    return { database: "postgres", sqlstate: code };
  }
  if (isOfPrisma ? /^\d+$/.test(code) : typeof errno === "number" && typeof sqlState === "string") {
    return { database: "mysql", number: isOfPrisma ? code : String(errno) };
  }
  if (code.startsWith("SQLITE_")) {
    return { database: "sqlite", number: String(SQLITE_CODES.indexOf(code.split("_")[1] ?? "")) };
  }
  if (code === "ERR_SQLITE_ERROR" && typeof fields.errcode === "number") {
    // node:sqlite gives the extended result code, whose low byte is the primary one.
    return { database: "sqlite", number: String(fields.errcode & 0xff) };
  }
  // These are the names of odbc, tedious and oracledb. Many other errors have a `code`.
  const sqlstate = SQLSTATE.exec(firstText(fields.sqlstate, sqlState, fields.state))?.[0];
  const numbers = [sqlstate && fields.code, fields.number, fields.errorNum];
  const number = numbers.find((each) => typeof each === "number")?.toString();
  return (sqlstate ?? number) && message ? { sqlstate, number } : undefined;
}

/**
 * Returns the condition of an error with which a driver reports no answer. Drivers pass on the errors of their sockets,
 * which look like those of any other service. `isOfDatabase`: the caller knows that a call to the database has failed.
 */
export function conditionOf(error: unknown, isOfDatabase: boolean): number | undefined {
  // Prisma's adapters have the name in `kind`, and mysql2 adds `fatal`.
  const { code, name, kind, message, fatal } = fieldsOf(error);
  const words = [code, name, kind, message].map((word) => firstText(word));
  const matches = (form: RegExp): boolean => words.some((word) => form.test(word));
  if (CONNECTION.some(matches) || ((isOfDatabase || fatal === true) && matches(SOCKET))) {
    return Condition.CONNECTION;
  }
  return TIMEOUT.some(matches) ? Condition.TIMEOUT : OF_PRISMA.get(firstText(code));
}

export function isBadValue(error: unknown): boolean {
  return BAD_VALUE.test(firstText(fieldsOf(error).message));
}

/** Whether better-sqlite3 has refused a statement because an iterator is open. */
export function isIterating(error: unknown): boolean {
  return firstText(fieldsOf(error).message).endsWith("connection is busy executing a query");
}

/** Whether TypeORM has given up the connection, which it does after its rollback and after the connection's loss. */
export function isReleased(error: unknown): boolean {
  return RELEASED.test(firstText(fieldsOf(error).name));
}

/** Whether a savepoint was gone at its release. mysql2 has the statement in `sql`, TypeORM and Drizzle in `query`. */
export function isFailedRelease(error: unknown): boolean {
  const { sql, query } = fieldsOf(error);
  return /^release savepoint /i.test(firstText(sql, query));
}
