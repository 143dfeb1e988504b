// Runs a framework against what can happen around `within`, and judges by the stored rows and messages. Its file also
// has the lines of docs/guides/node-orms.md, which must be the same in both places.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { ignore } from "../src/concurrency.js";
import { Handfast, Worker } from "../src/index.js";
import type { Adapter, Execute, Handled, Received, Transaction } from "../src/index.js";
import { groupTimes } from "../src/worker/policy.js";
import { eventually, loggingWorker, startServers } from "./servers.js";

/** An open transaction of the framework. */
export interface Open {
  /** The framework's own object. */
  own: unknown;
  execute: Execute;
  insert(body: string): PromiseLike<unknown>;
  /** Runs a nested transaction, which is a savepoint. */
  nest(run: (inner: Open) => Promise<unknown>): Promise<unknown>;
}

export interface Framework {
  /** The guide's lines. */
  register(worker: Worker): void;
  transaction(run: (open: Open) => Promise<unknown>): Promise<unknown>;
  executeOnPool: Execute;
  close(): Promise<unknown>;
}

type Opener = (url: string) => Framework | Promise<Framework>;

const TABLES = `
  create table booking (id serial primary key, body text check (body <> 'bad'));
  create function conflict() returns trigger language plpgsql as $$ begin raise using errcode = '40001'; end $$;
  create trigger conflict before insert on booking for each row when (new.body = 'conflict')
    execute function conflict()`;

export const servers = await startServers({ hasMariadb: false });
export const url = servers.databases.postgres;
export const hf = new Handfast(servers.url);
export const pool = new pg.Pool({ connectionString: url }).on("connect", (client) => client.on("error", ignore));
after(async () => {
  await Promise.allSettled([hf.close(), pool.end()]);
  await servers.stop();
});
await pool.query(TABLES);
servers.run("resource", "add", "shop", "--database", url);
export const isAttached = (): boolean =>
  !/"attached": ?false/.test(servers.run("resource", "list", "--output", "json"));
await eventually(isAttached);
await Promise.all(["orders", "shipments"].map((queue) => hf.createQueue(queue, { retry: 1 })));

const NOTHING = { counts: [] as number[][], rows: [] as string[], shipments: [] as string[], dead: [] as string[] };
const DONE = { rows: ["lamp"], shipments: ["lamp"] };
const BUG = new Error("a bug");

/** `counts` has the `attempts` and `abandoned` of each order. */
export async function assertStored(expected: Partial<typeof NOTHING>): Promise<void> {
  await eventually(() => servers.run("transaction", "list", "--output", "json").trim() === "[]");
  const texts = async (queue: string): Promise<string[]> => (await hf.peek(queue)).map(({ text }) => text);
  let counts: number[][] = [];
  await eventually(async () => {
    const { messages, locked, inDoubt } = await hf.queue("orders");
    counts = (await hf.peek("orders")).map(({ attempts, abandoned }) => [attempts, abandoned]);
    return locked + inDoubt === 0 && counts.length === messages;
  });
  const rows = (await pool.query<{ body: string }>("select body from booking order by id")).rows.map((row) => row.body);
  const stored = { counts, rows, shipments: await texts("shipments"), dead: await texts("dead-letter") };
  assert.deepEqual(stored, { ...NOTHING, ...expected });
}

export async function clear(): Promise<void> {
  await pool.query("delete from booking");
  await Promise.all(["orders", "shipments", "dead-letter"].map((queue) => hf.purgeQueue(queue)));
}

function withOrder<T>(run: (tx: Transaction, order: Received) => Promise<T>): Promise<T> {
  return hf.transaction(async (tx) => run(tx, (await tx.receive("orders")) ?? assert.fail("there is no order")));
}

/** Books the order, and takes a last step in the body. */
function work(tx: Transaction, open: Open, last?: () => unknown, execute = open.execute): Promise<void> {
  return tx.within("shop", execute, async () => {
    await open.insert("lamp");
    await tx.send("shipments", "lamp");
    await last?.();
  });
}

const fail = (): Promise<never> => Promise.reject(BUG);

