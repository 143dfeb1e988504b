// Runs a branch on a database of better-sqlite3.
import { setTimeout as sleep } from "node:timers/promises";
import { ignore, now, Turns } from "../concurrency.js";
import { Branch, overriding, type Joining } from "./branch.js";

type Method = (...given: unknown[]) => unknown;

interface Statement extends Record<"run" | "get" | "all" | "iterate", Method> {
  raw(): Statement;
}

export interface SqliteDatabase extends Record<"exec" | "pragma" | "transaction", Method> {
  open: boolean;
  inTransaction: boolean;
  prepare(sql: unknown): Statement;
  unsafeMode(isOn: boolean): unknown;
  close(): unknown;
}

const PAUSE_MAX = 50;

/** The transactions of this process take turns at each file, because SQLite's own wait would stop the lock's holder. */
const files = new Map<string, Turns>();
/** The branch that has made a connection read-only until its transaction ends. */
const withdrawn = new WeakMap<SqliteDatabase, SqliteBranch>();

export class SqliteBranch extends Branch {
  override readonly database = "sqlite";
  override readonly connection: object;
  /** The driver takes no statement while one of these is open. */
  readonly #iterators: Iterator<unknown>[] = [];
  #leave: () => void = ignore;

  constructor(
    joining: Joining,
    private readonly db: SqliteDatabase,
  ) {
    super(joining);
    this.connection = overriding(db, {
      ...this.refusing("close"),
      ...this.#guarded(db, "exec", "pragma"),
      prepare: (sql: unknown) => {
        const statement = this.#guard(() => db.prepare(sql));
        const iterate = (...given: unknown[]): unknown => {
          this.#iterators.push(this.#guard(() => statement.iterate(...given)) as Iterator<unknown>);
          return this.#iterators.at(-1);
        };
        return overriding(statement, { ...this.#guarded(statement, "run", "get", "all"), iterate });
      },
      // Inside of a transaction, the driver makes this a savepoint.
      transaction: (run: Method) => {
        const guard = this.#guard.bind(this);
        return db.transaction(function (this: unknown, ...given: unknown[]) {
          return guard(() => run.apply(this, given));
        });
      },
    });
  }

  override get isClosedByProgram(): boolean {
    return !this.db.open;
  }

  override writeRow(sql: string): Promise<void> {
    return Promise.try(() => { this.#guard(() => { this.#despiteIterators(sql); }); });
  }

  protected override get isOutsideTransaction(): boolean {
    return !this.db.inTransaction;
  }

  protected override async check(): Promise<void> {
    const { joining, db } = this;
    const turns = files.get(joining.resource.address) ?? new Turns();
    files.set(joining.resource.address, turns);
    const { granted, leave } = turns.request();
    this.#leave = leave;
    await joining.wait(granted, "another transaction of this process has not released it");
    if (!db.open) {
      throw joining.unsuitable("is closed");
    }
    if (withdrawn.has(db)) {
      throw joining.unusable("a transaction that was rolled back still has its connection; open another Database");
    }
    if (db.inTransaction) {
      throw joining.inTransaction();
    }
  }

  /** Retries while another process has the lock, which leaves the transaction whole (P15). */
  protected override async execute(statements: string[]): Promise<void> {
    const [left, until] = [[...statements], now() + this.patience];
    for (let pause = 1; ; pause = Math.min(2 * pause, PAUSE_MAX)) {
      try {
        this.#runWithoutWaiting(left);
        return;
      } catch (error) {
        if (!String((error as { code?: unknown }).code).startsWith("SQLITE_BUSY") || now() >= until) {
          throw error;
        }
      }
      await sleep(pause);
      this.joining.work.interrupt.throwIfAborted();
    }
  }

  protected override close(): void {
    try {
      this.db.close();
    } catch {
      // An open iterator prevents it. The transaction then stays open, and the next join is refused.
    }
  }

  protected override giveBack(): void {
    this.#leave();
    if (withdrawn.get(this.db) === this) {
      withdrawn.delete(this.db);
      this.#setQueryOnly("OFF");
    }
  }

  /** Other code of the process shares the connection, so it stays open. */
  protected override withdraw(): void {
    try {
      this.#runWithoutWaiting(this.db.inTransaction ? [...this.joining.script.undo] : []);
    } catch {
      this.close();
    }
    withdrawn.set(this.db, this);
    this.#setQueryOnly("ON");
    this.#leave();
  }

  #setQueryOnly(value: "ON" | "OFF"): void {
    if (this.db.open) {
      this.#despiteIterators(`PRAGMA query_only = ${value}`);
    }
  }

  #guarded<Name extends string>(target: Record<Name, Method>, ...methods: Name[]): Record<string, Method> {
    const guarded = (method: Name): Method => (...given) => {
      const result = this.#guard(() => target[method](...given));
      return result === this.db ? this.connection : result;
    };
    return Object.fromEntries(methods.map((method) => [method, guarded(method)]));
  }

  /** Runs a statement of the application. */
  #guard<T>(run: () => T): T {
    const { work } = this.joining;
    this.checkActive();
    try {
      const result = run();
      work.lastError = undefined;
      return result;
    } catch (error) {
      work.lastError = error;
      throw error;
    }
  }

  /** Removes each statement that has succeeded. SQLite's own wait for a lock would block the event loop. */
  #runWithoutWaiting(statements: string[]): void {
    for (const iterator of this.#iterators.splice(0)) {
      iterator.return?.();
    }
    const [timeout] = this.db.prepare("PRAGMA busy_timeout").raw().get() as unknown[];
    this.#despiteIterators("PRAGMA busy_timeout = 0");
    try {
      for (; statements[0] !== undefined; statements.shift()) {
        this.#despiteIterators(statements[0]);
      }
    } finally {
      this.#despiteIterators(`PRAGMA busy_timeout = ${String(timeout)}`);
    }
  }

  /** The driver refuses statements while an iterator is open, unless its unsafe mode is on. */
  #despiteIterators(sql: string): void {
    try {
      this.db.exec(sql);
    } catch (error) {
      if (!(error instanceof TypeError)) {
        throw error;
      }
      this.db.unsafeMode(true);
      try {
        this.db.exec(sql);
      } finally {
        this.db.unsafeMode(false);
      }
    }
  }
}
