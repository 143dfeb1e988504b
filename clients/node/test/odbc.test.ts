// Tests an ODBC resource at PostgreSQL, with the dialect `generic` and pg as the application's driver.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, beforeEach, test } from "node:test";
import pg from "pg";
import { connect, Handfast, type Execute } from "../src/index.js";
import { eventually, startServers } from "./servers.js";

const INSERT = "insert into booking values ('order')";
const servers = await startServers({ hasMariadb: false });
const db = new pg.Client(servers.databases.postgres);
const run: Execute = (sql) => db.query(sql);
let queue = "";

after(async () => {
  await Promise.allSettled([hf.close(), db.end()]);
  await servers.stop();
});

await db.connect();
await run("create table booking (body varchar(99) check (body <> 'bad'))");
servers.run("resource", "add", "shop", "--database", "odbc://postgres", "--commits-are-durable");
await eventually(() => /"attached": ?true/.test(servers.run("resource", "list", "--output", "json")));
const hf = await connect(servers.url);

beforeEach(async () => {
  queue = `q-${randomUUID()}`;
  await hf.createQueue(queue, { retry: 1 });
  await run("delete from booking");
});

/** Receives a new order, and runs the body within a transaction of the database. */
async function handle(body: () => unknown, execute = run): Promise<void> {
  await hf.send(queue, "order");
  await hf.transaction(async (tx) => {
    await tx.receive(queue);
    await run("begin");
    try {
      await tx.within("shop", execute, body);
    } catch (error) {
      await run("rollback");
      throw error;
    }
    await run("commit");
  });
}

/** Returns the `attempts` and `abandoned` of the next message, and the number of rows. */
async function stored(): Promise<unknown[]> {
  const message = await hf.receive(queue, { wait: 30_000 });
  return [message?.attempts, message?.abandoned, await rows()];
}

async function rows(): Promise<number | null> {
  return (await db.query("select from booking")).rowCount;
}

test("the server's list classes the error number of an unknown driver", async () => {
  const full = Object.assign(new Error("the table is full"), { number: 1114 });
  await assert.rejects(handle(() => Promise.reject(new Error("the ORM has failed", { cause: full }))));
  assert.deepEqual(await stored(), [0, 0, 0]);
});

test("a long error text keeps the application's file and line", async () => {
  servers.run("queue", "set", queue, "--max-attempts", "1");
  await assert.rejects(handle(async () => { await run(`select '${"€".repeat(1_000)}'::int`); }));
  const letter = await hf.receive("dead-letter", { wait: 30_000 });
  assert.match(letter?.deadLetter?.error ?? "", /€ \(at odbc\.test\.[jt]s:\d+\)$/);
});

test("join names within", async () => {
  await assert.rejects(hf.transaction((tx) => tx.join("shop", db)), { name: "JoinError", message: /use within/ });
});

test("the closing SQL finds a rollback although it aborts the transaction", async () => {
  await handle(() => run(INSERT));
  await assert.rejects(handle(() => run(`rollback; ${INSERT}; commit; begin`)), { name: "EndedByProgram" });
  await eventually(async () => (await hf.queue(queue)).messages === 0);
  assert.equal(await rows(), 2);
});

test("a deadlock of the closing SQL is an outage", async () => {
  const execute: Execute = async (sql) => {
    if (/NOT EXISTS .* outcome = 'committed'/.test(sql)) {
      await run("rollback");
      throw Object.assign(new Error("a deadlock"), { sqlstate: "40001" });
    }
    await run(sql);
  };
  await assert.rejects(handle(() => run(INSERT), execute), { name: "RolledBack", retryable: true });
  assert.deepEqual(await stored(), [0, 0, 0]);
});

test("a first call without the list of anchors is refused, and leaves no guard", async (t) => {
  const fresh = new Handfast(servers.url);
  t.after(() => fresh.close());
  const send = (body: string): Promise<unknown> => fresh.within("shop", run, (tx) => tx.send(queue, body));
  await run("begin");
  await assert.rejects(send("refused"), { name: "JoinError", retryable: true });
  await send("sent");
  await run(`${INSERT}; commit`);
  const { text } = (await hf.receive(queue, { wait: 30_000 })) ?? {};
  assert.deepEqual([text, (await hf.queue(queue)).messages, await rows()], ["sent", 0, 1]);
});

test("the SQLSTATE decides the blame", async () => {
  await assert.rejects(handle(() => run("insert into booking values ('bad')")), { code: "23514" });
  assert.deepEqual(await stored(), [1, 0, 0]);
  const counts = { "22001": [1, 0], "23000": [1, 0], "08S01": [0, 0], "40001": [0, 0], HYT00: [0, 0], "42000": [0, 1] };
  for (const [state, counted] of Object.entries(counts)) {
    const error = Object.assign(new Error("a failure"), { odbcErrors: [{ state, code: 1, message: "a text" }] });
    await assert.rejects(handle(() => Promise.reject(error)), error);
    assert.deepEqual(await stored(), [...counted, 0], state);
  }
});