function testFailuresOfTheBody(db: Framework): void {
  const handle = (last: (open: Open) => unknown) =>
    withOrder((tx) => db.transaction((open) => work(tx, open, () => last(open))));

  test("the error of the body decides what counts, also behind the framework's wrapper", async () => {
    await assert.rejects(handle((open) => open.insert("conflict")));
    await assertStored({ counts: [[0, 0]] });
    await assert.rejects(handle((open) => open.insert("bad")));
    await assertStored({ counts: [[1, 0]] });
    await assert.rejects(handle(fail), BUG);
    await assertStored({ counts: [[1, 1]] });
  });

  test("a timeout of the closing SQL counts nothing", async () => {
    const late = (open: Open) => (sql: string) =>
      sql.startsWith("CLOSE") ? Promise.reject(new Error("Query read timeout")) : open.execute(sql);
    await assert.rejects(withOrder((tx) => db.transaction((open) => work(tx, open, undefined, late(open)))));
    await assertStored({ counts: [[0, 0]] });
  });

  test("a swallowed error of the database is an ordinary failure", async () => {
    await assert.rejects(handle((open) => assert.rejects(async () => open.insert("bad"))));
    await assertStored({ counts: [[0, 1]] });
  });

  test("the guard refuses the commit after a swallowed error of within", async () => {
    await assert.rejects(withOrder((tx) => db.transaction((open) => assert.rejects(work(tx, open, fail)))));
    await assertStored({ counts: [[1, 0]] });
  });

  test("a ROLLBACK in the body dead-letters, and later rows stay", async () => {
    const goOn = async (open: Open): Promise<void> => {
      await open.execute("ROLLBACK");
      await open.insert("later");
    };
    await assert.rejects(handle(goOn), { name: "EndedByProgram", retryable: false });
    await assertStored({ rows: ["later"], dead: ["lamp"] });
  });

  test("a send after a ROLLBACK in the body dead-letters too", async () => {
    const goOn = async (tx: Transaction, open: Open): Promise<void> => {
      await open.execute("ROLLBACK");
      await open.insert("later");
      await tx.send("shipments", "later");
    };
    const run = (tx: Transaction) => db.transaction((open) => work(tx, open, () => goOn(tx, open)));
    await assert.rejects(withOrder(run), { name: "EndedByProgram" });
    await assertStored({ rows: ["later"], dead: ["lamp"] });
  });

  test("a function that runs on the pool fails before the body, and counts nothing", async () => {
    const onPool = withOrder((tx) => db.transaction((open) => work(tx, open, fail, db.executeOnPool)));
    await assert.rejects(onPool, { name: "JoinError", message: /in an open transaction/ });
    await assertStored({ counts: [[0, 0]] });
  });
}

function testEndsOfTheFramework(db: Framework): void {
  test("a savepoint around within rolls back its messages", async () => {
    const undo = (tx: Transaction) =>
      db.transaction(async (open) => {
        await open.insert("own");
        await assert.rejects(open.nest((inner) => work(tx, inner).then(fail)), BUG);
      });
    await assert.rejects(withOrder(undo), { name: "RolledBack" });
    await assertStored({ counts: [[0, 1]], rows: ["own"] });
  });
}

