// `commitEvery` at each database, and what the table of workers cannot see.
import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { Cancelled, Handfast, Reject, RetryAfter, Worker } from "../src/index.js";
import type { HandlerTransaction, Received, RunHandler } from "../src/index.js";
import { groupTimes } from "../src/worker/policy.js";
import { close, execute, open, type Connection } from "./databases.js";
import { eventually, startServers } from "./servers.js";

type Name = keyof typeof servers.databases;
type Way = "join" | "within";
type Step = (db: Connection, order: number) => unknown;

/** The first order runs alone, and the others form a group. */
const ORDERS = [0, 1, 2, 3, 4];
const ignore = (): undefined => undefined;
const logger = { info: ignore, warn: ignore, error: ignore };
const servers = await startServers();
const [hf, names] = [new Handfast(servers.url), Object.keys(servers.databases) as Name[]];
const numbers = async (queue: string): Promise<number[]> => (await hf.peek(queue)).map(({ text }) => Number(text));

async function at<T>(name: Name, use: (db: Connection) => Promise<T>): Promise<T> {
  const db = await open(servers.databases[name]);
  return use(db).finally(() => close(db));
}

async function takeRows(db: Connection): Promise<number[]> {
  const sql = "delete from booking returning n";
  const rows: unknown = "pragma" in db
    ? db.prepare(sql).all()
    : "escapeLiteral" in db ? (await db.query(sql)).rows : (await db.query(sql))[0];
  return (rows as { n: number }[]).map(({ n }) => n).sort();
}

async function runUntilEmpty(worker: Worker): Promise<void> {
  const emptied = eventually(async () => (await hf.queue("orders")).messages === 0);
  await Promise.all([worker.run(), emptied.finally(() => { worker.stop(); })]);
}

/** Books each order, and then takes the step. */
async function work(name: Name, way: Way, step: Step): Promise<object> {
  const adapter = (run: RunHandler) => at(name, async (db) => {
    await execute(db, name === "sqlite" ? "begin immediate" : "begin");
    const handled = await run(db, (sql) => execute(db, sql));
    await execute(db, "commit");
    return handled;
  });
  const ids: unknown[] = [];
  const book = async (tx: HandlerTransaction, { text }: Received, databases: Record<string, Connection>) => {
    const db = databases[name] ?? assert.fail();
    ids.push(tx.id);
    await execute(db, "insert into booking values (?)", Number(text));
    await tx.send("shipments", text);
    await step(db, Number(text));
  };
  const database = { [name]: way === "join" ? () => open(servers.databases[name]) : adapter };
  await runUntilEmpty(new Worker(hf, { logger }).handler("orders", { commitEvery: 32, [way]: database }, book));
  assert.equal(ids[1], ids[2], "no group has formed");
  return { rows: await at(name, takeRows), sent: await numbers("shipments"), dead: await numbers("dead-letter") };
}

after(() => hf.close().finally(() => servers.stop()));
for (const name of names) {
  await at(name, (db) => execute(db, "create table booking (n int not null)"));
  servers.run("resource", "add", name, "--database", servers.databases[name]);
}
await eventually(() => !/"attached": ?false/.test(servers.run("resource", "list", "--output", "json")));
await hf.createQueue("orders", { order: "strict", maxAttempts: 1, maxAbandoned: 1 });
await hf.createQueue("shipments");
beforeEach(async () => {
  groupTimes.factor = 1_000;
  await Promise.all(["orders", "shipments", "dead-letter"].map((queue) => hf.purgeQueue(queue)));
  await hf.sendMany("orders", ORDERS.map(String));
});

const refuse = (db: Connection): Promise<void> => execute(db, "insert into booking values (null)");
const DONE = { rows: ORDERS, sent: ORDERS, dead: [] };

function without(bad: number): object {
  const others = ORDERS.filter((order) => order !== bad);
  return { rows: others, sent: others, dead: [bad] };
}

