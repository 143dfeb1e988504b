// Runs Handfast's statements with the application's SQL function.
//
// Prisma runs the statements of one tick as a batch, and reports success for those that it has skipped behind a failed
// one. A failure of Handfast's statement must not let the transaction commit without the application's.
import { setImmediate } from "node:timers/promises";
import { ignore } from "../concurrency.js";
import { causesOf } from "./blame.js";

/** Runs one SQL statement without parameters in the framework's open transaction. */
export type Execute = (sql: string) => unknown;

/**
 * These prevent a commit, also while the server is away. The first closes a connection to MariaDB or MySQL, and the
 * others violate a deferred foreign key at SQLite. PostgreSQL's transaction has failed already.
 */
const PREVENT_COMMIT = [
  "KILL CONNECTION_ID()",
  "CREATE TEMP TABLE handfast_failed (id PRIMARY KEY, other REFERENCES handfast_failed DEFERRABLE INITIALLY DEFERRED)",
  "INSERT INTO temp.handfast_failed VALUES (1, 2)",
];

function isOfPrisma(resultOrError: unknown): boolean {
  return Object.prototype.toString.call(resultOrError).startsWith("[object Prisma");
}

/** Calls `execute` before it returns. Resolves to whether that has returned a promise of Prisma. */
export async function runStatement(execute: Execute, sql: string): Promise<boolean> {
  const result = execute(sql);
  if (isOfPrisma(result)) {
    // Prisma's promise starts when it is awaited, so this gives it a batch of its own.
    await setImmediate();
  }
  await result;
  return isOfPrisma(result);
}

/** Like `runStatement`, in a tick in which the application may run statements too. */
export async function runBesideOthers(execute: Execute, sql: string): Promise<void> {
  let result: unknown;
  try {
    await runStatement(() => (result = execute(sql)), sql);
  } catch (error) {
    // The function has hidden Prisma's promise, so the statement may have shared a batch.
    for (const each of !isOfPrisma(result) && causesOf(error).some(isOfPrisma) ? PREVENT_COMMIT : []) {
      await setImmediate().then(() => execute(each)).catch(ignore);
    }
    throw error;
  }
}
