// The program for the table of workers. Each handler does what the table tells it over TCP, line by line.
import assert from "node:assert/strict";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import Sqlite from "better-sqlite3";
import createKnex, { type Knex } from "knex";
import mysql from "mysql2/promise";
import { Model } from "objection";
import pg from "pg";
import { ignore } from "../src/concurrency.js";
import { Handfast, Reject, RetryAfter, Worker } from "../src/index.js";
import type { ConnectionSource, HandlerTransaction, RunHandler } from "../src/index.js";
import { groupTimes } from "../src/worker/policy.js";
import { close, execute, open, type Connection } from "../test/databases.js";

/** The commands that run a statement. */
type Statements = Record<"sql" | "wrapped" | "bad-value" | "db-commit", (statement: string) => PromiseLike<unknown>>;

const { WORKER_DATABASE: url = "", WORKER_RESOURCE: resource = "", WORKER_GRACE_MS: grace } = process.env;
const [hf, [source, knex]] = [new Handfast(), openDatabase()];
const inKnex = (run: RunHandler) => knex.transaction((t) => run(t, (sql) => t.raw(sql)));

class Booking extends Model {
  static override tableName = "booking";
}

function openDatabase(): [ConnectionSource, Knex] {
  const pool = { min: 0, max: 30 };
  if (url.startsWith("sqlite://")) {
    // A second connection would wait for the write lock with the event loop blocked.
    const connection = { filename: url.slice("sqlite://".length) };
    const knex = createKnex({ client: "better-sqlite3", connection, pool: { min: 0, max: 1 }, useNullAsDefault: true });
    return [() => new Sqlite(connection.filename), knex];
  }
  if (url.startsWith("mysql://")) {
    const joined = mysql.createPool({ uri: url, connectionLimit: 30 });
    return [joined, createKnex({ client: "mysql2", connection: url, pool })];
  }
  const joined = new pg.Pool({ connectionString: url, max: 30 }).on("error", console.error);
  return [joined, createKnex({ client: "pg", connection: url, pool })];
}

/** pg takes almost any value, but sends an object as JSON. */
function sendBadValue(db: Connection): Promise<unknown> {
  if ("execute" in db) {
    return db.execute("select ?", [undefined as never]);
  }
  return execute(db, "select ?", "pragma" in db ? true : { amount: 1n });
}

const ofDriver = (db: Connection): Statements => ({
  sql: (statement) => execute(db, statement),
  wrapped: (statement) => execute(db, statement).catch((cause: unknown) => {
    throw new Error("failed", { cause });
  }),
  "bad-value": () => sendBadValue(db),
  "db-commit": async () => ("commit" in db ? db.commit() : execute(db, "commit")),
});

const ofKnex = (db: Knex.Transaction = assert.fail()): Statements => ({
  sql: (statement) => db.raw(statement),
  wrapped: (statement) => Booking.query(db).runBefore(() => db.raw(statement)),
  "bad-value": () => db.raw("select ?", [undefined as never]),
  "db-commit": async () => db.commit(),
});

/** Knex refuses statements after its rollback. Drizzle passes them to the connection, which this does too. */
async function likeDrizzle(db: Knex.Transaction = assert.fail()): Promise<Statements> {
  const connection = (await (db.client as Knex.Client).acquireConnection()) as Connection | { promise(): Connection };
  return ofDriver("promise" in connection ? connection.promise() : connection);
}

async function placeOrder(queue: string, body: string): Promise<void> {
  await knex.transaction(async (t) => {
    await t("booking").insert({ body });
    await hf.within(resource, (sql) => t.raw(sql), (tx) => tx.send(queue, body));
  });
}

async function runOutside(otherUrl: string, statement: string): Promise<void> {
  const db = await open(otherUrl);
  await execute(db, statement).finally(() => close(db));
}

