// Measures a worker that takes an order, inserts a row, updates one of 10,000 balances, and sends the order on.
// DATABASE_URL names a PostgreSQL that is registered as `shop`. The last line of the output is orders a second.
//
// The way `graphile` needs `npm install --no-save graphile-worker@0.17`. Graphile Worker completes a job after the
// job's commit, so unlike the other ways it can repeat one.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import pg from "pg";
import { connect, Worker, type Received, type RunHandler, type Transaction } from "../src/index.js";

/** A queue of orders, and one of shipments. */
interface Way {
  fill(count: number): Promise<unknown>;
  /** Returns when `count` orders have committed. */
  work(count: number, concurrency: number): Promise<unknown>;
  /** Removes the queues, and returns how many messages they had. */
  close(): Promise<{ orders: number; shipments: number }>;
}

interface Graphile {
  Logger: new (factory: () => () => void) => object;
  runMigrations: (options: object) => Promise<void>;
  run: (options: object) => Promise<{ stop(): Promise<void> }>;
}

const USAGE = "usage: node build/test/benchmark.js join|within|tables|graphile WORKERS BATCH SECONDS";
const [ACCOUNTS, BODY, SCHEMA] = [10_000, "x".repeat(100), `bench_${process.pid}`];
/** V8 compiles during the first thousands of transactions. */
const WARM_UP = { transactions: 4_000, ordersMax: 30_000, concurrency: 16 };
const WAYS: Record<string, () => Promise<Way>> = { join: handfast, within: handfast, tables, graphile };

const [name = "", ...numbers] = process.argv.slice(2);
const [workers = 0, batch = 0, seconds = 0] = numbers.map(Number);
const [open, connectionString] = [WAYS[name], process.env.DATABASE_URL];
assert(open && numbers.length === 3 && workers >= 1 && batch >= 1 && seconds > 0, USAGE);
assert(connectionString, "set DATABASE_URL");
const connections = Math.max(workers, WARM_UP.concurrency) + 2;
const pool = new pg.Pool({ connectionString, max: connections, options: `-c search_path=${SCHEMA}` });
let [booked, lastBookedAt] = [0, 0];

/** A batch takes two statements, as a single order does. */
async function book(db: pg.PoolClient, count: number): Promise<void> {
  const ids = Array.from({ length: count }, () => ++booked);
  const accounts = ids.map((id) => id % ACCOUNTS);
  const update = "update balance set amount = amount + 1 where account";
  if (batch === 1) {
    await db.query({ name: "book", text: "insert into booking values ($1, $2)" }, [ids[0], accounts[0]]);
    await db.query({ name: "pay", text: `${update} = $1` }, accounts);
  } else {
    const text = "insert into booking select * from unnest($1::bigint[], $2::int[])";
    await db.query({ name: "book", text }, [ids, accounts]);
    await db.query({ name: "pay", text: `${update} = any($1)` }, [accounts]);
  }
  lastBookedAt = performance.now();
}

async function transaction<T>(run: (db: pg.PoolClient) => Promise<T>): Promise<T> {
  const db = await pool.connect();
  try {
    await db.query("begin");
    const result = await run(db);
    await db.query("commit");
    return result;
  } catch (error) {
    await db.query("rollback");
    throw error;
  } finally {
    db.release();
  }
}

async function select(expression: string): Promise<number> {
  return Number((await pool.query<{ value: string }>(`select (select ${expression}) as value`)).rows[0]?.value);
}

async function handfast(): Promise<Way> {
  const [hf, orders, shipments] = [await connect(), `orders-${randomUUID()}`, `shipments-${randomUUID()}`];
  await Promise.all([hf.createQueue(orders), hf.createQueue(shipments)]);
  const adapter = (run: RunHandler) => transaction((db) => run(db, (sql) => db.query(sql)));
  const remove = async (queue: string): Promise<number> => {
    const { messages } = await hf.queue(queue);
    await hf.deleteQueue(queue, { discard: true });
    return messages;
  };
  return {
    async fill(count) {
      for (let left = count; left > 0; left -= 1_000) {
        await hf.sendMany(orders, Array<string>(Math.min(left, 1_000)).fill(BODY));
      }
    },
    work(count, concurrency) {
      const [worker, last] = [new Worker(hf), booked + count];
      const handle = async (tx: Transaction, received: Received[], { shop }: { shop: pg.PoolClient }) => {
        await book(shop, received.length);
        const bodies = received.map(({ body }) => body);
        await (batch === 1 && bodies[0] ? tx.sendWithCommit(shipments, bodies[0]) : tx.sendMany(shipments, bodies));
        if (booked >= last) {
          worker.stop();
        }
      };
      return name === "join"
        ? worker.handler(orders, { concurrency, batch, prefetch: 64, join: { shop: pool } }, handle).run()
        : worker.handler(orders, { concurrency, batch, within: { shop: adapter } }, handle).run();
    },
    close: async () => ({ orders: await remove(orders), shipments: await remove(shipments) }),
  };
}

