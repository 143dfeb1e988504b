// Measures the job of `handfast bench pair` with this client: each transaction receives a message, inserts a row,
// updates one of 10,000 balances, and sends a message. The arguments are the registered database's name and URL, and
// optionally the number of tasks, of seconds, and `join` or `within`. The server is that of HANDFAST_SERVER.
import assert from "node:assert/strict";
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { connect, type Transaction } from "../src/index.js";

const [resource, connectionString, tasks = "16", seconds = "10", way = "join"] = process.argv.slice(2);
const USAGE = "usage: node build/test/benchmark.js RESOURCE URL [TASKS [SECONDS [join | within]]]";
assert(resource && connectionString && ["join", "within"].includes(way), USAGE);
const [ACCOUNTS, BACKLOG, BODY_BYTES] = [10_000, 1_000, 100];
/** V8 compiles during the first thousands of transactions, which takes up to a third of the process's CPU time. */
const WARM_UP = 15_000;
const INSERT = { name: "insert", text: "insert into node_bench_orders values ($1, $2, $3)" };
const UPDATE = { name: "update", text: "update node_bench_balances set balance = balance + $1 where account = $2" };

const hf = await connect();
const pool = new pg.Pool({ connectionString, max: Number(tasks) });
const queue = `bench-${randomUUID()}`;
let [begun, committed, isOver] = [0, 0, false];

/** The messages return to their own queue, so the backlog lasts for any time. */
async function book(tx: Transaction, db: Pick<pg.PoolClient, "query">, body: Uint8Array): Promise<void> {
  const account = randomInt(ACCOUNTS);
  await db.query(INSERT, [++begun, account, 1]);
  await db.query(UPDATE, [1, account]);
  await tx.sendWithCommit(queue, body);
}

async function bookWithin(tx: Transaction, body: Uint8Array): Promise<void> {
  const db = await pool.connect();
  try {
    await db.query("begin");
    await tx.within(String(resource), (sql) => db.query(sql), () => book(tx, db, body));
    await db.query("commit");
  } finally {
    db.release();
  }
}

async function work(): Promise<void> {
  while (!isOver) {
    await hf.transaction(async (tx) => {
      const order = await tx.receive(queue);
      assert(order);
      const { body } = order;
      await (way === "within" ? bookWithin(tx, body) : book(tx, await tx.join(String(resource), pool), body));
    });
    committed++;
  }
}

await hf.createQueue(queue);
await hf.sendMany(queue, Array<string>(BACKLOG).fill("x".repeat(BODY_BYTES)));
await pool.query(`
  create table node_bench_orders (id bigint primary key, account bigint not null, cents bigint not null);
  create table node_bench_balances (account bigint primary key, balance bigint not null);
  insert into node_bench_balances select n, 0 from generate_series(0, ${ACCOUNTS - 1}) as n`);
try {
  const working = Promise.all(Array.from({ length: Number(tasks) }, work));
  await Promise.race([sleep(WARM_UP), working]);
  const [before, began, cpu] = [committed, performance.now(), process.cpuUsage()];
  await Promise.race([sleep(1_000 * Number(seconds)), working]);
  const [count, elapsed, { user, system }] = [committed - before, performance.now() - began, process.cpuUsage(cpu)];
  isOver = true;
  await working;
  assert.equal((await pool.query("select from node_bench_orders")).rowCount, committed);
  console.log(`${Math.round((1_000 * count) / elapsed)}/s, ${Math.round((user + system) / count)} µs of CPU time each`);
} finally {
  isOver = true;
  await pool.query("drop table node_bench_orders, node_bench_balances");
  await hf.deleteQueue(queue, { discard: true });
  await Promise.all([hf.close(), pool.end()]);
}
