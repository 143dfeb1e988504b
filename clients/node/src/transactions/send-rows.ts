// Writes a row for each send in each joined database, so that a rollback to a savepoint undoes the send (P250).
//
// A send names no row if that would be inside another task's savepoint, or behind an open cursor. If a savepoint of its
// own then rolls back, the transaction fails.
import { setImmediate } from "node:timers/promises";
import { ignore } from "../concurrency.js";
import { isReading, type Connection } from "../databases/drivers.js";
import { answerOf, isIterating } from "../databases/facts.js";
import { Savepoints } from "../databases/savepoints.js";
import { HandfastError } from "../errors.js";
import type * as wire from "../generated/wire.js";
import type { Draft } from "../messages.js";
import { causesOf } from "./blame.js";
import type { Work } from "./work.js";

const CANNOT_UNDO =
  "a savepoint has rolled back, and cannot undo a send that ran beside a cursor, a stream or another nested " +
  "transaction, or was not awaited; read the rows first, and await each send and nested transaction in turn";
/** PostgreSQL's error for a statement between a failed one and the rollback. */
const ABORTED = "25P02";

/** A database that takes rows. */
export interface RowWriter {
  readonly name: string;
  readonly database: string | undefined;
  /** The driver's connection, if its statements are observed. */
  readonly observed: Connection | undefined;
  /** The script's `send`, as one text. */
  readonly rowSql: string;
  /** Passes the statement on before it returns. */
  writeRow(sql: string): Promise<unknown>;
}

interface Target {
  writer: RowWriter;
  first: number;
  /** The latest write, until it has ended. */
  writing?: Promise<unknown>;
}

/** What the writes of one send share. */
interface Row {
  number: number;
  isLeftOut: boolean;
  /** A savepoint of its own has rolled back. */
  isUndone: boolean;
}

export class SendRows {
  readonly #targets: Target[] = [];
  readonly #running = new Map<Row, Promise<unknown>>();
  #last = 0;

  constructor(private readonly work: Work) {}

  /** For the commit request. The server takes a number whose row was skipped as undone. */
  get written(): wire.SendRows[] {
    const used = this.#targets.filter(({ first }) => first <= this.#last);
    return used.map(({ writer, first }) => ({ resource: writer.name, first, last: this.#last }));
  }

  /**
   * The end of the running sends that a savepoint has undone, if there are any. They do not count as calls that were
   * not awaited: `Promise.all` leaves them behind if a statement beside them fails.
   */
  get undoneSends(): Promise<unknown> | undefined {
    const ends = [...this.#running].filter(([row]) => row.isUndone).map(([, end]) => end);
    return ends.length === 0 ? undefined : Promise.all(ends).then(() => setImmediate());
  }

  add(writer: RowWriter): void {
    if (this.work.dependent === 0) {
      this.#targets.push({ writer, first: this.#last + 1 });
    }
  }

  /** Starts the writes at once, and runs `send` in its turn, while they are under way. */
  async around<T>(drafts: Draft[], send: () => Promise<T>): Promise<T> {
    const { work } = this;
    if (this.#targets.length === 0 || drafts.length === 0) {
      return work.turns.run(send);
    }
    work.checkActive();
    const row = { number: ++this.#last, isLeftOut: false, isUndone: false };
    const writes = this.#targets.map((target) => this.#write(target, row));
    const sending = work.turns.run(async () => {
      await Promise.all(writes.map(({ placed }) => placed));
      drafts.forEach((draft) => (draft.sendRow = row.isLeftOut && !row.isUndone ? 0 : row.number));
      return send();
    });
    const written = writes.map((write) => write.written);
    const ended = Promise.allSettled([...written, sending]);
    this.#running.set(row, ended);
    await ended;
    this.#running.delete(row);
    await Promise.all(written);
    return sending;
  }

  /** `placed` resolves once it is known whether the row counts. */
  #write(target: Target, row: Row): { placed: Promise<unknown>; written: Promise<unknown> } {
    const [{ work }, { writer, writer: { observed, database }, writing }] = [this, target];
    const savepoints = observed && Savepoints.of(observed);
    const own = savepoints?.open.filter((each) => savepoints.isOwn(each)) ?? [];
    const sql = writer.rowSql.replaceAll("{row}", row.number.toString(16).padStart(8, "0"));
    const { promise: placed, resolve } = Promise.withResolvers<undefined>();
    let stage: "due" | "issued" | "placed" = "due";
    const onRollback = (): void => {
      if (row.isLeftOut || stage === "issued") {
        work.fail("a send", new HandfastError(CANNOT_UNDO));
      }
      row.isUndone = true;
    };
    own.forEach((each) => each.onRollback.push(onRollback));
    const isMisplaced = (): boolean =>
      savepoints !== undefined && (savepoints.open.some((each) => !own.includes(each)) || isReading(observed));
    // A nested transaction in which a statement has failed is about to roll back, so the row need not be written.
    const isInNested = (): boolean => row.isLeftOut || own.some(({ nesting }) => nesting?.stage === "running");
    const issue = async (): Promise<void> => {
      row.isLeftOut ||= isMisplaced();
      if (row.isUndone || row.isLeftOut) {
        return;
      }
      work.checkActive();
      stage = "issued";
      // An ORM takes a while to reach its driver, and other statements can come first.
      savepoints?.awaited.set(sql, () => {
        stage = "placed";
        row.isLeftOut ||= isMisplaced();
        savepoints.awaited.delete(sql);
        (database === "sqlite" ? ignore : resolve)(undefined);
      });
      try {
        await writer.writeRow(sql);
      } catch (error) {
        if (causesOf(error).some(isIterating)) {
          row.isLeftOut = true;
        } else if (!isInNested() || !causesOf(error).some((each) => answerOf(each)?.sqlstate === ABORTED)) {
          throw work.fail("a send", error);
        }
      } finally {
        // Prisma reports success for a statement that it has skipped.
        row.isLeftOut ||= savepoints?.awaited.delete(sql) ?? false;
      }
    };
    // pg deprecates its queue of statements.
    const written = writing && observed && database === "postgres" ? writing.then(issue) : issue();
    const ended = (target.writing = written.catch(ignore).then(() => {
      target.writing = target.writing === ended ? undefined : target.writing;
      resolve(undefined);
    }));
    return { placed: savepoints ? placed : Promise.resolve(), written };
  }
}