async function tables(): Promise<Way> {
  await pool.query(`
    create table orders (id bigserial primary key, body text);
    create table shipments (id bigserial primary key, body text)`);
  const next = `select id from orders order by id limit ${batch} for update skip locked`;
  const take = `delete from orders where id = ${batch === 1 ? `(${next})` : `any(array(${next}))`} returning body`;
  const send = `insert into shipments (body) ${batch === 1 ? "values ($1)" : "select unnest($1::text[])"}`;
  const step = async (db: pg.PoolClient): Promise<void> => {
    const bodies = (await db.query<{ body: string }>({ name: "take", text: take })).rows.map(({ body }) => body);
    if (bodies.length > 0) {
      await book(db, bodies.length);
      await db.query({ name: "send", text: send }, [batch === 1 ? bodies[0] : bodies]);
    }
  };
  return {
    async fill(count) {
      await pool.query("insert into orders (body) select $1 from generate_series(1, $2)", [BODY, count]);
      await pool.query("vacuum analyze orders");
    },
    work(count, concurrency) {
      const last = booked + count;
      const loop = async (): Promise<void> => {
        while (booked < last) {
          await transaction(step);
        }
      };
      return Promise.all(Array.from({ length: concurrency }, loop));
    },
    close: async () => ({
      orders: await select("count(*) from orders"),
      shipments: await select("count(*) from shipments"),
    }),
  };
}

async function graphile(): Promise<Way> {
  assert(batch === 1, "Graphile Worker has no batches");
  const { Logger, run, runMigrations } = (await import(`${name}-worker`)) as Graphile;
  const pgPool = new pg.Pool({ connectionString, max: connections });
  pgPool.on("error", console.error).on("connect", (db) => db.on("error", console.error));
  // Graphile Worker's recommended settings: it fetches and completes many jobs with one statement.
  const preset = { worker: { localQueue: { size: 500 }, completeJobBatchDelay: 250, failJobBatchDelay: 250 } };
  const options = { pgPool, schema: SCHEMA, preset, logger: new Logger(() => () => undefined) };
  await runMigrations(options);
  const jobs = (task: string): Promise<number> => select(`count(*) from jobs where task_identifier = '${task}'`);
  return {
    async fill(count) {
      const job = "('orders', $1, null, null, null, null, null, null)::job_spec";
      await pool.query(`select from add_jobs(array(select ${job} from generate_series(1, $2)))`, [{ BODY }, count]);
      await pool.query("vacuum analyze _private_jobs");
    },
    async work(count, concurrency) {
      const last = booked + count;
      let finish = (): void => undefined;
      const finished = new Promise<void>((resolve) => { finish = resolve; });
      const orders = (payload: object) =>
        transaction(async (db) => {
          await book(db, 1);
          await db.query({ name: "send", text: "select from add_job('shipments', $1)" }, [payload]);
          if (booked >= last) {
            finish();
          }
        });
      const [runner] = await Promise.all([run({ ...options, concurrency, taskList: { orders } }), finished]);
      await runner.stop();
    },
    async close() {
      await pgPool.end();
      return { orders: await jobs("orders"), shipments: await jobs("shipments") };
    },
  };
}

/** Works off a backlog, and returns orders a second. The time to stop the workers does not count. */
async function round(way: Way, title: string, orders: number, concurrency: number): Promise<number> {
  const count = Math.ceil(orders / batch) * batch;
  await way.fill(count);
  console.log(`${title}: ${count} orders`);
  const [began, cpu] = [performance.now(), process.cpuUsage()];
  await way.work(count, concurrency);
  const { user, system } = process.cpuUsage(cpu);
  console.log(`  ${Math.round((user + system) / count)} µs of the worker's CPU time for each`);
  return (1_000 * count) / (lastBookedAt - began);
}

await pool.query(`
  create schema ${SCHEMA};
  create table booking (id bigint primary key, account int);
  create table balance (account int primary key, amount bigint);
  insert into balance select n, 0 from generate_series(0, ${ACCOUNTS - 1}) as n`);
try {
  const [way, orders] = [await open(), Math.min(WARM_UP.transactions * batch, WARM_UP.ordersMax)];
  await round(way, "warm-up", orders, WARM_UP.concurrency);
  const estimate = await round(way, "estimate", orders / 10, workers);
  const rate = await round(way, "measurement", estimate * seconds, workers);
  assert.deepEqual(await way.close(), { orders: 0, shipments: booked });
  assert.deepEqual([await select("count(*) from booking"), await select("sum(amount) from balance")], [booked, booked]);
  console.log(Math.round(rate));
} finally {
  await pool.query(`drop schema ${SCHEMA} cascade`);
  await pool.end();
}
