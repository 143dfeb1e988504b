// Sees the statements that an ORM passes to pg, better-sqlite3 or node:sqlite. An ORM hides its connection, and none of
// these drivers has a hook, so this wraps their methods. A driver that is a part of a bundle is not found.
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";
import type { Database } from "./facts.js";

/** Is called before a statement, which it refuses by throwing. A prepared one of node:sqlite has no `connection`. */
type Observer = (connection: object | undefined, sql: string) => void;
type Methods = Record<string, (this: { database?: object }, ...given: unknown[]) => unknown>;

const FILES = /[\\/](?:pg[\\/]lib[\\/]client|better-sqlite3[\\/]lib[\\/][\w-]+)\.js$/;
const OF_STATEMENTS = ["run", "get", "all", "iterate"];

export const observers = new AsyncLocalStorage<Observer>();
const [wrapped, searched] = [new WeakSet<object>(), new Set<string>()];

/** Wraps the drivers that are loaded at the first use of a resource. */
export function observeDrivers(database: Database | undefined, name: string): void {
  if ((database === "postgres" || database === "sqlite") && !searched.has(name + database)) {
    searched.add(name + database);
    const modules = Object.entries(createRequire(process.execPath).cache).filter(([path]) => FILES.test(path));
    const builtIn = database === "sqlite" ? [process.getBuiltinModule("node:sqlite").DatabaseSync] : [];
    for (const driver of [...builtIn, ...modules.map(([, module]): unknown => module?.exports)]) {
      wrap((driver as { prototype?: Methods } | undefined)?.prototype ?? {}, ["query", "exec", "prepare"]);
    }
  }
}

/** Wraps the class of SQLite's prepared statements, which better-sqlite3 does not export. */
export function observeStatements(connection: object): void {
  wrap(Object.getPrototypeOf((connection as Methods).prepare?.("SELECT 1")) as Methods, OF_STATEMENTS);
}

export function isSqliteIdle(connection: object): boolean {
  return (Reflect.get(connection, "inTransaction") ?? Reflect.get(connection, "isTransaction")) === false;
}

function wrap(prototype: Methods, names: string[]): void {
  for (const name of wrapped.has(prototype) ? [] : names.filter((each) => each in prototype)) {
    const original = prototype[name];
    prototype[name] = function (...given) {
      const sql = (given[0] as { text?: unknown } | null | undefined)?.text ?? given[0];
      observers.getStore()?.(names === OF_STATEMENTS ? this.database : this, typeof sql === "string" ? sql : "");
      return original?.apply(this, given);
    };
  }
  wrapped.add(prototype);
}
