// The part of a transaction in a database transaction that the application's framework begins and ends. The server
// supplies the SQL, which inserts the marker row before the work, and later reads what has become of that row.
import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";
import { afterwards, ignore, unlessAborted, within } from "../concurrency.js";
import { afterEnd, closeSocket, observeDrivers, observeNesting, observers } from "../databases/drivers.js";
import { observeStatements, type Connection } from "../databases/drivers.js";
import { answerOf, conditionOf, databaseOf, isFailedRelease, isReleased, type Database } from "../databases/facts.js";
import { PostgresErrors } from "../databases/postgres-errors.js";
import { Savepoints } from "../databases/savepoints.js";
import { EndedByProgram, HandfastError, JoinError, RolledBack, textOf } from "../errors.js";
import { BlameKind, DatabaseErrorStep as Step, EnlistMarker, type Blame, type Enlisted } from "../generated/wire.js";
import type { Anchor } from "./anchors.js";
import { AT_COPY, blame, causesOf, classify, firstErrorOf } from "./blame.js";
import { runBesideOthers, runStatement, type Execute } from "./execute.js";
import { Watch } from "./watch.js";
import type { Work } from "./work.js";

/** MariaDB and MySQL refuse this in a transaction, which stays intact. Outside of one it has no effect on a writer. */
const OUTSIDE_ONLY = "SET TRANSACTION READ WRITE";
const LET_ERRORS_LEAVE =
  "let errors of the database leave the body, and check that the function of within runs its SQL";
const AWAIT_WITHIN =
  "throw instead of calling the ORM's commit or rollback, await within, and put no Promise.race around it";
/** How long a send row may wait on a connection whose cursors the client cannot see. */
const UNOBSERVED_WITHIN = 10_000;
/** The numbers of SQLite, SQL Server and Oracle for a null in a column that takes none. */
const NULL_REFUSED = ["19", "515", "1400"];

/** Whether a client's `within` or a nested transaction has failed as it does if no transaction is open. */
function suggestsEnd(error: unknown): boolean {
  return error instanceof EndedByProgram || (error instanceof JoinError && !error.retryable) || isFailedRelease(error);
}

/**
 * Whether a statement of Handfast has found Prisma's transaction ended. Prisma does not stop a nested write at its
 * timeout or at `$disconnect`, so the rest of that write commits by itself. The text does not reliably tell which.
 */
function showsEndByPrisma(error: unknown): boolean {
  return causesOf(error).some((cause) => (cause as { code?: unknown } | null)?.code === "P2028");
}

export class Within {
  /** From "preparing" on, the transaction is sealed. These stages go on if the program ends it meanwhile. */
  stage: "working" | "preparing" | "closing" | "returned" = "working";
  /** The server may have prepared, so only it can tell the outcome. */
  mayCommit = false;
  /** The blame for a failure of the prepare, which the transaction's end reports. */
  blame: Blame | undefined;
  database: Database | undefined;
  /** The prepare cannot see the marker row, so only the closing SQL finds it absent. */
  needsClosing = false;
  /** The probe after a failed body has got an answer, so a socket's error in that body was another service's. */
  isConnected = false;
  /** The program has reported a commit, but the database's transaction was still open. */
  isLeftOpen = false;
  errors: PostgresErrors | undefined;
  readonly watch: Watch;
  /** The SQL function has returned a promise of Prisma. */
  isPrisma = false;
  /** The errors of the script's `undo`, which can show that rows are stored. */
  readonly undoErrors: unknown[] = [];
  /** The failure after which the session was ended. The framework then reports only that its rollback has failed. */
  endedAfter: unknown;
  /** The caller's async context, in which a SQL function may look for its transaction, as with Sequelize's CLS. */
  readonly #context = new AsyncResource("handfast.within");
  #enlisted: Enlisted | undefined;
  #aborting: Promise<void> | undefined;
  /** The driver's connection on which the opening SQL has run, if that was seen. */
  #connection: Connection | undefined;
  /** Has the savepoints of postgres.js. A row counts as placed there when it has been written. */
  #standIn: Connection | undefined;
  /** What the body's further statements on that connection throw. */
  #refusal: Error | undefined;

  /** `endsAhead`: the transaction ends with `within`, while the database's transaction is still open. */
  constructor(
    private readonly work: Work,
    readonly name: string,
    private readonly execute: Execute,
    readonly endsAhead: boolean,
    private readonly anchor: Anchor | undefined,
  ) {
    this.watch = new Watch(work, this);
  }