function testSavepoints(db: Framework, title: string): void {
  /** Runs a handler once. The worker gets the framework's own transaction. */
  const handle = async (handler: (tx: Transaction, open: Open) => Promise<unknown>): Promise<void> => {
    const [worker] = loggingWorker(hf);
    let opened: Open | undefined;
    const shop: Adapter<unknown> = (run) =>
      db.transaction((open) => run((opened = open).own, open.execute)) as Promise<Handled<unknown>>;
    worker.handler("orders", { within: { shop } }, async (tx) => {
      worker.stop();
      await handler(tx, opened ?? assert.fail());
    });
    await worker.run();
  };

  test("a nested transaction undoes its sends", async () => {
    await handle(async (tx, open) => {
      for (const line of ["a", "bad", "b"]) {
        await open.nest(async (inner) => {
          await inner.nest(() => Promise.all([1, 2].map((part) => tx.send("shipments", `${line}${part}`))));
          await inner.insert(line);
        }).catch(ignore);
      }
      await tx.send("shipments", "last");
    });
    await assertStored({ rows: ["a", "b"], shipments: ["a1", "a2", "b1", "b2", "last"] });
  });

  // Kysely sets savepoints by hand, so nothing shows which task is inside.
  if (title === "Kysely") {
    return;
  }
  test("the nested transaction of another task undoes no send", async () => {
    await handle(async (tx, open) => {
      const [entered, sent] = [Promise.withResolvers<unknown>(), Promise.withResolvers<unknown>()];
      const before = tx.send("shipments", "before");
      const failing = open.nest(async () => {
        await tx.send("shipments", "inside").then(entered.resolve);
        await sent.promise.then(fail);
      });
      const beside = entered.promise.then(() => tx.send("shipments", "beside")).then(sent.resolve);
      await Promise.all([before, assert.rejects(failing, BUG), beside]);
    });
    await assertStored({ shipments: ["before", "beside"] });
  });

  // The other frameworks do not let concurrent nested transactions take turns.
  if (title !== "Knex") {
    return;
  }
  const lines = ["a", "bad", "b", "bad", "bad", "c", "d", "bad"];
  const bookAll = (tx: Transaction, open: Open, pause: () => unknown) =>
    Promise.allSettled(lines.map(async (line) => {
      await open.nest(async (inner) => inner.insert(line));
      await pause();
      await tx.send("shipments", line);
    }));

  for (const [when, pause] of [["at once", ignore], ["later", () => sleep(1)]] as const) {
    test(`concurrent branches that send ${when} after their nested transactions lose nothing`, async () => {
      await withOrder((tx) =>
        db.transaction((open) => tx.within("shop", open.execute, () => bookAll(tx, open, pause))));
      await assertStored({ rows: ["a", "b", "c", "d"], shipments: ["a", "b", "c", "d"] });
    });
  }

  test("concurrent branches that send inside of their nested transactions ship what they book", async () => {
    await handle((tx, open) => Promise.allSettled(lines.map((line) =>
      open.nest((inner) => Promise.all([inner.insert(line), tx.send("shipments", line)])))));
    await assertStored({ rows: ["a", "b", "c", "d"], shipments: ["a", "b", "c", "d"] });
  });

  test("a send that is still running when its nested transaction has rolled back fails nothing", async () => {
    await hf.createQueue("full", { quota: "4KiB" });
    await hf.send("full", Buffer.alloc(3000));
    await handle(async (tx, open) => {
      const send = () => tx.send("full", Buffer.alloc(3000), { wait: 60_000 });
      await assert.rejects(open.nest((inner) => Promise.all([inner.insert("bad"), send()])));
      await open.insert("lamp");
      setTimeout(() => void hf.purgeQueue("full"), 100);
    });
    await assertStored({ rows: ["lamp"] });
    assert.deepEqual(await hf.peek("full"), []);
  });

  test("a rollback that cannot undo a send fails the transaction", async () => {
    const undo = (tx: Transaction, open: Open) => open.nest((inner) => bookAll(tx, inner, ignore).then(fail));
    const run = (tx: Transaction) =>
      db.transaction((open) => tx.within("shop", open.execute, () => assert.rejects(undo(tx, open), BUG)));
    await assert.rejects(withOrder(run), /cannot undo a send/);
    await assertStored({ counts: [[0, 1]] });
  });
}