for (const way of ["join", "within"] as const) {
  for (const name of names) {
    test(`a group commits with ${way} at ${name}`, async () => {
      assert.deepEqual(await work(name, way, ignore), DONE);
    });

    test(`a refused row harms no neighbour with ${way} at ${name}`, async () => {
      assert.deepEqual(await work(name, way, (db, order) => order === 3 && refuse(db)), without(3));
    });
  }

  test(`an error that the last call swallows harms no neighbour with ${way}`, async () => {
    assert.deepEqual(await work("postgres", way, (db, order) => order === 4 && refuse(db).catch(ignore)), without(4));
  });

  test(`a deadlock at MariaDB harms no order with ${way}, even if the handler hides it`, async () => {
    let victims = 0;
    const deadlock = (db: Connection) => at("mariadb", async (other) => {
      // MariaDB rolls back the transaction that has written less.
      await execute(other, "begin");
      await execute(other, "insert into booking select seq from seq_100_to_200");
      const locks = [db, other].map((each) => execute(each, "select count(*) from booking for update"));
      victims += (await Promise.allSettled(locks))[0]?.status === "rejected" ? 1 : 0;
      throw new RetryAfter(0);
    });
    assert.deepEqual(await work("mariadb", way, (db, order) => order === 3 && !victims && deadlock(db)), DONE);
    assert.equal(victims, 1);
  });
}

const rollBackAndFail: Step = (db, order) => (order === 2 ? execute(db, "rollback") : order === 4 && refuse(db));

test("at SQLite, the calls after a call's own rollback store nothing", async () => {
  assert.deepEqual(await work("sqlite", "within", rollBackAndFail), { rows: [0], sent: [0], dead: [1, 2, 3, 4] });
  assert.match((await hf.peek("dead-letter"))[0]?.deadLetter?.error ?? "", /in its group of commitEvery/);
});

test("at MariaDB, the calls after such a rollback store nothing", async () => {
  const others = [0, 1, 3];
  assert.deepEqual(await work("mariadb", "within", rollBackAndFail), { rows: others, sent: others, dead: [2, 4] });
});

test("an adapter's error after the commit repeats no call, and the log says so", async () => {
  const [calls, errors] = [[] as number[], [] as string[]];
  const postgres = (run: RunHandler) => at("postgres", async (db) => {
    await execute(db, "begin");
    await run(db, (sql) => execute(db, sql));
    await execute(db, "commit");
    throw new Error("a webhook is down");
  });
  const worker = new Worker(hf, { logger: { ...logger, error: (text) => errors.push(text) } });
  const options = { commitEvery: 32, within: { postgres } };
  await runUntilEmpty(worker.handler("orders", options, (_, { text }) => calls.push(Number(text))));
  assert.deepEqual(calls, ORDERS);
  assert.match(errors.join(), /failed after its commit: Error: a webhook is down/);
});

test("each call has its own signal, and hook and log report a failure once", async () => {
  const [signals, reported, warnings] = [[] as AbortSignal[], [] as unknown[], [] as string[]];
  const [reject, warn] = [new Reject("sold out"), (text: string): unknown => warnings.push(text)];
  const worker = new Worker(hf, { logger: { info: ignore, warn, error: warn } });
  worker.around((_, next) => next().catch((error: unknown) => reported.push(error)));
  await runUntilEmpty(worker.handler("orders", { commitEvery: 32 }, (tx, { text }) => {
    signals.push(tx.signal);
    return text === "2" && Promise.reject(reject);
  }));
  const [first, ...later] = reported;
  assert(first instanceof Cancelled && !first.isTimeout && first.cause === reject);
  assert.deepEqual([later, warnings.length, new Set(signals).size], [[reject], 1, signals.length]);
});

test("sendWithCommit follows the sends of its own call, and once works in a group", async () => {
  await runUntilEmpty(new Worker(hf).handler("orders", { commitEvery: 32 }, async (tx, { text }) => {
    await tx.sendWithCommit("shipments", `${text}3`);
    await tx.sendMany("shipments", [`${text}1`, `${text}2`]);
    await (Number(text) >= 3 && tx.send("shipments", "99", { once: "summary" }));
  }));
  assert.deepEqual(await numbers("shipments"), [1, 2, 3, 11, 12, 13, 21, 22, 23, 31, 32, 99, 33, 41, 42, 43]);
});
