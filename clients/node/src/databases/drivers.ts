// Sees the statements that an ORM passes to pg, mysql2, better-sqlite3 or node:sqlite. An ORM hides its connection, and
// these drivers have no hooks, so this wraps their methods. A driver that is a part of a bundle is not found.
import { AsyncLocalStorage } from "node:async_hooks";
import type { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import type { Duplex } from "node:stream";
import { ignore } from "../concurrency.js";

/** Each driver's connection has some of these. */
export interface Connection extends Partial<Pick<EventEmitter, "on">> {
  connection?: EventEmitter & { stream: Duplex };
  stream?: Duplex;
  query?(sql: string, done: (error: unknown) => void): unknown;
  prepare?(sql: string): unknown;
  inTransaction?: boolean;
  isTransaction?: boolean;
}

/** Is called before a statement, which it refuses by throwing. A prepared one of node:sqlite has no `connection`. */
type Observer = (connection: Connection | undefined, sql: string) => void;
type Methods = Record<string, (this: Connection & { database?: Connection }, ...given: unknown[]) => unknown>;

const FILES = /\/(?:pg\/lib\/client|mysql2\/lib\/base\/connection|better-sqlite3\/lib\/[\w-]+)\.js$/;
const [OF_CONNECTIONS, OF_STATEMENTS] = [["query", "execute", "exec", "prepare"], ["run", "get", "all", "iterate"]];
const END = /^\s*(?:\/\*.*?\*\/\s*)*(?:COMMIT|ROLLBACK)\b(?!(?:\s+WORK)?\s+TO\b)/is;

export const observers = new AsyncLocalStorage<Observer>();
/** Statements that mysql2 is to queue directly behind the next COMMIT or ROLLBACK of a connection. */
export const afterEnd = new WeakMap<Connection, string[]>();
const [wrapped, searched] = [new WeakSet<object>(), new Set<string>()];

/** Wraps the drivers that are loaded at the first use of a resource. */
export function observeDrivers(resource: string, isSqlite: boolean): void {
  if (!searched.has(resource)) {
    searched.add(resource);
    const { cache } = createRequire(process.execPath);
    const paths = Object.keys(cache).filter((path) => FILES.test(path.replaceAll("\\", "/")));
    const drivers = paths.map((path): unknown => cache[path]?.exports);
    for (const driver of isSqlite ? [...drivers, process.getBuiltinModule("node:sqlite").DatabaseSync] : drivers) {
      wrap((driver as { prototype?: Methods } | undefined)?.prototype ?? {}, OF_CONNECTIONS);
    }
  }
}

/** Wraps the class of SQLite's prepared statements, which better-sqlite3 does not export. */
export function observeStatements(connection: Connection): void {
  wrap(Object.getPrototypeOf(connection.prepare?.("SELECT 1")) as Methods, OF_STATEMENTS);
}

export function closeSocket(connection: Connection | undefined, error?: Error): void {
  connection?.on?.("error", ignore);
  (connection?.stream ?? connection?.connection?.stream)?.destroy(error);
}

function wrap(prototype: Methods, names: string[]): void {
  for (const name of wrapped.has(prototype) ? [] : names.filter((each) => each in prototype)) {
    const original = prototype[name];
    prototype[name] = function (...given) {
      const { text, sql = text ?? given[0] } = Object(given[0]) as Record<string, unknown>;
      observers.getStore()?.(names === OF_STATEMENTS ? this.database : this, typeof sql === "string" ? sql : "");
      const [result, following] = [original?.apply(this, given), afterEnd.get(this)];
      if (following && END.test(String(sql))) {
        afterEnd.delete(this);
        following.forEach((each) => this.query?.(each, (error) => { closeSocket(error ? this : undefined); }));
      }
      return result;
    };
  }
  wrapped.add(prototype);
}
