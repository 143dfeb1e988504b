// Sees the statements that an ORM passes to pg, mysql2, better-sqlite3 or node:sqlite. An ORM hides its connection, and
// these drivers have no hooks, so this wraps their methods. A driver that is a part of a bundle is not found.
// It also wraps the methods with which ORMs nest transactions.
import { AsyncLocalStorage } from "node:async_hooks";
import type { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { ignore } from "../concurrency.js";
import { nest, Savepoints } from "./savepoints.js";

/** Each driver's connection has some of these. */
export interface Connection extends Partial<Pick<EventEmitter, "on">> {
  connection?: EventEmitter & { stream: Socket };
  stream?: Socket;
  query?(sql: string, done: (error: unknown) => void): unknown;
  prepare?(sql: string): unknown;
  inTransaction?: boolean;
  isTransaction?: boolean;
  /** The running and the waiting statements of pg, and those of mysql2. */
  _activeQuery?: object | null;
  _queryQueue?: object[];
  _command?: object | null;
  _commands?: { toArray(): object[] };
}

/** Is called before a statement, which it refuses by throwing. A prepared one of node:sqlite has no `connection`. */
type Observer = (connection: Connection | undefined, sql: string) => void;
type Methods = Record<string, (this: Connection & { database?: Connection }, ...given: unknown[]) => unknown>;

const FILES = /\/(?:pg\/lib\/client|mysql2\/lib\/base\/connection|better-sqlite3\/lib\/[\w-]+)\.js$/;
const ORM_FILES =
  /\/(?:knex\/lib\/execution\/transaction|typeorm\/entity-manager\/EntityManager|sequelize\/lib\/sequelize)\.js$/;
/** The first is Knex's, and the last Prisma's. */
const NESTING = ["_evaluateContainer", "transaction", "$transaction"];
const [OF_CONNECTIONS, OF_STATEMENTS] = [["query", "execute", "exec", "prepare"], ["run", "get", "all", "iterate"]];
const END = /^\s*(?:\/\*.*?\*\/\s*)*(?:COMMIT|ROLLBACK)\b(?!(?:\s+WORK)?\s+TO\b)/is;

export const observers = new AsyncLocalStorage<Observer>();
/** Statements that mysql2 is to queue directly behind the next COMMIT or ROLLBACK of a connection. */
export const afterEnd = new WeakMap<Connection, string[]>();
const [wrapped, nesting, searched] = [new WeakSet<object>(), new WeakSet<object>(), new Set<string>()];

/** Wraps the drivers and ORMs that are loaded at the first use of a resource. */
export function observeDrivers(resource: string, isSqlite: boolean): void {
  if (!searched.has(resource)) {
    searched.add(resource);
    const { cache } = createRequire(process.execPath);
    const loaded = (files: RegExp): unknown[] =>
      Object.keys(cache).filter((it) => files.test(it.replaceAll("\\", "/"))).map((it): unknown => cache[it]?.exports);
    const drivers = loaded(FILES);
    for (const driver of isSqlite ? [...drivers, process.getBuiltinModule("node:sqlite").DatabaseSync] : drivers) {
      wrap((driver as { prototype?: Methods } | undefined)?.prototype ?? {}, OF_CONNECTIONS);
    }
    for (const orm of loaded(ORM_FILES) as { prototype?: object; EntityManager?: { prototype: object } }[]) {
      observeNesting((orm.EntityManager ?? orm).prototype);
    }
  }
}

/** Wraps the class of a connection of pg or mysql2, before its transaction begins. */
export function observeConnection(connection: Connection): void {
  wrap(ownersOf(connection, "query").at(-1) ?? {}, OF_CONNECTIONS);
  Savepoints.of(connection).open = [];
}

/** Wraps the method with which a class of an ORM nests transactions. */
export function observeNesting(prototype: unknown): void {
  for (const name of NESTING) {
    const [owner] = ownersOf(prototype, name);
    const original = owner?.[name];
    if (owner && typeof original === "function" && !nesting.has(original)) {
      nesting.add((owner[name] = function (...given) {
        return nest((marked) => original.apply(this, marked), given);
      }));
    }
  }
}

/** Whether a cursor or a stream has the connection, so that a statement would wait until the program has read it. */
export function isReading({ _activeQuery, _queryQueue = [], _command, _commands }: Connection = {}): boolean {
  const isStream = (command: { onResult?: unknown }): boolean => "_rows" in command && !command.onResult;
  return [_activeQuery, ..._queryQueue].some((query) => query && "read" in query) ||
    [_command, ...(_commands?.toArray() ?? [])].some((command) => command && isStream(command));
}

/** Returns the objects in a chain of prototypes that have the method. */
function ownersOf(object: unknown, name: string): Methods[] {
  const inherited = object ? ownersOf(Object.getPrototypeOf(object), name) : [];
  return object && Object.hasOwn(object, name) ? [object as Methods, ...inherited] : inherited;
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
      if (names === OF_CONNECTIONS && typeof sql === "string") {
        Savepoints.of(this).note(sql);
      }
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
