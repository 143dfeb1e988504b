// Runs the server's script for a joined database. A subclass for each driver executes the statements, and shows the
// connection's status. Errors go to the server, which judges them.
import { Calls, ignore, now, settles, unlessAborted, within } from "../concurrency.js";
import { EndedByProgram, HandfastError, JoinError, JoinMisuse, textOf, withAdvice } from "../errors.js";
import { DatabaseErrorStep as Step, type Resource, type Script } from "../generated/wire.js";
import { classify } from "../transactions/blame.js";
import type { Begun } from "../transactions/work.js";
import type { Connection } from "./drivers.js";
import { answerOf, type Database } from "./facts.js";
import type { Loan } from "./loan.js";
import type { PostgresErrors } from "./postgres-errors.js";

/** The time limit of a statement of the end. If a client does not report within 30 s, the coordinator fences it. */
export const COMMIT_WITHIN = 20_000;
/** How long a rollback waits for the application's running statements, before it closes their connection. */
export const STATEMENTS_WITHIN = 2_000;
/** MySQL's error for a statement such as ROLLBACK. It leaves the work that the program has wanted to undo. */
const REFUSED_BY_XA = "1399";
const USE_WITHIN = "use within for a framework that ends transactions itself";
const OCCUPIED = "its connection is still occupied; close each cursor and stream before the transaction ends";

/** A transaction that joins a database. */
export class Joining {
  readonly name: string;
  /** The join gives up waiting for the database at this time of `now`. */
  readonly waitsEnd: number;

  constructor(
    readonly resource: Resource,
    readonly script: Script,
    readonly work: Begun,
    /** The isolation level that the application has asked for, as SQL. */
    readonly isolation: string | undefined,
  ) {
    [this.name, this.waitsEnd] = [resource.name, work.waitsEnd];
  }

  /** Replaces the placeholders in statements of the script. */
  fill(statements: string[]): string[] {
    const { work, isolation = "" } = this;
    const values = { gtrid: () => gtridOf(work.id), ms: () => String(work.millisecondsLeft), level: () => isolation };
    return statements
      .filter((sql) => isolation || !sql.includes("{level}"))
      .map((sql) => sql.replace(/\{(gtrid|ms|level)\}/g, (_, name: keyof typeof values) => values[name]()));
  }

  /** Waits for a connection or a lock, for as long as the transaction can. */
  wait<T>(promise: Promise<T>, what: string): Promise<T> {
    const late = (): Error => this.unusable(`${what} in time`);
    return within(unlessAborted(promise, [this.work.interrupt]), this.waitsEnd - now(), late);
  }

  /** The application has given a connection that cannot join. */
  unsuitable(state: string, Kind = JoinError): JoinError {
    return new Kind(`the connection given for ${this.name} ${state}`);
  }

  inTransaction(): JoinError {
    const remedy = "end that first, give a pool, or use within to take part in it";
    return this.unsuitable(`is inside a transaction; ${remedy}`, JoinMisuse);
  }

  unusable(cause: unknown, { retryable, advice } = { retryable: true, advice: "" }): JoinError {
    return new JoinError(withAdvice(`${this.name} cannot be used: ${textOf(cause)}`, advice), { cause, retryable });
  }
}

/** Returns the 40 bytes of a transaction's ID in hexadecimal, as marker rows have them. */
function gtridOf(id: string): string {
  const hex = (part: string, index: number): string => (index < 2 ? part : BigInt(part).toString(16));
  return id.split("-").map((part, index) => hex(part, index).padStart(16, "0")).join("");
}

/** A database that has joined a transaction. */
export abstract class Branch {
  abstract readonly database: Database;
  /** The connection as the application gets it. */
  abstract readonly connection: object;
  /** Its commit is the decision of the whole transaction (P11). */
  readonly isLast: boolean;
  /** The marker row is inserted before the work, so that the coordinator sees a commit of the application. */
  readonly hasEarlyMarker: boolean;
  /** The database did not answer the rollback. */
  isLost = false;
  /** The application has ended the transaction or closed the connection, so rows may be stored. */
  isGone = false;
  /** The script has rolled back, so the connection can join again. */
  isRolledBack = false;
  /** The errors of the script's `undo`, which can show that rows are stored. */
  readonly undoErrors: unknown[] = [];
  /** The error of a statement whose arguments the driver has refused by itself. */
  badValue: unknown;
  readonly errors: PostgresErrors | undefined;
  /** SQLite has neither of these. */
  readonly observed: Connection | undefined;
  readonly loan: Loan | undefined;
  /** Handfast has committed, prepared or rolled back there. */
  protected isEnded = false;
  #isJoined = false;
  #revokedBy: Error | undefined;
  readonly #statements = new Calls();