  /** Returns the opening SQL. */
  async enlist(): Promise<string[]> {
    try {
      const { session } = await this.work.begin();
      const enlisted = await this.work.joins.enlist(session, this.name, EnlistMarker.WITHIN, this.anchor?.values);
      await this.anchor?.noteEnlisted(session, enlisted.resource);
      [this.#enlisted, this.needsClosing] = [enlisted, enlisted.needsClosing];
      this.database = databaseOf(enlisted.resource.kind);
      return enlisted.sql;
    } catch (error) {
      await this.anchor?.unset();
      throw error;
    }
  }

  /** Runs the opening SQL. No message is the cause of its failure. */
  async open(statements: string[]): Promise<void> {
    try {
      await this.anchor?.confirm();
      for (const sql of this.#enlisted?.script?.settings ?? []) {
        await this.run([sql]).catch(ignore);
      }
      observeDrivers(this.name, this.database === "sqlite");
      for (const sql of statements) {
        const find = (connection: Connection | undefined, text: string): void => {
          this.#connection ??= text.includes(sql) ? connection : undefined;
        };
        await observers.run(find, () => this.run([sql]));
      }
    } catch (cause) {
      // The application may look for the driver's own error, in order to retry after a conflict.
      const verdict = await classify(cause, Step.OPEN, this.work);
      if (verdict?.retryable ?? (cause instanceof JoinError && cause.retryable)) {
        throw cause;
      }
      const remedy = `give within a function that runs plain SQL in an open transaction at ${this.name}, not on a pool`;
      const problem = errorAtCopy(cause) ?? `${textOf(cause)}; ${verdict?.advice ? verdict.advice : remedy}`;
      throw new JoinError(`${this.name} cannot join: ${problem}`, { cause });
    }
  }

  get observed(): Connection | undefined {
    return this.#connection ?? this.#standIn;
  }

  /** Takes the ORM's transaction that a worker's adapter has given, in order to see its nested ones. */
  follow(orm: { constructor?: { prototype: unknown }; savepoint?: unknown; unsafe?: unknown }): void {
    // Prisma's proxy hides its prototype.
    observeNesting(orm.constructor?.prototype);
    if (!this.#connection && orm.unsafe && orm.savepoint) {
      Savepoints.of((this.#standIn = {})).follow(orm as never);
    }
  }

  get rowSql(): string {
    return this.#enlisted?.script?.send.join("; ") ?? "";
  }

  /** The statement of a send row violates a constraint if the marker row is gone (P250). */
  async writeRow(sql: string): Promise<void> {
    const [{ execute, work }, observer] = [this, observers.getStore() ?? ignore];
    const writing = this.#context.runInAsyncScope(() => observers.run(observer, runBesideOthers, execute, sql));
    const late = (): Error =>
      new HandfastError(`a send has got no turn on the connection to ${this.name}; read the rows of a cursor first`);
    const ended = afterwards(unlessAborted(writing, [work.interrupt]), () => {
      if (this.#standIn) {
        Savepoints.of(this.#standIn).note(sql);
      }
    });
    await within(ended, this.#connection ? work.millisecondsLeft : UNOBSERVED_WITHIN, late).catch((cause: unknown) => {
      const answers = causesOf(cause).map(answerOf);
      const isGone = answers.some((it) => it?.sqlstate?.startsWith("23") ?? NULL_REFUSED.includes(it?.number ?? ""));
      throw isGone ? this.#reject(cause) : cause;
    });
  }

  /** Runs the body so that its statements can be refused, in all branches of its async context. */
  guard<T>(body: () => T): T {
    const [own, { worker }] = [this.#connection, this.work];
    this.errors = this.database === "postgres" && own?.connection ? PostgresErrors.of(own.connection) : undefined;
    if (!own || this.endsAhead) {
      return body();
    }
    if (this.database === "sqlite") {
      observeStatements(own);
    } else if (this.errors && worker) {
      // The statements that pg has queued would commit by themselves.
      this.errors.onEnd = (hasStored) => { closeSocket(own, this.#noteEndByHandler(hasStored)); };
    }
    return observers.run((connection = own) => {
      const hasLeftSqlite = worker && this.stage === "working" && (own.inTransaction ?? own.isTransaction) === false;
      if (connection === own && (this.#refusal ?? hasLeftSqlite)) {
        throw this.#refusal ?? this.#noteEndByHandler(false);
      }
    }, body);
  }

  #noteEndByHandler(hasStored: boolean): Error {
    const problem = `the handler has ended the transaction at ${this.name}; return to commit, and throw to roll back`;
    return (this.#refusal = hasStored ? this.#reject(undefined) : new EndedByProgram(problem, this.work.id));
  }

  /** Returns what to throw for an error of the body. After a swallowed deadlock, statements commit alone (P129). */
  async errorFor(error: unknown): Promise<unknown> {
    // A script that rolls back has turned autocommit off.
    if (this.database !== "mysql" || this.#enlisted?.script?.rollBack.length || !causesOf(error).some(suggestsEnd)) {
      return error;
    }
    return this.run([OUTSIDE_ONLY]).then(() => this.#reject(error), () => error);
  }

  /** Follows a body that cannot commit. Throws if Prisma has ended its transaction, so that rows may be stored. */
  async probeAfterBody(failure: unknown): Promise<void> {
    try {
      await this.probe();
      this.isConnected = true;
    } catch (cause) {
      this.isConnected = causesOf(cause).some(answerOf);
      if (showsEndByPrisma(cause)) {
        const error = this.#rejectForPrisma(failure ?? cause);
        await this.work.newEnding()?.rollBackAhead();
        throw this.watch.isOver && failure instanceof Error ? failure : error;
      }
    }
  }

  /** Follows a group's failure. If an earlier call has ended the ORM's transaction, later ones have committed alone. */
  async rejectIfEndedBefore(error: unknown): Promise<void> {
    const causes = causesOf(error);
    // A script that rolls back has turned autocommit off. TypeORM hides why it has released its connection.
    if (this.#enlisted?.script?.rollBack.length || causes.some(isReleased)) {
      return;
    }
    // A deadlock removes the marker row too, and only PostgreSQL then refuses the probe.
    if (this.database === "postgres" || !(await classify(causes.find(answerOf), Step.WORK, this.work))?.retryable) {
      await this.rejectIfGone(await this.work.newEnding()?.checkMarker());
    }
  }

  /** Whether the server has a way to end the session. */
  get canAbort(): boolean {
    return Boolean(this.#enlisted?.script?.abort.length);
  }

  /**
   * Precedes the framework's rollback. A timer or a branch of `Promise.all` may outlive the body, and most ORMs would
   * pass its statements on. So a worker ends the session. SQLite has none, and refuses them instead.
   */
  async fail(failure: unknown): Promise<void> {
    if (this.database === "sqlite") {
      this.#refusal = new RolledBack(`within has failed, so its body can no longer use ${this.name}`, this.work.id);
    } else if (this.work.worker) {
      for (const sql of this.#aborting ? [] : (this.#enlisted?.script?.undo ?? [])) {
        await this.run([sql]).catch((error: unknown) => this.undoErrors.push(...causesOf(error)));
      }
      await this.abort(failure);
    }
  }

  /** Ends the session, which frees its locks. */
  async abort(failure: unknown): Promise<void> {
    if (this.canAbort) {
      this.endedAfter ??= failure;
      // Without a listener, the driver's event would end the process.
      this.#connection?.on?.("error", ignore);
      await (this.#aborting ??= this.#runAbort(this.#enlisted?.script?.abort ?? []));
    }
  }

  async #runAbort(statements: string[]): Promise<void> {
    // No other statement can come between the parts of one text, but some drivers refuse such a text.
    for (const sql of new Set([statements.join("; "), ...statements])) {
      await this.run([sql]).catch(ignore);
    }
    // An ORM that has ended its transaction runs none of these, and its pool would lend the session with the guards.
    closeSocket(this.#connection);
  }

  /** Like `close` after a failed prepare, whose blame stays unless this rejects. */
  async rejectIfGone(statements: string[] | undefined): Promise<void> {
    const { blame: before } = this;
    if (statements?.length !== 0) {
      await this.close(statements).catch((error: unknown) => {
        if (error instanceof EndedByProgram) {
          throw error;
        }
        this.blame = before;
      });
    }
  }

  /** Runs the closing SQL. It is undefined if the server has not found the marker row. */
  async close(statements: string[] | undefined): Promise<void> {
    if (!statements) {
      // The probe may wait on a connection that is in other use by now, and the program may end before it answers.
      this.#reject(undefined);
      throw this.#refusal ? this.#reject(this.#refusal) : await this.#withoutMarker();
    }
    await this.run(this.anchor?.closing(statements) ?? statements).catch(async (cause: unknown) => {
      // Unless it needs the closing SQL, the server has found the marker row open after the body.
      throw await (this.needsClosing ? this.#closingError(cause) : this.#failure(cause));
    });
  }

  /** Lifts the guards of a worker's transaction. At MySQL that commits, so it follows the ORM's hooks if it can. */
  async commit(): Promise<void> {
    const statements = this.#enlisted?.script?.commit ?? [];
    if (this.errors && this.work.worker) {
      this.errors.onEnd = undefined;
    } else if (this.#connection && this.database === "mysql" && statements.length > 0) {
      afterEnd.set(this.#connection, statements);
      return;
    }
    await this.run(statements).catch(async (cause: unknown) => {
      throw await this.#failure(cause);
    });
  }

  async #closingError(cause: unknown): Promise<RolledBack> {
    if (showsEndByPrisma(cause)) {
      return this.#rejectForPrisma(cause);
    }
    // At SQLite, a lock conflict shows that the transaction has ended, and the probe is harmless.
    const verdict = this.database === "odbc" ? await classify(cause, Step.COMMIT, this.work) : undefined;
    // A deadlock or a timeout says nothing about the marker row, although the probe would work.
    if (verdict?.retryable ?? causesOf(cause).some((each) => conditionOf(each, true))) {
      return this.#failure(cause);
    }
    // The probe would fail at a database that aborts its transaction at an error.
    return verdict?.endedByProgram ? this.#reject(cause) : this.#withoutMarker(cause);
  }

  get #problem(): string {
    return `the transaction at ${this.name} has failed or ended before within could finish`;
  }

  async #failure(cause: unknown): Promise<RolledBack> {
    const [atCopy, idleTimeout] = [errorAtCopy(cause), this.errors?.idleTimeout];
    const isOutage = !atCopy && (await classify(cause, Step.WORK, this.work))?.blame?.kind === BlameKind.OUTAGE;
    const remedy = isOutage || atCopy || idleTimeout ? "" : "; to go on after an error, use a savepoint";
    const text = `${this.#problem} (${textOf(idleTimeout ?? firstErrorOf(cause))})${remedy}`;
    const told = atCopy ?? (this.work.queues.hasCiphertext ? this.#problem : text);
    this.blame = blame(isOutage ? BlameKind.OUTAGE : BlameKind.UNKNOWN, told);
    return new RolledBack(`rolled back: ${text}`, this.work.id, { cause, retryable: isOutage });
  }

  /** If the connection still runs statements, those after the loss of the marker row may have committed alone. */
  async #withoutMarker(failure?: unknown): Promise<RolledBack> {
    try {
      await this.probe();
    } catch (error) {
      if (showsEndByPrisma(error)) {
        return this.#rejectForPrisma(error);
      }
      // TypeORM has one error after its own rollback, which a write may have followed, and after a lost session. The
      // server knows only of an outage.
      const isAmbiguous = failure === undefined && causesOf(error).some(isReleased);
      if (isAmbiguous && (await this.work.newEnding()?.isMarkerOpen()) === false) {
        const problem = `TypeORM has rolled back or lost its connection to ${this.name} during the body of within`;
        return this.#reject(error, problem, "if the database has ended the session, return the dead letters");
      }
      return this.#failure(failure ?? error);
    }
    return this.#reject(failure);
  }

  rejectOutlived(cause: unknown): EndedByProgram {
    return this.#reject(cause, `the body of within has outlived its transaction at ${this.name}`, AWAIT_WITHIN);
  }

  #rejectForPrisma(cause: unknown): EndedByProgram {
    const problem = `Prisma has ended the transaction at ${this.name} during within, as at its timeout or $disconnect`;
    const remedy = "give $transaction a timeout that the body never reaches, and await hf.close() before $disconnect()";
    return this.#reject(cause, problem, remedy);
  }

  #reject(cause: unknown, problem = this.#problem, remedy = LET_ERRORS_LEAVE): EndedByProgram {
    const effect = "Later statements may have committed, nothing was sent, and any received messages are dead-lettered";
    const reason = `${problem}. ${effect}; ${remedy}`;
    this.blame = blame(BlameKind.REJECT, reason);
    return new EndedByProgram(reason, this.work.id, { cause });
  }

  /** Runs the server's statement that shows whether the connection works. */
  probe(): Promise<void> {
    return this.run([this.#enlisted?.probe ?? ""]);
  }

  /** Each statement gets a tick, which keeps it out of a batch of Prisma also if the function hides its promise. */
  async run(statements: string[]): Promise<void> {
    for (const sql of statements) {
      await setImmediate();
      const [{ execute }, observer] = [this, observers.getStore() ?? ignore];
      const isPrisma = await this.#context.runInAsyncScope(() => observers.run(observer, runStatement, execute, sql));
      this.isPrisma ||= isPrisma;
    }
  }
}

/** The probe's error at a copy of the database, which the server looks for in a blame (P161). ORMs may wrap it. */
function errorAtCopy(error: unknown): string | undefined {
  return AT_COPY.exec(causesOf(error).map(textOf).join(" "))?.[0];
}