/** `spawned` runs the statements of a task that outlives the call. */
async function obey(
  tx: HandlerTransaction, body: string, statements?: Statements, spawned = statements,
): Promise<void> {
  const commands: Record<string, (text: string) => unknown> = {
    ...statements,
    "try-sql": (statement) => statements?.sql(statement).then(ignore, ignore),
    "try-db-commit": () => statements?.["db-commit"]("").then(ignore, ignore),
    spawn: (text) => void obey(tx, text, spawned).catch(ignore),
    within: (text) => placeOrder(...splitWord(text)),
    "try-send": (text) => tx.send(...splitWord(text)).then(ignore, ignore),
    outside: (text) => runOutside(...splitWord(text)),
    id: () => tx.id,
    send: (text) => tx.send(...splitWord(text)).then(() => undefined),
    "send-id": (text) => tx.send(...splitWord(text)),
    "send-waiting": (text) => tx.send(...splitWord(text), { wait: 1_000 }),
    "try-commit": () => tx.commit().catch(() => undefined),
    "try-receive": (queue) => tx.receive(queue, { wait: 0 }).catch(() => undefined),
    call: (port) => fetch(`http://127.0.0.1:${port}/`),
    misuse: () => tx.join(resource, source),
    cancelled: () => tx.signal.aborted,
    stopping: () => tx.stopping.aborted,
    fail: (text) => Promise.reject(new Error(text)),
    reject: (text) => Promise.reject(new Reject(text)),
    retry: (delay) => Promise.reject(new RetryAfter(Number(delay))),
  };
  const table = connect(Number(process.env.WORKER_CONTROL), "127.0.0.1").on("error", console.error);
  try {
    table.write(`${body}\n`);
    for await (const line of createInterface({ input: table })) {
      if (line === "return") {
        return;
      }
      const [name, text] = splitWord(line);
      const result = await (commands[name] ?? assert.fail(`unknown command ${name}`))(text);
      const answer = result === true ? "yes" : result === false ? "no" : result;
      table.write(`${typeof answer === "string" ? answer : "ok"}\n`);
    }
    throw new Error("the table has closed the connection");
  } finally {
    table.destroy();
  }
}

function splitWord(line: string): [string, string] {
  const [word = "", ...rest] = line.split(" ");
  return [word, rest.join(" ")];
}

const numberOf = (text: string | undefined): number | undefined => (text ? Number(text) : undefined);

groupTimes.factor = numberOf(process.env.WORKER_GROUP_TIME_FACTOR) ?? 1;
const worker = new Worker(hf, { grace: numberOf(grace) });
worker.around(async (messages, next) => {
  const body = messages.map(({ text }) => text).join();
  console.log(`before ${body}`);
  console.log(`after ${body} ${await next().then(() => "ok", () => "failed")}`);
});
for (const handler of process.env.WORKER_HANDLERS?.split(" ") ?? []) {
  const [queue = "", mode, ...numbers] = handler.split(",");
  const [concurrency, timeout, commitEvery] = numbers.map(Number);
  // The table gives a batch only where it is refused.
  const [prefetch, batch] = [numberOf(process.env.WORKER_PREFETCH), numberOf(process.env.WORKER_BATCH) as undefined];
  const options = { concurrency, timeout, commitEvery, prefetch, batch };
  const [join, within] = [{ [resource]: source }, { [resource]: inKnex }];
  if (mode === "join") {
    worker.handler(queue, { ...options, join }, (tx, { text }, dbs) =>
      obey(tx, text, ofDriver(dbs[resource] as Connection)),
    );
  } else if (mode === "within") {
    worker.handler(queue, { ...options, within }, async (tx, { text }, { [resource]: db }) =>
      obey(tx, text, ofKnex(db), await likeDrizzle(db)),
    );
  } else {
    worker.handler(queue, options, (tx, { text }) => obey(tx, text));
  }
}
await worker.run({ untilEmpty: process.env.WORKER_UNTIL_EMPTY === "1" });
// The pools would wait for a handler that was given up.
process.exit();