  constructor(readonly joining: Joining) {
    this.isLast = joining.script.commit.length > 0;
    this.hasEarlyMarker = joining.script.mark.length > 0;
  }

  get name(): string {
    return this.joining.name;
  }

  /** Whether a statement of the application is running. */
  get isBusy(): boolean {
    return this.#statements.isBusy;
  }

  abstract get isClosedByProgram(): boolean;

  get rowSql(): string {
    return this.joining.fill(this.joining.script.send).join("; ");
  }

  /** Runs the statement of a send row as one of the application. */
  writeRow(sql: string): Promise<unknown> {
    return (this.connection as { query(sql: string): Promise<unknown> }).query(sql);
  }

  /** Checks the connection and the database, and begins the transaction there. A failure releases the connection. */
  async start(): Promise<this> {
    const { joining, joining: { script } } = this;
    let hasBegun = false;
    try {
      await this.check();
      hasBegun = true;
      for (const setting of script.settings) {
        await this.#run([setting]).catch(ignore);
      }
      await this.#run([...script.begin, ...script.open, ...script.mark]);
      this.#isJoined = true;
      return this;
    } catch (error) {
      if (hasBegun) {
        await this.#rollBack();
      }
      this.giveBack();
      throw error instanceof HandfastError
        ? error
        : joining.unusable(error, await classify(error, Step.OPEN, joining.work));
    }
  }

