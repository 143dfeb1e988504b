// Follows the savepoints of a connection, so that a send is not undone by one of another task. Concurrent tasks share
// the connection, and the async context shows whether a send is inside the callback of an ORM's nested transaction.
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { afterwards } from "../concurrency.js";
import type { Connection } from "./drivers.js";

type Method = (...given: unknown[]) => unknown;

/** A call of an ORM's nested transaction. It is "over" also if the program ends it by hand, outside of a callback. */
interface Nesting {
  stage: "starting" | "running" | "over";
  outer: Nesting | undefined;
}

interface Savepoint {
  name: string;
  nesting: Nesting | undefined;
  /** The bytes that the socket had read at the statement. A call cannot be behind its `await` until there are more. */
  bytesRead: number | undefined;
  /** Are called at a rollback to it. */
  onRollback: (() => void)[];
}

const CONTROL =
  /^\s*(?:\/\*.*?\*\/\s*)*(BEGIN|START|COMMIT|SAVEPOINT|RELEASE|ROLLBACK)\b(?:\s+(?:WORK|TRANSACTION)\b)?(.*)/is;
const NAME = /^(?:\s+TO\b)?(?:\s+SAVEPOINT\b)?\s*["`]?([^\s;"`]*)/i;

const nestings = new AsyncLocalStorage<Nesting>();
const known = new WeakMap<Connection, Savepoints>();

export class Savepoints {
  open: Savepoint[] = [];
  /** Each function is called when the driver gets a text with its statement. */
  readonly awaited = new Map<string, () => void>();

  private constructor(private readonly connection: Connection) {
    known.set(connection, this);
  }

  static of(connection: Connection): Savepoints {
    return known.get(connection) ?? new Savepoints(connection);
  }

  /** Whether the calling task is inside it. Without other evidence, whatever follows its statement is. */
  isOwn({ nesting, bytesRead }: Savepoint): boolean {
    if (!nesting || nesting.stage === "over") {
      return bytesRead === undefined || bytesRead !== this.#bytesRead;
    }
    let own = nestings.getStore();
    while (own && own !== nesting) {
      own = own.outer;
    }
    return own !== undefined;
  }

  /** Takes a statement in the order in which the driver runs it. */
  note(sql: string): void {
    const [, word, rest = ""] = CONTROL.exec(sql) ?? [];
    if (word === undefined) {
      this.awaited.entries().find(([statement]) => sql.includes(statement))?.[1]();
      return;
    }
    const [verb, name] = [word.toUpperCase(), NAME.exec(rest)?.[1]?.toLowerCase() ?? ""];
    const index = this.open.findLastIndex((savepoint) => savepoint.name === name);
    if (verb === "SAVEPOINT") {
      const nesting = nestings.getStore()?.stage === "starting" ? nestings.getStore() : undefined;
      this.open.push({ name, nesting, bytesRead: this.#bytesRead, onRollback: [] });
    } else if (verb === "RELEASE") {
      this.open.length = index < 0 ? this.open.length : index;
    } else if (verb !== "ROLLBACK" || !/^\s+TO\b/i.test(rest)) {
      this.open = [];
    } else if (index >= 0) {
      this.open.length = index + 1;
      this.open[index]?.onRollback.splice(0).forEach((notify) => { notify(); });
    }
  }

  /** The statements of postgres.js are not observed, so this follows the method `savepoint` of its transaction. */
  follow(sql: { savepoint: Method }): void {
    const { savepoint } = sql;
    sql.savepoint = (...given) => nest((marked) => {
      const [name, callback] = [randomUUID(), marked.pop() as Method];
      this.note(`SAVEPOINT ${name}`);
      const ended = savepoint(...marked, (inner: typeof sql) => (this.follow(inner), callback(inner)));
      const note = (verb: string) => (): void => { this.note(`${verb} ${name}`); };
      (ended as Promise<unknown>).then(note("RELEASE"), note("ROLLBACK TO"));
      return ended;
    }, given);
  }

  get #bytesRead(): number | undefined {
    return (this.connection.stream ?? this.connection.connection?.stream)?.bytesRead;
  }
}

/** Runs an ORM's method for nested transactions, whose arguments may have a callback. */
export function nest(method: (given: unknown[]) => unknown, given: unknown[]): unknown {
  const nesting: Nesting = { stage: "starting", outer: nestings.getStore() };
  const end = (): void => { nesting.stage = "over"; };
  const marked = (callback: Method) => function (this: unknown, ...inner: unknown[]) {
    nesting.stage = "running";
    const result = nestings.run(nesting, () => callback.apply(this, inner));
    nesting.stage = typeof (result as PromiseLike<unknown> | undefined)?.then === "function" ? "running" : "over";
    return result;
  };
  const values = given.map((each) => (typeof each === "function" ? marked(each as Method) : each));
  const result = nestings.run(nesting, method, values);
  return result instanceof Promise ? afterwards(result, end) : (end(), result);
}
