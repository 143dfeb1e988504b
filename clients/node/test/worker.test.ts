// What only Node's worker has. clients/conformance/workers has the behaviour of all workers, and events.ts each ORM's.
import assert from "node:assert/strict";
import { once } from "node:events";
import { beforeEach, test } from "node:test";
import Database from "better-sqlite3";
import pg from "pg";
import { Handfast, Reject, RetryAfter, Worker, type Hook, type RunHandler } from "../src/index.js";
import { assertStored, clear, hf, isAttached, pool, servers, url } from "./events.js";
import { eventually, loggingWorker } from "./servers.js";

const INSERT = "insert into booking (body) values ($1)";
const nightly = { skip: !process.env.HANDFAST_NIGHTLY };
const nothing = (): undefined => undefined;
const hang = (): Promise<never> => new Promise(nothing);
const isEmpty = async (): Promise<boolean> => (await hf.queue("orders")).messages === 0;

async function whileRunning(worker: Worker, steps: () => Promise<unknown>): Promise<void> {
  const stop = new AbortController();
  await Promise.all([worker.run({ signal: stop.signal }), steps().finally(() => { stop.abort(); })]);
}

beforeEach(clear);

test("bad options are refused by name", async () => {
  const refusals: [object, RegExp][] = [
    [{ threads: 1 }, /no option "threads"/],
    [{ prefetch: 65 }, /prefetch must/],
    [{ prefetch: 1, selector: "a = 1" }, /either prefetch or selector/],
    [{ prefetch: 1, within: { shop: nothing } }, /either prefetch or within/],
    [{ concurrency: 0 }, /concurrency must/],
    [{ batch: "10" }, /batch must/],
    [{ timeout: 0 }, /timeout must/],
    [{ selector: "" }, /selector must/],
    [{ join: pool }, /join must/],
    [{ join: { shop: new pg.Client(url) } }, /join.shop must/],
    [{ within: { shop: nothing, other: nothing } }, /within must name one/],
    [{ within: { shop: nothing }, join: { other: pool } }, /either join or within/],
    [{ isolation: "serializable" }, /isolation applies/],
  ];
  for (const [options, message] of refusals) {
    assert.throws(() => new Worker(hf).handler("orders", options, nothing), message);
  }
  for (const delay of [-1, NaN, Infinity, 366 * 86_400_000, "30s"]) {
    assert.throws(() => new RetryAfter(delay as number), /the delay of RetryAfter/);
  }
  assert.throws(() => new Worker(hf).handler("orders", nothing).handler("orders", nothing), /has a handler already/);
  assert.throws(() => new Worker(hf).around(nothing).around(nothing), /has a hook already/);
  assert.throws(() => new Worker(hf, { grace: -1 }), /grace must/);
  await assert.rejects(new Worker(hf).run(), /has no handler/);
  await assert.rejects(new Worker(hf).handler("orders", { selector: "region =" }, nothing).run(), /selector/);
  const shared = new pg.Client(url);
  const sharing = new Worker(hf).handler("orders", { join: { shop: () => shared }, concurrency: 2 }, nothing);
  await assert.rejects(sharing.run(), /must open a new connection/);
});

test("isolation applies to the joined connection", async () => {
  await hf.send("shipments", "lamp");
  const worker = new Worker(hf);
  worker.handler("shipments", { join: { shop: pool }, isolation: "serializable" }, (_tx, _shipment, { shop }) =>
    shop.query("insert into booking (body) values (current_setting('transaction_isolation'))"),
  );
  await worker.run({ untilEmpty: true });
  await assertStored({ rows: ["serializable"] });
});

test("handlers with different selectors share a queue", async () => {
  const [worker, regions] = [new Worker(hf), ["apac", "emea"]];
  const handled: string[] = [];
  await hf.sendMany("orders", regions.map((region) => ({ body: region, headers: { region } })));
  for (const region of regions) {
    worker.handler("orders", { selector: `region = '${region}'` }, (_, { text }) => handled.push(`${region} ${text}`));
  }
  assert.throws(() => worker.handler("orders", { selector: "region = 'emea'" }, nothing), /has a handler already/);
  await worker.run({ untilEmpty: true });
  assert.deepEqual(handled.sort(), ["apac apac", "emea emea"]);
});

test("Reject in a batch dead-letters only the bad message", async () => {
  await hf.sendMany("orders", ["lamp", "junk", "lamp"]);
  const [worker] = loggingWorker(hf);
  worker.handler("orders", { join: { shop: () => pool }, batch: 10 }, async (_, orders, { shop }) => {
    for (const { text } of orders) {
      await (text === "junk" ? Promise.reject(new Reject(text)) : shop.query(INSERT, [text]));
    }
  });
  await whileRunning(worker, () => eventually(isEmpty));
  await assertStored({ rows: ["lamp", "lamp"], dead: ["junk"] });
});

