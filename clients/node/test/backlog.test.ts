// A worker with a backlog, where it prefetches, remembers its database, and does not wait for outcomes.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { Handfast, Reject, type Received, type RunHandler, type Transaction } from "../src/index.js";
import { Depth } from "../src/worker/depth.js";
import { assertStored, clear, hf, pool, servers } from "./events.js";
import { eventually, loggingWorker } from "./servers.js";

type Db = Pick<pg.Client, "query">;
type Step = (tx: Transaction, db: Db, order: Received) => unknown;

const ORDERS = Array.from({ length: 8 }, (_, index) => String(index));
const DONE = { rows: ORDERS, shipments: ORDERS };
/** By this order, a consumer has all its shortcuts. */
const MIDDLE = "4";
const WAYS = ["join", "within"] as const;
const ignore = (): undefined => undefined;
const texts = async (queue: string): Promise<string[]> => (await hf.peek(queue)).map(({ text }) => text);
const write = (db: Db, text: string) => db.query("insert into booking (body) values ($1)", [text]);

async function adapter(run: RunHandler, end = (): string => "commit") {
  const db = await pool.connect();
  try {
    await db.query("begin");
    const handled = await run(db, (sql) => db.query(sql));
    await db.query(end());
    return handled;
  } catch (error) {
    await db.query("rollback");
    throw error;
  } finally {
    db.release();
  }
}

/** Returns a handler that books each order, and takes the step at the first delivery of the middle one. */
function booking(step: Step) {
  let isDue = true;
  return async (tx: Transaction, order: Received, { shop }: { shop: Db }): Promise<void> => {
    await write(shop, order.text);
    await tx.send("shipments", order.text);
    if (order.text === MIDDLE && isDue) {
      isDue = false;
      await step(tx, shop, order);
    }
  };
}

/** Works off the orders, and returns the log. */
async function work(way: (typeof WAYS)[number], step: Step, shop = adapter): Promise<string[]> {
  const [worker, log] = loggingWorker(hf);
  const options = way === "join" ? { join: { shop: pool }, prefetch: 64 } : { within: { shop } };
  const emptied = eventually(async () => (await hf.queue("orders").catch(ignore))?.messages === 0);
  worker.handler("orders", options, booking(step));
  await Promise.all([worker.run(), emptied.finally(() => { worker.stop(); })]);
  return log;
}

async function refill(): Promise<void> {
  await clear();
  await hf.sendMany("orders", ORDERS);
}

beforeEach(refill);

test("the depth doubles, refills at half, and covers 50 ms of work", () => {
  const depth = new Depth(64);
  const afterCommit = (): number => {
    depth.noteCommit(5);
    return depth.refill(0);
  };
  assert.deepEqual(Array.from({ length: 6 }, afterCommit), [1, 2, 4, 8, 10, 10]);
  assert.deepEqual([depth.refill(6), depth.refill(5)], [0, 5]);
  depth.noteWait(51);
  assert.equal(depth.refill(0), 0);
});

test("prefetch locks the next orders, and the client's close gives them back without blame", async (t) => {
  // The worker's clock stands still, so that the depth does not depend on the host's speed.
  t.mock.method(performance, "now", () => 0);
  const client = new Handfast(servers.url);
  const [worker] = loggingWorker(client);
  const close = async (): Promise<void> => {
    await eventually(async () => (await hf.queue("orders")).locked > 1);
    void client.close();
  };
  await worker.handler("orders", { join: { shop: pool }, prefetch: 64 }, booking(close)).run();
  const booked = ORDERS.slice(0, 5);
  await assertStored({ rows: booked, shipments: booked, counts: [[0, 0], [0, 0], [0, 0]] });
});

test("the consumers of a worker share 32 MiB for their prefetched messages", async (t) => {
  t.mock.method(performance, "now", () => 0);
  await clear();
  // Each of 128 consumers gets 256 KiB, which is room for four of these orders.
  await hf.sendMany("orders", Array<string>(20).fill("x".repeat(60_000)));
  const [[worker], prefetched] = [loggingWorker(hf), [] as number[]];
  worker.handler("shipments", { concurrency: 127, prefetch: 64 }, ignore);
  worker.handler("orders", { prefetch: 64 }, async () => {
    // This request follows the prefetch on the same session.
    prefetched.push((await hf.queue("orders")).locked - 1);
  });
  await worker.run({ untilEmpty: true });
  assert.equal(Math.max(...prefetched), 4);
});

test("a handler may do in a chain what it may do elsewhere", async (t) => {
  const clock = t.mock.method(performance, "now", () => 0);
  const steps: Step[] = [
    (tx) => tx.commit(),
    async (tx) => hf.joinTransaction(await tx.export(), ignore),
    async (tx, shop) => booking(ignore)(tx, (await tx.receive("orders")) ?? assert.fail(), { shop }),
    // The server recalls the followers of a slow handler.
    () => sleep(1_100).then(() => { clock.mock.mockImplementation(() => 1_100); }),
  ];
  for (const step of steps) {
    assert.deepEqual(await work("join", step), []);
    await assertStored(DONE);
    await refill();
  }
});

test("a commit that an adapter has only pretended is logged, and its order returns", async (t) => {
  t.mock.method(performance, "now", () => 0);
  const ends: string[] = [];
  const log = await work("within", () => ends.push("rollback"), (run) => adapter(run, () => ends.pop() ?? "commit"));
  assert.match(log.join(), /seemed to commit, but is rolled-back/);
  const shipments = await texts("shipments");
  assert.deepEqual(shipments.toSorted(), ORDERS);
  await assertStored({ rows: shipments, shipments });
});

const CARELESS: Record<string, Step> = {
  throw: () => assert.fail("a bug"),
  reject: () => Promise.reject(new Reject("sold out")),
  commit: (_, db) => db.query("commit"),
  "roll back": (_, db) => db.query("rollback"),
  "lose the server": async () => { (await Handfast.serverOf(hf).session()).close(); },
  "write a refused value": (_, db) => write(db, "bad"),
  begin: (_, db) => db.query("begin"),
  "reset the session": (_, db) => db.query("reset all"),
  "roll back Handfast": (tx) => tx.rollback(),
};

/** Each step alone, and at night also after each other one whose error is swallowed. */
function carelessPrograms(): [string, Step][] {
  const steps = Object.entries(CARELESS);
  const pairs = steps.slice(2).flatMap(([before, first]) =>
    steps.map(([name, second]): [string, Step] => [
      `${before}, then ${name}`,
      (...given) => Promise.resolve(first(...given)).catch(ignore).then(() => second(...given)),
    ]),
  );
  return process.env.HANDFAST_NIGHTLY ? [...steps, ...pairs] : steps;
}

for (const way of WAYS) {
  test(`a careless handler with ${way} harms no other order, and repeats none`, async () => {
    for (const [name, program] of carelessPrograms()) {
      await work(way, program);
      const [shipments, dead] = [await texts("shipments"), await texts("dead-letter")];
      const { rows } = await pool.query<{ body: string }>("select body from booking order by id");
      const isOther = (text: string): boolean => text !== MIDDLE;
      assert.deepEqual(rows.map(({ body }) => body), shipments, name);
      assert.deepEqual(shipments.filter(isOther), ORDERS.filter(isOther), name);
      assert.deepEqual([...shipments, ...dead].sort(), ORDERS, name);
      await refill();
    }
  });
}
