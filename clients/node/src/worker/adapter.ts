// Runs a handler in the transaction of an ORM, through the application's adapter.
import { AsyncLocalStorage } from "node:async_hooks";
import { asFunction } from "../arguments.js";
import { ignore, within } from "../concurrency.js";
import { HandfastError, JoinError, textOf } from "../errors.js";
import { causesOf } from "../transactions/blame.js";
import type { Execute } from "../transactions/execute.js";
import type { Work } from "../transactions/work.js";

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

/** What the transactions of some ORMs have. */
interface OrmTransaction {
  commit?: (...given: unknown[]) => unknown;
  rollback?: (...given: unknown[]) => unknown;
  flush?: () => unknown;
  sequelize?: unknown;
  finished?: unknown;
}

const handlers = new AsyncLocalStorage<{ orm: OrmTransaction; work: Work }>();
const refusing = new WeakSet<OrmTransaction>();

/** Runs a handler with the ORM's transaction. That is flushed afterwards, because lifting the guards may commit. */
export async function guarded(work: Work, db: unknown, handle: () => Promise<void>): Promise<void> {
  const orm = Object(db) as OrmTransaction;
  work.within?.follow(Object(db) as object);
  if (typeof orm.commit === "function" && !refusing.has(orm)) {
    refusing.add(orm);
    refuseEnds(orm);
  }
  await handlers.run({ orm, work }, handle).catch((error: unknown) => {
    // Sequelize's rollback would remove the transaction from CLS, and the handler's late queries would use the pool.
    Object.assign(orm.sequelize ? orm : {}, { _clearCls: ignore });
    throw error;
  });
  if (typeof orm.flush === "function") {
    await orm.flush();
  }
}

/**
 * A handler's `commit` or `rollback` would return the connection to its pool with the guards still set, so it fails the
 * transaction instead. This changes the object itself, which a handler can also get from the ORM's async context.
 */
function refuseEnds(orm: OrmTransaction): void {
  for (const name of ["commit", "rollback"] as const) {
    const original = orm[name];
    orm[name] = (...given) => {
      const handler = handlers.getStore();
      if (handler?.orm === orm) {
        const error = new HandfastError("the worker ends this transaction; return to commit, and throw to roll back");
        throw handler.work.fail(`${name}()`, error);
      }
      return original?.apply(orm, given);
    };
  }
  if (orm.sequelize) {
    // After a deadlock, Sequelize calls `rollback` and sets `finished`. It would then never release the connection.
    let { finished } = orm;
    Object.defineProperty(orm, "finished", {
      get: () => finished,
      set: (value: unknown) => { finished = handlers.getStore()?.orm === orm ? finished : value; },
    });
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
  const runHandler: RunHandler = async (db, execute) => {
    if (failure) {
      throw failure;
    }
    asFunction("the second argument of run", execute);
    noteBegun(true);
    await handle(db, execute);
    return { db };
  };
  const run: RunHandler = (db, execute) => {
    const running = runHandler(db, execute);
    // A synchronous transaction, such as Drizzle's on better-sqlite3, drops this promise and throws its own error.
    running.catch(ignore);
    return running;
  };
  const ended = (async () => adapter(run))();
  const first = Promise.race([begun, ended.then(() => false)]);
  try {
    // Without this check, the commit would consume a message that no handler has seen.
    if (!(await within(first, patience, () => new Error("it has not called run in time")))) {
      throw new Error("it has returned without calling run");
    }
  } catch (cause) {
    const why = causesOf(cause).map(textOf).join(": ");
    failure = new NotBegun(`the adapter of ${name} has failed: ${why}`, { cause, retryable: true });
    throw failure;
  }
  await ended;
}