test("RetryAfter delays the message of any transaction, unless its rows may be stored", async () => {
  await hf.send("orders", "lamp");
  const postpone = (text: string) =>
    hf.transaction(async (tx) => {
      await tx.receive("orders");
      const db = await pool.connect();
      await tx.join("shop", db);
      await db.query(INSERT, [text]);
      await (text === "closed" ? (db as unknown as pg.Client).end() : undefined);
      db.release();
      throw new RetryAfter(3_600_000);
    });
  await assert.rejects(postpone("lamp"), RetryAfter);
  assert.equal(await hf.receive("orders", { wait: 100 }), null);
  servers.run("queue", "retry", "orders");
  await assertStored({ counts: [[0, 0]] });
  await assert.rejects(postpone("closed"), { name: "EndedByProgram" });
  await assertStored({ dead: ["lamp"] });
});

test("a worker outlasts outages, keeps its connection after a failure, and replaces a lost one", async () => {
  let [calls, backend] = [0, 0];
  const open = async (): Promise<pg.Client> => {
    assert(++calls > 1, "the database is down");
    const client = new pg.Client(url);
    await client.connect();
    backend = (await client.query<{ pid: number }>("select pg_backend_pid() as pid")).rows[0]?.pid ?? 0;
    return client;
  };
  const [worker, log] = loggingWorker(hf);
  worker.handler("orders", { join: { shop: open } }, async (_, order, { shop }) => {
    assert(order.redelivered || order.text !== "lamp", "a bug");
    await shop.query(INSERT, [order.text]);
  });
  const book = (text: string): Promise<void> => hf.send("orders", text).then(() => eventually(isEmpty));
  await whileRunning(worker, async () => {
    await book("lamp");
    assert.equal(calls, 2);
    await pool.query("select pg_terminate_backend($1)", [backend]);
    await book("desk");
    await servers.restart();
    await eventually(isAttached);
    await book("sofa");
  });
  await assertStored({ rows: ["lamp", "desk", "sofa"] });
  assert.match(log.join(), /the database is down; trying again.*receiving from orders again.*failed: .*a bug/s);
  await eventually(async () => !(await pool.query("select from pg_stat_activity where pid = $1", [backend])).rowCount);
});

test("an error of the schema is logged once, also behind 25P02, and the consumer does not pause", async () => {
  await hf.send("orders", "lamp");
  const [worker, log] = loggingWorker(hf);
  let calls = 0;
  worker.handler("orders", { join: { shop: pool } }, (_tx, _order, { shop }) => {
    if (++calls === 3) {
      worker.stop();
    }
    return shop.query("select price from booking").catch(() => shop.query(INSERT, ["failed"]));
  });
  await worker.run();
  const warnings = log.map((line) => line.replace(/^message \S+ from orders: /, ""));
  const text = 'column "price" does not exist';
  assert.deepEqual(warnings, [`${text}; the server retries it later`, `${text}; the server retries it later`, text]);
  await assertStored({ counts: [[0, 0]] });
});

test("an adapter that fails or skips the handler neither consumes nor blames the message", async () => {
  await hf.send("orders", "lamp");
  const [[worker, log], results] = [loggingWorker(hf), [() => Promise.reject(new Error("no login"))]];
  worker.handler("orders", { within: { shop: () => results.pop()?.() ?? Promise.resolve({ db: 0 }) } }, nothing);
  await assert.rejects(worker.run({ untilEmpty: true }), /returned without calling run/);
  assert.match(log.join(), /the adapter of shop has failed: no login/);
  await assertStored({ counts: [[0, 0]] });
});

test("no message follows while the outcome of within is unknown", nightly, async () => {
  await hf.sendMany("orders", ["lamp", "desk"]);
  const [[worker, log], db, seen] = [loggingWorker(hf), await pool.connect(), [] as string[]];
  const commitsLate = async (run: RunHandler) => {
    await db.query("begin");
    return run(db, (sql) => db.query(sql)).finally(() => (seen.length > 1 ? db.query("commit") : undefined));
  };
  worker.handler("orders", { within: { shop: commitsLate } }, (_, { text }, { shop }) => {
    seen.push(text);
    return shop.query(INSERT, [text]);
  });
  await whileRunning(worker, async () => {
    await eventually(() => log.length > 1);
    assert.deepEqual(seen, ["lamp"]);
    await db.query("commit");
    await eventually(isEmpty);
  }).finally(() => { db.release(); });
  await assertStored({ rows: ["lamp", "desk"] });
});

test("a handler that hangs keeps neither its locks nor the client's close waiting", async () => {
  await hf.send("orders", "lamp");
  const client = new Handfast(servers.url);
  const [worker] = loggingWorker(client);
  let closed: Promise<void> | undefined;
  worker.handler("orders", { join: { shop: pool }, timeout: 1_000 }, async (_tx, _order, { shop }) => {
    await shop.query("lock table booking");
    closed = client.close();
    await hang();
  });
  await worker.run();
  await closed;
  assert.equal((await hf.receive("orders"))?.text, "lamp");
  await assertStored({});
});