function testWorker(db: Framework): void {
  const shop: Adapter<Open> = (run) => db.transaction((open) => run(open, open.execute)) as Promise<Handled<Open>>;

  test("a worker outlives the loss of its handler's connection", async () => {
    const [worker] = loggingWorker(hf);
    const open = "from pg_stat_activity where state = 'idle in transaction' and query ilike '%booking%'";
    worker.handler("orders", { within: { shop } }, async (tx, order, databases) => {
      await databases.shop.insert("lamp");
      if (!order.redelivered) {
        await pool.query(`select pg_terminate_backend(pid, 60000) ${open}`);
        await databases.shop.insert("lost");
      }
      await tx.send("shipments", "lamp");
      worker.stop();
    });
    await worker.run();
    await assertStored(DONE);
  });

  test("a web function runs on the handler's transaction, and on no other", async () => {
    const [worker] = loggingWorker(hf);
    const book = (open: Open) => hf.within("shop", open.execute, () => open.insert("lamp"));
    worker.handler("orders", { within: { shop } }, async (tx, _, { shop: own }) => {
      worker.stop();
      await assert.rejects(db.transaction(book), /another connection/);
      await assert.rejects(db.transaction((open) => hf.transaction((other) => work(other, open))), /would repeat/);
      await Promise.all([book(own), book(own), tx.send("shipments", "lamp")]);
    });
    await worker.run();
    await assertStored({ ...DONE, rows: ["lamp", "lamp"] });
  });

  test("a handler stores nothing after its refused COMMIT", async () => {
    const [worker] = loggingWorker(hf);
    worker.handler("orders", { within: { shop } }, async (_, order, { shop: open }) => {
      await open.insert("lamp");
      await Promise.allSettled([open.execute("COMMIT"), open.insert("queued")]);
      await Promise.allSettled([open.insert("later")]);
      assert(order.redelivered, "a bug");
      worker.stop();
    });
    await worker.run();
    await assertStored({ dead: ["lamp"] });
  });

  test("neither a branch of Promise.all nor a timer writes after a failure", async () => {
    const [[worker], late] = [loggingWorker(hf), [] as Promise<unknown>[]];
    let timer: NodeJS.Timeout | undefined;
    worker.handler("orders", { within: { shop } }, async (tx, { attempts, abandoned }, { shop: open }) => {
      await open.insert("lamp");
      await tx.send("shipments", "lamp");
      if (abandoned === 0) {
        timer = setInterval(() => late.push(Promise.allSettled([open.insert("timer")])), 20);
        throw BUG;
      } else if (attempts === 0) {
        const retried = eventually(async () => (await hf.queue("orders")).messages === 0);
        const branch = retried.then(() => open.insert("branch"));
        late.push(branch.catch(ignore));
        await Promise.all([branch, open.insert("bad")]);
      }
      await eventually(() => late.length > 3);
      worker.stop();
    });
    await worker.run().finally(() => { clearInterval(timer); });
    await Promise.all(late);
    await assertStored(DONE);
  });

  test("with commitEvery, calls share transactions, and only a bad order fails", async () => {
    const [[worker], ids, good] = [loggingWorker(hf), new Map<string, unknown>(), ["lamp", "a", "b", "c", "d", "e"]];
    groupTimes.factor = 1_000;
    await hf.sendMany("orders", [...good.slice(1), "bad"]);
    worker.handler("orders", { within: { shop }, commitEvery: 4 }, async (tx, { text }, databases) => {
      if (text === "bad" && ids.has(text)) {
        worker.stop();
      }
      ids.set(text, tx.id);
      await databases.shop.insert(text);
      await tx.send("shipments", text);
    });
    await worker.run();
    assert.equal(ids.get("a"), ids.get("d"));
    await assertStored({ rows: good, shipments: good, counts: [[1, 0]] });
  });

  test("a handler that was given up stores nothing when it goes on", async () => {
    const [worker, log] = loggingWorker(hf);
    let late: Promise<unknown> | undefined;
    worker.handler("orders", { within: { shop }, timeout: 1_500 }, async (tx, _, databases) => {
      await databases.shop.insert("lamp");
      await tx.send("shipments", "lamp");
      if (!late) {
        log.length = 0;
        const givenUp = eventually(() => log.join().includes("has not ended within its timeout"));
        // Prisma starts the worker's aborting statement a tick later, so an insert can precede it, and roll back.
        const insert = async (): Promise<unknown> => databases.shop.insert("late");
        await (late = givenUp.then(() => eventually(() => insert().then(() => false, () => true))));
      }
    });
    const running = worker.run();
    await eventually(async () => (await hf.peek("shipments")).length).finally(() => { worker.stop(); });
    await Promise.all([running, late]);
    await assertStored(DONE);
  });
}

/** `title` is the framework's heading in the guide, and `file` the path of its source within `test`. */
export function testFramework(title: string, file: string, open: Opener): void {
  describe(title, async () => {
    const db = await open(url);
    after(() => db.close());
    beforeEach(async () => {
      await clear();
      await hf.send("orders", "lamp");
    });

    test("the guide's lines book the order", async () => {
      const read = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");
      const section = read("../../../../docs/guides/node-orms.md").split(`\n## ${title}\n`)[1] ?? "";
      const lines = /```ts\n([^]*?)```/.exec(section)?.[1]?.replace(/^(?=.)/gm, "      ");
      assert(read(`../../test/${file}`).includes(`register(worker) {\n${String(lines)}    },\n`), lines);
      const worker = new Worker(hf);
      db.register(worker);
      await worker.run({ untilEmpty: true });
      await assertStored(DONE);
    });
    testFailuresOfTheBody(db);
    testEndsOfTheFramework(db);
    testSavepoints(db, title);
    testWorker(db);
  });
}
