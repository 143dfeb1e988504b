// Runs a handler in the transaction of an ORM, through the application's adapter.
import { asFunction } from "../arguments.js";
import { ignore, within } from "../concurrency.js";
import { overriding } from "../databases/branch.js";
import { HandfastError, JoinError, textOf } from "../errors.js";
import type { Execute } from "../transactions/execute.js";

/** The result of `RunHandler`. An adapter returns it, which tells TypeScript the type that handlers get. */
export interface Handled<Db> {
  readonly db: Db;
}

/** Runs the handler with `db`, the ORM's open transaction. `execute` runs one SQL statement in that transaction. */
export type RunHandler = <Db>(db: Db, execute: Execute) => Promise<Handled<Db>>;

/**
 * Begins a transaction of an ORM and calls `run` in it. It commits if `run` succeeds, and otherwise rolls back.
 *
 * @example
 * const inKnex = (run: RunHandler) => knex.transaction((t) => run(t, (sql) => t.raw(sql)));
 */
export type Adapter<Db> = (run: RunHandler) => PromiseLike<Handled<Db>>;

/** An adapter has not reached the handler, so no message is the cause. */
export class NotBegun extends JoinError {}

/** The methods that the transactions of some ORMs have. */
interface OrmTransaction {
  commit?: unknown;
  flush?: () => unknown;
}

/**
 * Runs a handler with the ORM's transaction. That refuses `commit` and `rollback`, which would return its connection to
 * the pool with the guards still set. It is flushed afterwards, because lifting the guards may commit.
 */
export async function guarded(db: unknown, handle: (db: unknown) => Promise<void>): Promise<void> {
  const orm = Object(db) as OrmTransaction;
  const refuse = (): never => {
    throw new HandfastError("the worker ends this transaction; return to commit, and throw to roll back");
  };
  await handle(typeof orm.commit === "function" ? overriding(orm, { commit: refuse, rollback: refuse }) : db);
  if (typeof orm.flush === "function") {
    await orm.flush();
  }
}

/** Calls `handle` inside of the adapter's transaction, which must begin within `patience` milliseconds. */
export async function runAdapter(
  name: string,
  adapter: Adapter<unknown>,
  patience: number,
  handle: (db: unknown, execute: Execute) => Promise<unknown>,
): Promise<void> {
  let failure: NotBegun | undefined;
  let noteBegun: (hasBegun: true) => void = ignore;
  const begun = new Promise<boolean>((resolve) => { noteBegun = resolve; });
  const run: RunHandler = async (db, execute) => {
    if (failure) {
      throw failure;
    }
    asFunction("the second argument of run", execute);
    noteBegun(true);
    await handle(db, execute);
    return { db };
  };
  const ended = (async () => adapter(run))();
  const first = Promise.race([begun, ended.then(() => false)]);
  try {
    // Without this check, the commit would consume a message that no handler has seen.
    if (!(await within(first, patience, () => new Error("it has not called run in time")))) {
      throw new Error("it has returned without calling run");
    }
  } catch (cause) {
    failure = new NotBegun(`the adapter of ${name} has failed: ${textOf(cause)}`, { cause, retryable: true });
    throw failure;
  }
  await ended;
}