test("a handler that blocks the event loop beyond its timeout gives its held message back", async () => {
  await hf.createQueue("exports", { maxActive: 1 });
  await hf.send("exports", "sales");
  const [worker] = loggingWorker(hf);
  worker.handler("exports", { timeout: 500 }, (tx) => {
    worker.stop();
    while (servers.run("transaction", "show", tx.id ?? "", "--output", "json").includes('"active"')) {
      // The client's timer cannot fire, so only the server notices the timeout.
    }
  });
  await worker.run();
  assert.equal((await hf.receive("exports", { wait: 9_000 }))?.abandoned, 1);
});

test("an adapter that hangs after its handler neither fails the worker nor blocks the retry", async () => {
  await hf.createQueue("reports", { maxActive: 1 });
  await hf.send("reports", "sales");
  const [worker] = loggingWorker(hf);
  let calls = 0;
  const shop = async (run: RunHandler) => {
    const db = await pool.connect();
    const handling = db.query("begin").then(() => run(db, (sql) => db.query(sql)));
    await db.query(await handling.then(() => (calls > 1 ? "commit" : "rollback"), () => "rollback"));
    db.release();
    return calls === 1 ? hang() : handling;
  };
  worker.handler("reports", { within: { shop }, timeout: 1_500 }, () => calls++);
  await whileRunning(worker, () => eventually(async () => (await hf.queue("reports")).messages === 0));
  await assertStored({});
});

test("an operator's rollback aborts the signal, and the handler's return commits nothing", async () => {
  await hf.send("orders", "lamp");
  const [worker, log] = loggingWorker(hf);
  worker.handler("orders", { join: { shop: pool } }, async (tx, order, { shop }) => {
    await shop.query(INSERT, [order.text]);
    servers.run("transaction", "resolve", tx.id ?? "", "rollback");
    await once(tx.signal, "abort");
    worker.stop();
  });
  await worker.run();
  assert.match(log.join(), /has lost its message/);
  await assertStored({ counts: [[0, 0]] });
});

test("a hook fails the message only before next", async () => {
  await hf.send("orders", "lamp");
  const [worker, log] = loggingWorker(hf);
  const hooks: Hook[] = [nothing, () => assert.fail("no tenant"), (_, next) => next().then(next)];
  worker.around((messages, next) => hooks[messages[0]?.abandoned ?? 0]?.(messages, next));
  worker.handler("orders", (tx, order) => tx.send("shipments", order.text));
  await whileRunning(worker, () => eventually(isEmpty));
  assert.match(log.join(), /without calling next.*no tenant.*the hook of orders failed: .*only once/s);
  await assertStored({ shipments: ["lamp"] });
});

test("a handler that hangs with SQLite's write lock ends the run", nightly, async () => {
  const db = new Database(servers.databases.sqlite.slice("sqlite:".length)).exec("create table booking (body text)");
  servers.run("resource", "add", "file", "--database", servers.databases.sqlite);
  await eventually(isAttached);
  await hf.send("orders", "lamp");
  const file = (run: RunHandler) =>
    run(db.exec("begin immediate"), (sql) => db.exec(sql)).finally(() => db.exec("rollback"));
  const [worker] = loggingWorker(hf);
  await assert.rejects(worker.handler("orders", { within: { file }, timeout: 500 }, hang).run(), /restart the process/);
  db.close();
  assert.equal((await hf.receive("orders"))?.text, "lamp");
});

test("a handler that hangs with its pool's last connection ends the run", nightly, async () => {
  await hf.sendMany("orders", ["lamp", "lamp"]);
  const [[worker], db] = [loggingWorker(hf), await pool.connect()];
  const free = [db];
  const shop = async (run: RunHandler) => {
    await (free.pop()?.query("begin") ?? hang());
    return run(db, (sql) => db.query(sql));
  };
  const running = worker.handler("orders", { within: { shop }, timeout: 2_000, concurrency: 2 }, hang).run();
  await assert.rejects(running, /has not called run in time.*restart the process/).finally(() => { db.release(true); });
  assert.equal((await hf.receive("orders"))?.text, "lamp");
});

test("a selector chooses for a subscription, a peek and a receive, also behind many other messages", async () => {
  const selector = "region = 'emea'";
  await hf.createQueue("prices", { topic: true });
  await hf.subscribe("prices", "orders", { selector });
  await Promise.all(Array.from({ length: 5 }, () => hf.sendMany("orders", Array<string>(1_000).fill("other"))));
  await hf.sendMany("prices", ["apac", "emea"].map((region) => ({ body: region, headers: { region } })));
  await eventually(async () => (await hf.queue("prices")).messages === 0);
  assert.deepEqual((await hf.peek("orders", { selector: "region IS NOT NULL" })).map(({ text }) => text), ["emea"]);
  assert.equal((await hf.receive("orders", { selector }))?.text, "emea");
  await assert.rejects(hf.peek("orders", { selector, wait: 1 }), /either selector or wait/);
  await assert.rejects(hf.receive("orders", { selector, key: "ann" }), /either key or selector/);
  await hf.unsubscribe("prices", "orders", { selector });
  assert.deepEqual(await hf.subscriptions("prices"), []);
});
