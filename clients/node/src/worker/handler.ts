// A registered handler with its validated options.
import { asCount, asFunction, asOptions, asSelector, BATCH_MAX } from "../arguments.js";
import { isPlainObject, optional, typeOf } from "../arguments.js";
import { asIsolation, isConnectionPool, type Joined, type JoinOptions } from "../databases/join.js";
import { asQueue } from "../names.js";
import type { Received } from "../received.js";
import { TIMEOUT } from "../transactions/work.js";
import type { Adapter } from "./adapter.js";
import type { HandlerTransaction } from "./call.js";
import type { ConnectionSource } from "./connections.js";
import { PREFETCH_MAX } from "./depth.js";
import { firstGroupSize, type GroupSize } from "./policy.js";

/** For all handlers of a worker together, because a client's number of receives is limited. */
export const CONCURRENCY_MAX = 1_000;
/** The server's limit. */
export const TIMEOUT_MAX = 24 * 3_600_000;
const OPTIONS = [
  "concurrency", "batch", "commitEvery", "prefetch", "timeout", "selector", "join", "isolation", "within",
] as const;

export interface HandlerOptions<
  Batch = number,
  Sources = Record<string, ConnectionSource>,
  Name extends string = string,
  Db = unknown,
> {
  /** How many transactions run at a time. The default is 1. */
  concurrency?: number;
  /** Passes an array of up to so many messages, at most 1,000, which share one transaction. */
  batch?: Batch;
  /**
   * With a backlog, up to so many successive calls share one transaction, at most 1,000. If one fails, all run again
   * singly. The default is 1. Not with `batch` or `prefetch`, nor for a handler that calls other systems or relies on
   * `SET LOCAL` or `now()`.
   */
  commitEvery?: number;
  /**
   * With a backlog, each concurrent transaction is followed by up to so many that have received already, at most 64.
   * The default is 0. Not with `within` or `selector`. It has no effect while the handler receives more messages, calls
   * `commit` or `export`, or uses any resource but one database that was registered without `--two-phase`.
   */
  prefetch?: number;
  /** The milliseconds until a transaction rolls back and `tx.signal` is aborted. The default is 60,000. */
  timeout?: number;
  /** Receives only the messages that match, such as `region = 'emea'`. */
  selector?: string;
  /**
   * The registered databases to join, each with a pool or with a function that opens a connection. The worker opens one
   * for each concurrent transaction, replaces it after an outage, and closes it at the end.
   */
  join?: Sources;
  /** The isolation level of the connections of `join`. */
  isolation?: JoinOptions["isolation"];
  /** One registered database, with the adapter of the ORM that begins and commits there. Not with `join`. */
  within?: Record<Name, Adapter<Db>>;
}

type Opened<Source> = Source extends () => infer Connection ? Awaited<Connection> : Source;

/** The connections that a handler gets for the option `join`. */
export type Databases<Sources> = {
  [Name in keyof Sources]: Joined<Opened<Sources[Name]>>;
};

type Handle = (tx: HandlerTransaction, received: Received | Received[], databases: Record<string, unknown>) => unknown;

export class Handler {
  readonly queue: string;
  readonly handle: Handle;
  readonly concurrency: number;
  readonly batch: number | undefined;
  readonly prefetch: number;
  readonly timeout: number;
  readonly selector: string | undefined;
  readonly join: ReadonlyMap<string, ConnectionSource>;
  readonly isolation: JoinOptions["isolation"];
  readonly within: { name: string; adapter: Adapter<unknown> } | undefined;
  groupSize: GroupSize | undefined;

  constructor(queue: string, options: HandlerOptions, handle: unknown) {
    this.queue = asQueue("queue", queue);
    asOptions("handler", options, OPTIONS);
    this.handle = asFunction("the last argument of handler", handle as Handle);
    this.concurrency = asCount("concurrency", options.concurrency ?? 1, 1, CONCURRENCY_MAX);
    this.batch = optional("batch", options.batch, (name, value) => asCount(name, value, 1, BATCH_MAX));
    this.prefetch = asCount("prefetch", options.prefetch ?? 0, 0, PREFETCH_MAX);
    this.timeout = asCount("timeout", options.timeout ?? TIMEOUT, 1, TIMEOUT_MAX);
    this.selector = optional("selector", options.selector, asSelector);
    this.join = optional("join", options.join, asJoin) ?? new Map();
    this.isolation = options.isolation;
    this.within = optional("within", options.within, asWithin);
    const commitEvery = asCount("commitEvery", options.commitEvery ?? 1, 1, BATCH_MAX);
    this.groupSize = commitEvery > 1 ? firstGroupSize(commitEvery, this.timeout) : undefined;
    if (this.groupSize && (this.batch ?? this.prefetch)) {
      throw new TypeError(`give either commitEvery or ${this.batch ? "batch" : "prefetch"}, not both`);
    }
    if (this.within && this.join.size > 0) {
      throw new TypeError("give either join or within, not both; a handler can add a database with tx.join");
    }
    if (this.prefetch > 0 && (this.within ?? this.selector)) {
      throw new TypeError(`give either prefetch or ${this.within ? "within" : "selector"}, not both`);
    }
    if (optional("isolation", options.isolation, asIsolation) && this.join.size === 0) {
      throw new TypeError("isolation applies to the connections of join; with within, set it in the adapter");
    }
  }
}

function asJoin(option: string, value: unknown): Map<string, ConnectionSource> {
  if (!isPlainObject(value)) {
    throw new TypeError(`${option} must name its databases, as in { shop: pool }, and not be ${typeOf(value)}`);
  }
  for (const [name, source] of Object.entries(value)) {
    if (typeof source !== "function" && !isConnectionPool(source)) {
      const wanted = "a pool of pg or mysql2/promise, or a function that opens a connection";
      throw new TypeError(`${option}.${name} must be ${wanted}, not ${typeOf(source)}; for an ORM, use within`);
    }
  }
  return new Map(Object.entries(value as Record<string, ConnectionSource>));
}

function asWithin(option: string, value: unknown): Handler["within"] {
  const [only, ...others] = isPlainObject(value) ? Object.entries(value) : [];
  if (!only || others.length > 0) {
    throw new TypeError(`${option} must name one database, as in { shop: adapter }`);
  }
  const [name, adapter] = only;
  return { name, adapter: asFunction(`${option}.${name}`, adapter as Adapter<unknown>) };
}