  /** Ends the work with the marker row in place. A database that prepares does so here. */
  async finish(): Promise<void> {
    if ((this.isGone ||= this.isOutsideTransaction || this.isClosedByProgram)) {
      throw this.endedByProgram();
    }
    // If only the answer to a prepare is lost, the coordinator finds the branch and rolls it back (P8).
    await this.#run(this.joining.script.close).catch((error: unknown) => {
      // One message can make its deferred triggers too slow every time, so this is no outage.
      this.isEnded ||= error instanceof NoAnswer;
      throw error;
    });
    this.isEnded = !this.isLast;
  }

  /** Commits at the last resource. `probes` have come with `go`, and fail at a copy of the database (P161). */
  async commit(probes: string[]): Promise<void> {
    await this.#run([...probes, ...this.joining.script.commit]);
    this.isEnded = true;
  }

  /** Waits for the application's statements. One that takes long is no outage, and loses its connection. */
  async settle(): Promise<void> {
    if (this.isBusy && !(await settles(this.#statements.settled(), STATEMENTS_WITHIN))) {
      this.close();
      this.isEnded = true;
    }
  }

  async endByRollback(): Promise<void> {
    if (!this.isEnded && this.isClosedByProgram) {
      this.isGone = true;
    } else if (!this.isEnded) {
      await this.#rollBack();
    }
    this.isEnded = true;
  }

  /** Rolls back while the application may still be at work. Its further statements throw `reason`. */
  revoke(reason: Error): void {
    [this.#revokedBy, this.isEnded] = [reason, true];
    this.withdraw();
  }

  /** Closes the connection if its transaction may be open, so that the coordinator can find the outcome (P21). */
  release(): void {
    if (!this.isEnded) {
      this.close();
    }
    this.giveBack();
  }

  /** Throws if the connection is closed or inside a transaction. It changes nothing on the application's own. */
  protected abstract check(): Promise<void>;

  /** Returns the error of `check`. It closes a borrowed connection, which its pool would lend again and again. */
  protected foundInTransaction(isBorrowed: boolean): JoinError {
    if (!isBorrowed) {
      return this.joining.inTransaction();
    }
    this.close();
    const remedy = "end each transaction before you release its connection, and begin none on a new connection";
    const effect = "Handfast has closed it, which rolls that transaction back";
    process.emitWarning(`the pool of ${this.name} has lent a connection inside a transaction. ${effect}; ${remedy}`);
    return new LeftOpen(`${this.name} cannot join: its pool lends connections inside a transaction; ${remedy}`);
  }

  /** Runs statements of Handfast up to the first that fails, in as few round trips as the driver allows. */
  protected abstract execute(statements: string[]): Promise<unknown>;

  async #run(statements: string[]): Promise<void> {
    await this.execute(this.joining.fill(statements));
  }

  async #rollBack(): Promise<void> {
    const { undo, rollBack } = this.joining.script;
    for (const sql of undo) {
      await this.#run([sql]).catch((error: unknown) => this.undoErrors.push(error));
    }
    try {
      await this.#run(rollBack);
      this.isRolledBack = true;
    } catch {
      this.close();
      this.isLost = !this.isEnded;
    }
  }

  /** Closes the connection at once, which makes the database roll back. */
  protected abstract close(): void;

  /** Returns the connection to its pool or to the application, unless that is done. */
  protected giveBack(): void {
    this.loan?.end();
  }

  /** A plain rollback would not do: a statement that bypasses `connection` would then commit by itself. */
  protected withdraw(): void {
    this.close();
    this.giveBack();
  }

  /** Whether the driver knows that the database's transaction has ended, so that a statement would commit alone. */
  protected get isOutsideTransaction(): boolean {
    // After a deadlock at MySQL, autocommit is still off (P48).
    return this.errors?.isIdle ?? false;
  }

  /** The time limit of Handfast's next statements. */
  protected get patience(): number {
    return Math.max(100, this.#isJoined ? COMMIT_WITHIN : Math.min(COMMIT_WITHIN, this.joining.waitsEnd - now()));
  }

  /** Closes the connection if Handfast's statement takes too long. Behind one of the application, that is no outage. */
  protected limited<T>(statement: Promise<T>, isOccupied = false): Promise<T> {
    return within(statement, isOccupied ? STATEMENTS_WITHIN : this.patience, () => {
      this.close();
      this.isEnded ||= isOccupied;
      return new NoAnswer(isOccupied ? OCCUPIED : "no answer in time");
    });
  }

  protected endedByProgram(): EndedByProgram {
    const text = `the transaction at ${this.name} has ended before the commit; ${USE_WITHIN}`;
    return new EndedByProgram(text, this.joining.work.id);
  }

  /** Throws unless a statement of the application would be a part of the transaction. */
  checkActive(): void {
    if (this.#revokedBy) {
      throw this.#revokedBy;
    }
    if (this.joining.work.phase.is !== "active") {
      throw new HandfastError(`the transaction that ${this.name} had joined has ended; join it again`);
    }
    if (this.isOutsideTransaction) {
      throw this.endedByProgram();
    }
  }

  /** Runs a statement of the application, which must end before the commit. */
  protected statement<T>(run: () => T | Promise<T>): Promise<T> {
    const runIfActive = async (): Promise<T> => {
      this.checkActive();
      return await run();
    };
    return this.#statements.track(runIfActive, (error) => {
      this.joining.work.lastError = error;
      if (answerOf(error)?.number === REFUSED_BY_XA) {
        this.joining.work.fail("a statement", error);
      }
      this.badValue = error instanceof TypeError ? error : this.badValue;
    });
  }

  /** Replaces the methods that would end the transaction, which then cannot commit. A release has no effect. */
  protected refusing(...methods: string[]): Record<PropertyKey, unknown> {
    const refuse = (method: string) => (): never => {
      const remedy = `do not call ${method}(), or ${USE_WITHIN}`;
      const error = new HandfastError(`${this.name} has joined a transaction, which ends it; ${remedy}`);
      throw this.joining.work.fail(`${method}()`, error);
    };
    const all: Record<PropertyKey, unknown> = { release: ignore };
    all[Symbol.dispose] = all[Symbol.asyncDispose] = ignore;
    for (const method of methods) {
      all[method] = refuse(method);
    }
    return all;
  }
}

class NoAnswer extends Error {}

/** A pool has lent a connection on which other code has left a transaction open. */
export class LeftOpen extends JoinError {}

/** Returns an object that behaves as `target` does, except for the `overrides`. */
export function overriding<T extends object>(target: T, overrides: Record<PropertyKey, unknown>): T {
  const proxy: T = new Proxy(target, {
    get(_, key): unknown {
      if (Object.hasOwn(overrides, key)) {
        return overrides[key];
      }
      const value: unknown = Reflect.get(target, key);
      if (typeof value !== "function" || key === "constructor" || Object.hasOwn(target, key)) {
        return value;
      }
      // Native methods and private fields need the target itself, and a chain of calls must not escape to it.
      return (...given: unknown[]): unknown => {
        const result: unknown = Reflect.apply(value, target, given);
        return result === target ? proxy : result;
      };
    },
  });
  return proxy;
}
