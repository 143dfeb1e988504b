// What the conformance suite cannot ask of a client: Node's idioms, and the traps of its drivers. node:test fails a
// test that leaves a rejection unhandled or an error event unheard.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect as dial, createServer, type AddressInfo, type Socket } from "node:net";
import { DatabaseSync } from "node:sqlite";
import { after, beforeEach, test, type TestContext } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";
import Sqlite from "better-sqlite3";
import createKnex from "knex";
import mysql from "mysql2/promise";
import pg from "pg";
import Cursor from "pg-cursor";
import { Turns } from "../src/concurrency.js";
import { connect, EndedByProgram, Handfast, PrivateKey, RefusalCode, RolledBack } from "../src/index.js";
import type { Execute, Received, RunHandler, Transaction } from "../src/index.js";
import { close, execute, open, type Connection } from "./databases.js";
import { eventually, loggingWorker, startServers } from "./servers.js";

const INSERT = "insert into booking values ('order')";
const servers = await startServers();
const { databases } = servers;
const hf = await connect(servers.url);
const pool = new pg.Pool({ connectionString: databases.postgres, max: 2 });
const mariadb = mysql.createPool({ uri: databases.mariadb, connectionLimit: 1 });
const sqlite = new Sqlite(databases.sqlite.slice("sqlite:".length));
let queue = "";

after(async () => {
  sqlite.close();
  await Promise.allSettled([hf.close(), pool.end(), mariadb.end()]);
  await servers.stop();
});

for (const [name, url] of Object.entries(databases)) {
  const db = await open(url);
  await execute(db, "create table booking (body varchar(99) check (body <> 'bad'))");
  await close(db);
  servers.run("resource", "add", name, "--database", url);
}
await eventually(() => !/"attached": ?false/.test(servers.run("resource", "list", "--output", "json")));

beforeEach(async () => {
  queue = `q-${randomUUID()}`;
  await hf.createQueue(queue, { retry: 1 });
  await hf.send(queue, "order");
  sqlite.exec("delete from booking");
  await Promise.all([pool.query("delete from booking"), mariadb.query("delete from booking")]);
});

/** Runs a function in a transaction that has received the order. */
function withOrder<T>(run: (tx: Transaction) => Promise<T>): Promise<T> {
  return hf.transaction(async (tx) => {
    assert(await tx.receive(queue));
    return run(tx);
  });
}

/** Checks the `attempts` and `abandoned` of each message in the queue, and the number of rows in all databases. */
async function assertStored(counts: [number, number][], rows: number): Promise<void> {
  let found: number[][] = [];
  await eventually(async () => {
    const { messages, locked, inDoubt } = await hf.queue(queue);
    found = (await hf.peek(queue)).map(({ attempts, abandoned }) => [attempts, abandoned]);
    return locked + inDoubt === 0 && found.length === messages;
  });
  const all = "select * from booking";
  const tables = [(await pool.query(all)).rows, (await mariadb.query(all))[0], sqlite.prepare(all).all()];
  assert.deepEqual({ counts: found, rows: tables.flat().length }, { counts, rows });
}

test("a call that is still running when the function returns rolls back", async () => {
  const slips: ((tx: Transaction) => Promise<void>)[] = [
    (tx) => Promise.resolve(void tx.send(queue, "never")),
    (tx) => Promise.resolve(void tx.receive(queue)),
    (tx) => Promise.resolve(void tx.join("postgres", pool)),
    async (tx) => void (await tx.join("postgres", pool)).query(INSERT),
    async (tx) => void (await tx.join("mariadb", mariadb)).execute("insert into booking values ('bad')"),
    async (tx) => void (await tx.join("postgres", pool)).query("select pg_sleep(600)"),
  ];
  for (const slip of slips) {
    await assert.rejects(withOrder(slip), { name: "RolledBack", message: /a call was not awaited/, retryable: false });
  }
  await assertStored([[0, slips.length]], 0);
});

test("a function that forEach has started on a batch must have succeeded before the commit", async () => {
  const slips: [(tx: Transaction, order: Received) => Promise<unknown>, RegExp][] = [
    [(tx, order) => setImmediate().then(() => tx.send(queue, order.body)), /a call was not awaited/],
    [() => Promise.reject(new Error("a bug")), /forEach failed: a bug/],
  ];
  for (const [slip, message] of slips) {
    const work = async (tx: Transaction): Promise<void> => {
      const batch = await tx.receiveMany(queue, 5);
      // eslint-disable-next-line @typescript-eslint/no-misused-promises -- This is the mistake under test.
      batch.forEach((order) => slip(tx, order));
      await Promise.resolve();
    };
    await assert.rejects(hf.transaction(work), { name: "RolledBack", message, retryable: false });
  }
  await assertStored([[0, slips.length]], 0);
  const texts: string[] = [];
  await hf.transaction(async (tx) => { (await tx.receiveMany(queue, 5)).forEach(({ text }) => texts.push(text)); });
  assert.deepEqual(texts, ["order"]);
  await assertStored([], 0);
});

/** Inserts a row in a transaction that soon times out. A busy host needs a longer timeout to get this far. */
async function bookBeforeTimeout(name: string, source: object): Promise<[Transaction, Connection]> {
  for (let timeout = 200; ; timeout *= 2) {
    const tx = hf.begin({ timeout });
    try {
      const db = (await tx.join(name, source)) as Connection;
      await execute(db, INSERT);
      return [tx, db];
    } catch (error) {
      await tx.rollback();
      assert(timeout < 60_000, error as Error);
    }
  }
}

test("the timeout frees the locks and the pooled connection of a transaction that hangs", async () => {
  for (const [name, source] of [["postgres", pool], ["mariadb", mariadb]] as const) {
    const [tx, db] = await bookBeforeTimeout(name, source);
    // This waits for the lock of the insert, and at MariaDB for the only connection of the pool.
    await (source === pool ? pool.query("truncate booking") : mariadb.query("truncate booking"));
    await assert.rejects(execute(db, INSERT), /timed out/);
    await assert.rejects(tx.commit(), { name: "RolledBack", message: /timed out/, retryable: true });
  }
  assert.equal(pool.idleCount, pool.totalCount);
  await assertStored([[0, 0]], 0);
});

test("the timeout frees a SQLite file, and its connection only reads until the transaction has ended", async () => {
  const [[tx], other] = [await bookBeforeTimeout("sqlite", sqlite), new Sqlite(sqlite.name)];
  await withOrder(async (next) => (await next.join("sqlite", other)).exec(INSERT));
  other.close();
  assert.throws(() => sqlite.exec(INSERT), { code: "SQLITE_READONLY" });
  await assert.rejects(hf.transaction((next) => next.join("sqlite", sqlite)), /open another Database/);
  await assert.rejects(tx.commit(), /timed out/);
  await hf.transaction(async (next) => (await next.join("sqlite", sqlite)).exec(INSERT));
  await assertStored([], 2);
});

test("close returns the pooled connection of an open transaction", async () => {
  const [client, own] = [await connect(servers.url), new pg.Pool({ connectionString: databases.postgres })];
  const tx = client.begin({ timeout: 600_000 });
  await (await tx.join("postgres", own)).query(INSERT);
  await client.close();
  await eventually(() => own.totalCount === 0);
  await own.end();
  await assert.rejects(tx.commit(), { name: "RolledBack", message: /the client is closed/ });
  await assertStored([[0, 0]], 0);
});

test("a signal ends a receive at a frozen server long before a missed heartbeat would", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const [client, stop] = [await connect(servers.url), new AbortController()];
  await using empty = await hf.temporaryQueue();
  let failure: unknown;
  client.receive(empty.name, { wait: Infinity, signal: stop.signal }).catch((error: unknown) => (failure = error));
  await eventually(async () => (await hf.queue(empty.name)).waitingReceives === 1);
  // The event loop does not turn between these lines, so the server has no chance to answer.
  stop.abort();
  t.mock.timers.tick(6_000);
  await eventually(() => failure);
  assert.match(String(failure), /^Lost: /);
  await client.close();
});

async function startProxy(t: TestContext) {
  const sockets: Socket[] = [];
  const server = createServer((near) => {
    const far = dial(Number(new URL(servers.url).port), "127.0.0.1");
    sockets.push(near, far);
    near.on("error", () => far.destroy()).pipe(far);
    far.on("data", (bytes) => proxy.isSilent || near.write(bytes, () => proxy.answers++));
  });
  const close = (): void => {
    server.close();
    sockets.forEach((socket) => socket.destroy());
  };
  t.after(close);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const proxy = { url: `http://127.0.0.1:${port}`, isSilent: false, answers: 0, close };
  return proxy;
}

test("serverTimeout ends the calls at a silent server, and no wait at a healthy one", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const proxy = await startProxy(t);
  await using client = new Handfast(proxy.url, { serverTimeout: 1_000 });
  await eventually(() => client.purgeQueue(queue).then(() => true, () => false));
  const waiting = client.receive(queue);
  await eventually(async () => (await hf.queue(queue)).waitingReceives === 1);
  for (let pings = 0; pings < 4; pings++) {
    const before = proxy.answers;
    t.mock.timers.tick(500);
    await eventually(() => proxy.answers > before).then(() => setImmediate());
  }
  await hf.send(queue, "late");
  assert.equal((await waiting)?.text, "late");
  proxy.isSilent = true;
  const run = await openInTurns(t, databases.postgres);
  await run("begin");
  const sending = client.within("postgres", run, (tx) => tx.send(queue, "never"));
  await setImmediate();
  t.mock.timers.tick(1_250);
  await assert.rejects(sending, /^Lost: .*serverTimeout/);
  await assert.rejects(client.send(queue, "never"), /^Unreachable: .*serverTimeout/);
});

test("a call after the end throws", async () => {
  const [tx, db] = await withOrder(async (tx) => [tx, await tx.join("postgres", pool)] as const);
  const prepared = await hf.transaction(async (tx) => (await tx.join("mariadb", mariadb)).prepare(INSERT));
  const statement = await hf.transaction(async (tx) => (await tx.join("sqlite", sqlite)).prepare(INSERT).bind());
  for (const late of [() => tx.send(queue, "never"), () => db.query(INSERT), () => prepared.execute([])]) {
    await assert.rejects(late, /has ended/);
  }
  assert.throws(() => statement.run(), /has ended/);
  await assertStored([], 0);
});

test("transactions take turns at a SQLite file, on one connection or on several", async () => {
  const other = new Sqlite(sqlite.name).defaultSafeIntegers();
  await hf.sendMany(queue, ["2", "3", "4"]);
  const book = (source: Sqlite.Database) =>
    withOrder(async (tx) => {
      const db = await tx.join("sqlite", source);
      db.transaction(function (this: Sqlite.Database) { this.exec(INSERT); }).call(db);
      await hf.queue(queue);
    });
  await Promise.all([sqlite, other, sqlite, other].map(book));
  other.close();
  await assertStored([], 4);
});

test("an open iterator of SQLite prevents neither the commit nor the rollback", async () => {
  const leaveOpen = async (tx: Transaction): Promise<void> => {
    (await tx.join("sqlite", sqlite)).exec(INSERT).prepare("select * from booking").iterate().next();
  };
  await assert.rejects(withOrder((tx) => leaveOpen(tx).then(() => assert.fail("a bug"))), /a bug/);
  await assertStored([[0, 1]], 0);
  await withOrder(leaveOpen);
  await assertStored([], 1);
});

test("a failed block of PostgreSQL does not commit, and a savepoint repairs it", async () => {
  const swallow = (then: string) => async (tx: Transaction) => {
    const db = await tx.join("postgres", pool);
    await db.query(`${INSERT}; savepoint before`);
    await assert.rejects(db.query("insert into booking values ('bad')"));
    await (then && db.query(then));
  };
  await assert.rejects(withOrder(swallow("")), { name: "RolledBack", message: /savepoint/, retryable: false });
  await assertStored([[0, 1]], 0);
  await withOrder(swallow("rollback to before"));
  await assertStored([], 1);
});

test("other code between the last check and the commit loses no message", async (t) => {
  const interfere = async (tx: Transaction): Promise<void> => {
    (await tx.join("sqlite", sqlite)).exec(INSERT);
    // The savepoint is checked before this runs, and the server's response is read afterwards.
    void setImmediate().then(() => sqlite.exec("rollback; begin"));
  };
  await assert.rejects(withOrder(interfere), { name: "RolledBack" });
  await assertStored([[0, 0]], 0);
  const connection = await mysql.createConnection(databases.mariadb);
  t.after(() => connection.end());
  const query = connection.query.bind(connection);
  const share = async (tx: Transaction): Promise<void> => {
    await (await tx.join("mariadb", connection)).execute(INSERT);
    // MySQL, which has no XA transaction here, would also accept a ROLLBACK.
    t.mock.method(connection, "query", (sql: string) => query(sql).then(() => query("do 0")), { times: 1 });
  };
  await assert.rejects(withOrder(share), { name: "RolledBack", message: /other code/ });
  await assertStored([[0, 1]], 0);
});

/** Runs statements on the client of pg itself, as an ORM would. */
async function onOwnClient(run: (client: pg.PoolClient) => Promise<unknown>): Promise<void> {
  const client = await pool.connect();
  await withOrder((tx) => tx.join("postgres", client).then(() => run(client))).finally(() => { client.release(); });
}

test("a statement that is queued behind a refused COMMIT or a ROLLBACK of PostgreSQL never runs", async () => {
  for (const end of ["commit", "rollback"]) {
    const queued = onOwnClient(async (client) => {
      await Promise.all([client.query(end).catch(() => undefined), client.query(INSERT)]);
    });
    await assert.rejects(queued, { name: "EndedByProgram", message: /use within/ });
  }
  await assertStored([[0, 2]], 0);
});

test("a program's READ ONLY and unclosed cursor count against the message", async () => {
  const readOnly = onOwnClient((client) => client.query("set transaction read only"));
  await assert.rejects(readOnly, { message: /read-only/, retryable: false });
  await assertStored([[0, 1]], 0);
  await assert.rejects(onOwnClient((client) => client.query(`set transaction read only; ${INSERT}`)), /read-only/);
  await assertStored([[0, 2]], 0);
  const leaveCursor = async (tx: Transaction): Promise<void> => {
    await (await tx.join("postgres", pool)).query(new Cursor("select generate_series(1, 9)")).read(1);
  };
  await assert.rejects(withOrder(leaveCursor), /close each cursor/);
  await assertStored([[0, 3]], 0);
});

test("rows that are committed past the guard of PostgreSQL dead-letter the message, also at a rollback", async () => {
  const queries = [`${INSERT}; close handfast_guard; commit`, `rollback; ${INSERT}`];
  await hf.send(queue, "2");
  for (const sql of queries) {
    const failed = onOwnClient((client) => client.query(sql).then(() => Promise.reject(new Error("a bug"))));
    await assert.rejects(failed, { name: "EndedByProgram" });
  }
  await assertStored([], queries.length);
});

test("a connection that the program has closed dead-letters the message, also at a rollback", async () => {
  const work = async (tx: Transaction): Promise<void> => {
    const client = await open(databases.postgres);
    const db = await tx.join("postgres", client);
    await close(client);
    await execute(db, INSERT);
  };
  await assert.rejects(withOrder(work), { name: "EndedByProgram" });
  await assertStored([], 0);
});

test("a joined connection of pg takes callbacks, which must have been called before the commit", async () => {
  const knex = createKnex({ client: "pg" });
  const book = (body: string) => async (tx: Transaction) =>
    knex("booking").connection(await tx.join("postgres", pool)).insert({ body });
  await assert.rejects(withOrder(book("bad")), { code: "23514" });
  const slip = async (tx: Transaction): Promise<void> => { (await tx.join("postgres", pool)).query(INSERT, () => 0); };
  await assert.rejects(withOrder(slip), /a call was not awaited/);
  await assertStored([[1, 1]], 0);
  await withOrder(book("order"));
  await assertStored([], 1);
});

test("a statement that still occupies its connection is an outage only if it has timed out", async (t) => {
  const hasty = new pg.Pool({ connectionString: databases.postgres, query_timeout: 1_000 });
  t.after(() => hasty.end());
  const slow = async (tx: Transaction) => (await tx.join("postgres", hasty)).query("select pg_sleep(600)");
  await assert.rejects(withOrder(slow), /Query read timeout/);
  await assertStored([[0, 0]], 0);
  const leaveCursor = async (tx: Transaction): Promise<void> => {
    await (await tx.join("postgres", pool)).query(new Cursor("select generate_series(1, 9)")).read(1);
    throw new Error("a bug");
  };
  await assert.rejects(withOrder(leaveCursor), /a bug/);
  await assertStored([[0, 1]], 0);
});

test("a timeout of a pool, or of the marker row's insert, counts nothing", async (t) => {
  const full = new pg.Pool({ connectionString: databases.postgres, max: 1 });
  const holder = await full.connect();
  full.options.connectionTimeoutMillis = 10;
  t.after(() => { holder.release(); return full.end(); });
  await assert.rejects(withOrder(() => full.query("select 1")), /timeout exceeded/);
  await holder.query("begin; lock table handfast_outcome");
  const blocked = withOrder(async (tx) => (await tx.join("postgres", pool)).query("set local statement_timeout = 200"));
  await assert.rejects(blocked, /statement timeout/);
  await holder.query("rollback");
  await assertStored([[0, 0]], 0);
});

test("within counts nothing for a connection that is lost in its body, and advises no savepoint", async () => {
  for (const name of ["postgres", "mariadb"] as const) {
    const db = await open(databases[name]);
    const run = (sql: string) => execute(db, sql);
    const kill = name === "postgres" ? "select pg_terminate_backend(pg_backend_pid())" : "kill connection_id()";
    const lose = () => Promise.all([once(db as pg.Client, "error"), assert.rejects(run(kill))]);
    await run("begin");
    const lost = withOrder((tx) => tx.within(name, run, lose));
    await assert.rejects(lost, { name: "RolledBack", message: /(not queryable|closed state)\)$/, retryable: true });
  }
  await assertStored([[0, 0]], 0);
});

test("within names a missing privilege", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  await run("begin; set local role pg_monitor");
  await assert.rejects(hf.within("postgres", run, () => 0), /; grant/);
});

/** Opens a connection whose statements run in the order of their calls. */
async function openInTurns(t: TestContext, url: string): Promise<(sql: string) => Promise<void>> {
  const [db, turns] = [await open(url), new Turns()];
  t.after(() => close(db));
  return (sql) => turns.run(() => execute(db, sql));
}

/** Returns the texts behind the order, once no transaction can add one. */
async function sentTexts(): Promise<string[]> {
  await eventually(() => servers.run("transaction", "list", "--output", "json").trim() === "[]");
  return (await hf.peek(queue)).slice(1).map(({ text }) => text);
}

for (const [name, url] of Object.entries(databases)) {
  test(`a client's within that a rollback overtakes sends nothing, and later ones work, at ${name}`, async (t) => {
    // The first call is made before the client has connected.
    const [client, run] = [new Handfast(servers.url), await openInTurns(t, url)];
    t.after(() => client.close());
    const send = (text: string) => client.within(name, run, (tx) => tx.send(queue, text));
    for (const rollback of [["rollback to savepoint s"], ["rollback", "begin"]]) {
      await Promise.all(["begin", "savepoint s"].map(run));
      const overtaken = send("rolled back").catch((error: unknown) => error);
      await Promise.all([...rollback, INSERT].map(run));
      await Promise.all([overtaken, ...["1", "2", "3"].map(send)]);
      await run("commit");
      assert((await overtaken) instanceof EndedByProgram);
    }
    assert.deepEqual(await sentTexts(), ["1", "2", "3", "1", "2", "3"]);
    await assertStored(Array.from({ length: 7 }, () => [0, 0]), 2);
  });
}

test("a client's within drops no savepoint that other code sets between its statements", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  for (const client of [await connect(servers.url), new Handfast(servers.url)]) {
    t.after(() => client.close());
    let count = 0;
    await run("begin");
    await client.within("mariadb", (sql) => run(sql).then(() => run(`savepoint s${++count}`)), () => 0);
    for (; count > 0; count--) {
      await run(`release savepoint s${count}`);
    }
    await run("commit");
  }
});

test("a rollback to a savepoint that a deadlock has dropped counts against no message", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  await run("begin");
  const nested = async () => {
    await run("savepoint sp1");
    await run("rollback"); // As MariaDB does to the victim of a deadlock.
    await run("rollback to savepoint sp1");
  };
  await assert.rejects(withOrder((tx) => tx.within("mariadb", run, nested)), /SAVEPOINT sp1 does not exist/);
  await assertStored([[0, 0]], 0);
});

test("an error that shows work after the end of MariaDB's transaction dead-letters, and no other", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  const handle = async (last: () => Promise<unknown>, end = "rollback"): Promise<void> => {
    await run("begin");
    // MariaDB rolls back the victim of a deadlock.
    const body = () => Promise.all([end, INSERT].map(run)).then(last);
    await withOrder((tx) => tx.within("mariadb", run, body).finally(() => run("rollback")));
  };
  await using client = await connect(servers.url);
  const call = (execute: (sql: string) => unknown) => () => client.within("mariadb", execute, () => 0);
  const release = () => run("savepoint sp1").then(() => run("release savepoint sp1"));
  const deadlock = Object.assign(new Error("Deadlock found"), { errno: 1213, sqlState: "40001" });
  await assert.rejects(handle(call(() => run("rollback").then(() => Promise.reject(deadlock))), "do 0"), deadlock);
  await assert.rejects(handle(() => run("release savepoint sp1"), "do 0"), /does not exist/);
  await assert.rejects(handle(call((sql) => mariadb.query(sql)), "do 0"), EndedByProgram);
  await assertStored([[0, 1]], 0);
  await assert.rejects(handle(call(run)), EndedByProgram);
  await assertStored([], 1);
  await hf.send(queue, "order");
  await assert.rejects(handle(release), EndedByProgram);
  await assertStored([], 2);
});

test("a client's within is anchored at a PostgreSQL without PL/pgSQL that was registered later", async (t) => {
  await pool.query("create database plain");
  const url = databases.postgres.replace(/postgres$/, "plain");
  const run = await openInTurns(t, url);
  await run("drop extension plpgsql");
  servers.run("resource", "add", "plain", "--database", url);
  await eventually(() => !/"attached": ?false/.test(servers.run("resource", "list", "--output", "json")));
  const send = (text: string) => hf.within("plain", run, (tx) => tx.send(queue, text));
  for (const text of ["1", "2"]) {
    await run("begin");
    await Promise.all([assert.rejects(send("rolled back"), EndedByProgram), run("rollback"), run("begin")]);
    await send(text);
    await run("commit");
  }
  assert.deepEqual(await sentTexts(), ["1", "2"]);
});

const UNKNOWN_YET = { name: "JoinError", message: /default database.*try again.*await connect\(\)/, retryable: true };

test("only a client's first within is refused on a connection to MariaDB that uses another database", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  servers.run("resource", "add", "mariadb", "--database", `${databases.mariadb}?tenants=other`);
  for (const change of ["create database other", "create table handfast_outcome like shop.handfast_outcome"]) {
    const client = new Handfast(servers.url);
    t.after(() => client.close());
    await Promise.all([change, "use other", "begin"].map(run));
    await assert.rejects(client.within("mariadb", run, (tx) => tx.send(queue, "never")), UNKNOWN_YET);
    await client.within("mariadb", run, (tx) => tx.send(queue, "sent"));
    await run("commit");
  }
  assert.deepEqual(await sentTexts(), ["sent", "sent"]);
});

for (const database of ["information_schema", ""]) {
  const url = databases.mariadb.replace(/shop$/, database);
  const where = `at MariaDB with ${database ? "another" : "no"} default database`;

  test(`a client's first within sends nothing, and drops no savepoint, ${where}`, async (t) => {
    const [client, run] = [new Handfast(servers.url), await openInTurns(t, url)];
    t.after(() => client.close());
    const refused = () => assert.rejects(client.within("mariadb", run, (tx) => tx.send(queue, "never")), UNKNOWN_YET);
    await run("begin");
    await Promise.all([refused(), run("rollback"), run("begin"), refused(), run("savepoint s")]);
    await Promise.all(["release savepoint s", "commit"].map(run));
    assert.deepEqual(await sentTexts(), []);
  });

  test(`a client's within works after any other first use ${where}`, async (t) => {
    const run = await openInTurns(t, url);
    const uses = [
      (client: Handfast) => client.queue(queue),
      async (client: Handfast) => (await client.openExclusive(queue)).close(),
    ];
    for (const use of uses) {
      const client = new Handfast(servers.url);
      t.after(() => client.close());
      await Promise.all([use(client), run("begin")]);
      await client.within("mariadb", run, (tx) => tx.send(queue, "sent"));
      await run("commit");
    }
    assert.deepEqual(await sentTexts(), ["sent", "sent"]);
  });
}

/** As Prisma 7 does, this starts a statement when it is awaited, and skips those of its tick behind a failed one. */
function likePrisma(run: (sql: string) => Promise<void>): (sql: string) => PromiseLike<void> {
  let batch: Promise<boolean> | undefined;
  const start = (sql: string): Promise<void> => {
    batch ??= new Promise((resolve) => { process.nextTick(() => { batch = undefined; resolve(true); }); });
    const result = batch.then((goesOn) => goesOn && run(sql).then(() => true));
    batch = result.catch(() => false);
    return result.then(() => undefined, (cause: unknown) => {
      throw Object.assign(new Error("failed", { cause }), { [Symbol.toStringTag]: "PrismaClientKnownRequestError" });
    });
  };
  return (sql) => ({ [Symbol.toStringTag]: "PrismaPromise", then: (done, failed) => start(sql).then(done, failed) });
}

test("a failed statement of within lets no transaction of Prisma commit without the program's write", async (t) => {
  for (const isAsync of [false, true]) {
    const run = await openInTurns(t, databases.mariadb.replace(/shop$/, ""));
    const [client, prisma] = [new Handfast(servers.url), likePrisma(run)];
    t.after(() => client.close());
    await run("begin");
    const call = client.within("mariadb", isAsync ? async (sql) => { await prisma(sql); } : prisma, () => 0);
    await Promise.all([assert.rejects(call, UNKNOWN_YET), prisma("insert into shop.booking values ('order')")]);
    await (isAsync ? assert.rejects(run("commit")) : run("commit"));
    await assertStored([[0, 0]], 1);
  }
});

test("a failed anchor lets no transaction of Prisma commit at SQLite, if its promise is hidden", async (t) => {
  const run = await openInTurns(t, databases.sqlite);
  const prisma = likePrisma((sql) => run(sql.includes("handfast_outcome") ? "select nothing" : sql));
  await run("begin");
  await Promise.all([assert.rejects(hf.within("sqlite", async (sql) => prisma(sql), () => 0)), prisma(INSERT)]);
  await assert.rejects(run("commit"), /FOREIGN KEY/);
  await run("rollback");
});

const EXPIRED = Object.assign(new Error("expired transaction"), { code: "P2028" });

/** Begins a transaction like Prisma's. `hidden` hides its promise. `end` takes what remains of a nested write. */
async function beginLikePrisma(t: TestContext, url = databases.postgres) {
  const run = await openInTurns(t, url);
  let ending: Promise<unknown> | undefined;
  const hidden = (sql: string) => ending?.then(() => Promise.reject(EXPIRED)) ?? run(sql);
  const end = (...rest: string[]) => (ending ??= Promise.all(["rollback", ...rest].map(run)));
  await run("begin");
  return { execute: likePrisma(hidden), hidden, end, run };
}

test("the end of Prisma's transaction in the body dead-letters, however the body ends", async (t) => {
  const message = /Prisma.*timeout.*\$disconnect.*timeout.*close\(\) before \$disconnect/;
  await hf.purgeQueue(queue);
  for (const [name, url] of Object.entries(databases)) {
    for (const error of [undefined, EXPIRED, new Error("a bug")]) {
      const { execute, end, run } = await beginLikePrisma(t, url);
      // At SQLite, the next writer's lock hides the marker's absence.
      const next = name === "sqlite" ? "begin immediate" : "begin";
      const body = () => end(INSERT, next).then(() => error && Promise.reject(error));
      await hf.send(queue, "order");
      const ended = withOrder((tx) => tx.within(name, execute, body).finally(() => run("rollback")));
      await assert.rejects(ended, { name: "EndedByProgram", message, retryable: false });
    }
  }
  await assertStored([], 9);
});

test("a rollback during the body dead-letters only if Prisma has ended its transaction by itself", async (t) => {
  for (const hasExpired of [false, true]) {
    const [{ execute, end }, tx] = [await beginLikePrisma(t), hf.begin()];
    let ended: Promise<void> | undefined;
    await tx.receive(queue);
    const body = async (): Promise<void> => {
      await (hasExpired && end(INSERT));
      ended = tx.abandon(new Error("the job's timer"));
      throw new Error("too late");
    };
    await assert.rejects(tx.within("postgres", execute, body).finally(end), /too late/);
    await ended;
    await assertStored(hasExpired ? [] : [[0, 1]], hasExpired ? 1 : 0);
  }
});

test("a body's own error dead-letters only after Prisma's end, also if its promise is hidden", async (t) => {
  for (const hasEnded of [false, true]) {
    const { hidden: execute, end } = await beginLikePrisma(t);
    const body = async (): Promise<void> => {
      await (hasEnded ? end(INSERT) : undefined);
      throw new Error("a bug");
    };
    const failed = withOrder((tx) => tx.within("postgres", execute, body).finally(end));
    await assert.rejects(failed, hasEnded ? EndedByProgram : /a bug/);
    await assertStored(hasEnded ? [] : [[0, 1]], hasEnded ? 1 : 0);
  }
});

test("a body that outlives its rollback keeps the message until it is known how Prisma has ended", async (t) => {
  for (const hasEnded of [false, true]) {
    const [{ hidden: execute, end }, tx] = [await beginLikePrisma(t), hf.begin()];
    await tx.receive(queue);
    const body = async (): Promise<void> => {
      await tx.abandon(new Error("the job's timer"));
      await (hasEnded ? end(INSERT) : undefined);
      // A server that knows of the rollback checks the marker row meanwhile.
      await (hasEnded ? sleep(1_200) : undefined);
    };
    await assert.rejects(tx.within("postgres", execute, body).finally(end));
    await assertStored(hasEnded ? [] : [[0, 1]], hasEnded ? 1 : 0);
  }
});

test("a body that returns after Prisma's end dead-letters, also if its transaction cannot prepare", async (t) => {
  await hf.send(queue, "2");
  const slips: ((tx: Transaction) => unknown)[] = [
    (tx) => setImmediate().then(() => tx.rollback()),
    (tx) => tx.receive(queue, { wait: 500, key: "none" }).catch(() => 0),
  ];
  for (const slip of slips) {
    const [{ hidden: execute, end }, tx] = [await beginLikePrisma(t), hf.begin()];
    await tx.receive(queue);
    await assert.rejects(tx.within("postgres", execute, () => end(INSERT).then(() => void slip(tx))));
    await tx.rollback();
  }
  await assertStored([], 2);
});

test("no statement runs between those of a healthy body, at the client's close or near the timeout", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  await hf.send(queue, "2");
  for (const timeout of [60_000, 5_000]) {
    const client = await connect(servers.url);
    const body = async (): Promise<void> => {
      await run(INSERT);
      void (timeout === 60_000 && client.close());
      await sleep(timeout === 60_000 ? 200 : 3_200);
      await run("insert into booking select 'second' from dual where row_count() > 0");
    };
    await client.transaction(async (tx) => {
      await Promise.all([tx.receive(queue), run("begin")]);
      await tx.within("mariadb", run, body).then(() => run("commit"));
    }, { timeout }).finally(() => client.close());
  }
  await assertStored([], 4);
});

test("a body that outlives both transactions dead-letters, and no SQL follows it on the connection", async (t) => {
  for (const name of ["postgres", "mariadb", "sqlite"] as const) {
    const [run, tx, late] = [await openInTurns(t, databases[name]), hf.begin(), [] as string[]];
    let execute: Execute = run;
    await Promise.all([tx.receive(queue), run("begin")]);
    const body = async (): Promise<void> => {
      await run("rollback");
      execute = (sql) => late.push(sql);
      void tx.abandon(new Error("the job's timer"));
      await run(INSERT);
      await tx.send(queue, "never");
    };
    await assert.rejects(tx.within(name, (sql) => execute(sql), body), /has ended/);
    await tx.rollback();
    assert.deepEqual(late, []);
    await hf.send(queue, "order");
  }
  await assertStored([[0, 0]], 3);
});

test("a body that outlives only Handfast's transaction sends nothing, also if the program commits", async (t) => {
  for (const name of ["mariadb", "sqlite"] as const) {
    const [run, tx] = [await openInTurns(t, databases[name]), hf.begin()];
    await Promise.all([tx.receive(queue), run("begin")]);
    const body = async (): Promise<void> => {
      await Promise.all([run(INSERT), tx.send(queue, "never"), tx.send(queue, "never")]);
      tx.rollback().catch(() => undefined);
    };
    await assert.rejects(tx.within(name, run, body));
    await run("commit");
    await tx.rollback();
    await hf.send(queue, "order");
  }
  await assertStored([[0, 0]], 2);
});

test("a body that outlives only Handfast's transaction returns its message if the framework rolls back", async (t) => {
  for (const name of ["postgres", "mariadb"] as const) {
    const [run, tx] = [await openInTurns(t, databases[name]), hf.begin()];
    await Promise.all([tx.receive(queue), run("begin")]);
    const body = async (): Promise<void> => {
      tx.rollback().catch(() => undefined);
      await run(INSERT);
      await tx.send(queue, "never");
    };
    await assert.rejects(tx.within(name, run, body), /has ended/);
    await run("rollback");
    await tx.rollback();
    assert.equal((await hf.transaction((next) => next.receive(queue, { wait: 10_000 })))?.text, "order");
    await hf.send(queue, "order");
  }
  await assertStored([[0, 0]], 0);
});

test("a rollback that overtakes the opening SQL at PostgreSQL dead-letters nothing", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  const execute = (sql: string) => run(sql).then(() => (sql.startsWith("DECLARE") ? run("rollback") : undefined));
  const handled = hf.transaction(async (tx) => {
    await Promise.all([tx.receive(queue), run("begin")]);
    await tx.within("postgres", execute, () => run(INSERT));
  });
  await assert.rejects(handled, /cannot join/);
  assert.equal((await hf.transaction((next) => next.receive(queue, { wait: 10_000 })))?.text, "order");
});

test("a body that hangs after the end of both transactions dead-letters before the timeout", async (t) => {
  const [{ hidden: execute, end }, tx] = [await beginLikePrisma(t), hf.begin({ timeout: 4_000 })];
  await tx.receive(queue);
  void tx.within("postgres", execute, () => end(INSERT).then(() => tx.rollback()).then(() => new Promise(() => 0)));
  await assertStored([], 1);
});

test("an error leaves within although the database does not answer, and counts nothing in an outage", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  const outage = new Error("Query read timeout");
  const connection = new AbortController();
  let hasFailed = false;
  const execute = (sql: string) => (hasFailed ? once(connection.signal, "abort").then(fail) : run(sql));
  const fail = (): Promise<never> => ((hasFailed = true), Promise.reject(outage));
  const destroy = (): Promise<void> => (connection.abort(), run("rollback"));
  await run("begin");
  await assert.rejects(withOrder((tx) => tx.within("postgres", execute, fail).finally(destroy)), outage);
  await assertStored([[0, 0]], 0);
});

test("the opening SQL shares no batch of Prisma with the program's statements", async (t) => {
  const run = await openInTurns(t, databases.sqlite);
  // The program writes in the tick in which the anchor succeeds, and the marker row fails.
  let write: PromiseLike<unknown> | undefined;
  const prisma = likePrisma((sql) => (write && sql.includes("handfast") ? run("select nothing") : run(sql)));
  const execute = async (sql: string): Promise<void> => {
    await prisma(sql);
    await sleep(write ? 0 : 500);
    write ??= Array.from({ length: 50 }).reduce<Promise<void>>((before) => before.then(), Promise.resolve())
      .then(() => prisma(INSERT));
  };
  await run("begin");
  await assert.rejects(hf.within("sqlite", execute, () => 0), /failed/);
  await write;
  await run("commit");
  await assertStored([[0, 0]], 1);
});

test("a client's within that cannot reach the server removes its anchor, and the database commits", async (t) => {
  const proxy = await startProxy(t);
  await using client = await connect(proxy.url);
  await using unconnected = new Handfast(proxy.url);
  proxy.close();
  for (const [name, url] of Object.entries(databases)) {
    const run = await openInTurns(t, url);
    await Promise.all(["begin", INSERT].map(run));
    for (const each of [client, unconnected]) {
      const noted = t.mock.fn(run);
      await assert.rejects(each.within(name, noted, () => 0), { name: /Lost|Unreachable/ });
      assert(noted.mock.callCount() > 0);
    }
    await run("commit");
  }
  await assertStored([[0, 0]], 3);
});

test("a rollback that the prepare finds dead-letters, also if the program gives up on within meanwhile", async (t) => {
  for (const [name, url] of Object.entries(databases)) {
    const run = await openInTurns(t, url);
    const tx = hf.begin();
    assert(await tx.receive(queue));
    await run("begin");
    // The server's check comes after the database's rollback, and its answer after the call of `rollback`.
    let ended: Promise<void> | undefined;
    const body = async (): Promise<void> => {
      await run("rollback");
      await run(INSERT);
      ended = setImmediate().then(() => tx.rollback());
    };
    await assert.rejects(tx.within(name, run, body));
    await ended;
    await hf.send(queue, "order");
  }
  await assertStored([[0, 0]], 3);
});

test("a body that returns after TypeORM has released its connection dead-letters at once", async (t) => {
  const [run, tx] = [await openInTurns(t, databases.mariadb), hf.begin()];
  const released = Object.assign(new Error("released"), { name: "QueryRunnerAlreadyReleasedError" });
  let execute: Execute = run;
  const body = () => run("rollback").then(() => run(INSERT)).then(() => (execute = () => Promise.reject(released)));
  await Promise.all([tx.receive(queue), run("begin")]);
  await assert.rejects(tx.within("mariadb", (sql) => execute(sql), body), { name: "EndedByProgram" });
  await assertStored([], 1);
  await tx.rollback();
});

test("a body that goes on after the framework has rolled back and retried dead-letters", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  const handle = (tx: Transaction): Promise<void> =>
    tx.within("postgres", run, async () => {
      await run("rollback");
      await assert.rejects(tx.within("postgres", run, () => undefined), /only once/);
      await run(INSERT);
      await tx.send(queue, "never");
    });
  await run("begin");
  await assert.rejects(withOrder(handle));
  await assertStored([], 1);
});

test("an abandoned body dead-letters, also behind a probe that waits or beside the program's next call", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  for (const goesOn of [false, true]) {
    const tx = hf.begin();
    await Promise.all([tx.receive(queue), run("begin")]);
    const execute = (sql: string) => (sql.startsWith("UNLISTEN") && !goesOn ? tx.rollback() : run(sql));
    const body = async (): Promise<void> => {
      await run("rollback");
      await run(INSERT);
      void (goesOn && tx.receive(queue, { wait: 300 }).catch(() => undefined));
    };
    await assert.rejects(tx.within("postgres", execute, body));
    await tx.rollback();
    await assertStored([], goesOn ? 2 : 1);
    await hf.send(queue, "order");
  }
});

test("a body that swallows a failed receive dead-letters only if it has left its transaction", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  for (const [hasLeft, execute] of [[false, run], [false, likePrisma(run)], [true, likePrisma(run)]] as const) {
    const body = async (tx: Transaction): Promise<void> => {
      await run(hasLeft ? "rollback" : "select 1");
      await run(INSERT);
      await tx.receive("missing", { wait: 0 }).catch(() => undefined);
    };
    await run("begin");
    await assert.rejects(withOrder((tx) => tx.within("postgres", execute, body).finally(() => run("rollback"))));
    await eventually(async () => (await hf.queue(queue)).messages === Number(!hasLeft));
  }
  await assertStored([], 1);
});

test("past the deadline, a body's message returns only if the body ends in the open transaction", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  for (const hasLeft of [false, true]) {
    const tx = hf.begin({ timeout: 2_200 });
    await Promise.all([tx.receive(queue, { wait: 10_000 }), run("begin")]);
    const body = async (): Promise<void> => {
      await tx.rollback().catch(() => undefined);
      await run(hasLeft ? "rollback" : "do 0");
      await run(INSERT);
    };
    await assert.rejects(tx.within("mariadb", run, body));
    await run("rollback");
    await assertStored(hasLeft ? [] : [[0, 0]], Number(hasLeft));
  }
});

test("a rollback between the prepare and the closing SQL of PostgreSQL returns the message", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  let hasWorked = false;
  const overtaken = (sql: string) => (hasWorked ? run("rollback").then(() => run(sql)) : run(sql));
  await run("begin");
  const failed = withOrder((tx) => tx.within("postgres", overtaken, () => run(INSERT).then(() => (hasWorked = true))));
  await assert.rejects(failed, { name: "RolledBack" });
  await assertStored([[0, 1]], 0);
});

test("a server of an earlier protocol version is refused", async (t) => {
  const server = createServer((socket) => {
    socket.once("data", () => {
      socket.write("HTTP/1.1 101 Switching Protocols\r\n\r\n");
      // The response to request 1 is a welcome with version 24.
      socket.once("data", () => socket.write(Buffer.from("0a0a08080112041a020818", "hex")));
    });
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const refusal = { name: "Unreachable", retryable: true, message: /version 24, .*upgrade the server/ };
  await assert.rejects(connect(`http://127.0.0.1:${port}`), refusal);
});

test("an idle-in-transaction timeout counts, also if no statement follows it", async (t) => {
  const knex = createKnex({ client: "pg", connection: databases.postgres });
  t.after(() => knex.destroy());
  const idle = async (run: Execute): Promise<void> => {
    await run("set local application_name = idler; set local idle_in_transaction_session_timeout = 100");
    const sessions = "select from pg_stat_activity where application_name = 'idler'";
    await eventually(async () => (await pool.query(sessions)).rowCount === 0);
  };
  const joining = withOrder(async (tx) => {
    const db = await tx.join("postgres", pool);
    await idle((sql) => db.query(sql));
  });
  await assert.rejects(joining, RolledBack);
  await assertStored([[0, 1]], 0);
  const inKnex = withOrder((tx) => knex.transaction((db) => {
    const run: Execute = (sql) => db.raw(sql);
    return tx.within("postgres", run, () => idle(run));
  }));
  await assert.rejects(inKnex);
  await assertStored([[0, 2]], 0);
});

test("a pool of mysql2 that ends during a transaction counts against no message", async () => {
  const ending = mysql.createPool(databases.mariadb);
  const shutDown = async (tx: Transaction): Promise<void> => {
    await (await tx.join("mariadb", ending)).query(INSERT);
    await ending.end();
  };
  await assert.rejects(withOrder(shutDown), { name: "RolledBack", retryable: true });
  await assertStored([[0, 0]], 0);
});

test("a pool's connection with a transaction that was left open is closed, and another one joins", async (t) => {
  const own = mysql.createPool({ uri: databases.mariadb, connectionLimit: 1 });
  t.after(() => own.end());
  for (const [name, source] of [["postgres", pool], ["mariadb", own]] as const) {
    const left = await ("getConnection" in source ? source.getConnection() : source.connect());
    await execute(left, "begin");
    await execute(left, INSERT);
    left.release();
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    await hf.transaction(async (tx) => execute(await tx.join(name, source), INSERT));
    assert.match(String(warn.mock.calls[0]?.arguments[0]), new RegExp(`${name}.*closed.*rolls.*back`));
    warn.mock.restore();
  }
  await assertStored([[0, 0]], 2);
});

test("a join gives up on a pool whose new connections are inside a transaction", async (t) => {
  const own = mysql.createPool(databases.mariadb);
  t.after(() => own.end());
  own.pool.on("connection", (connection) => connection.query("begin"));
  await assert.rejects(withOrder((tx) => tx.join("mariadb", own)), { name: "JoinError", message: /its pool.*inside/ });
  await assertStored([[0, 0]], 0);
});

test("a connection that the application releases stays out of its pool until the end", async () => {
  const [client, connection] = [await pool.connect(), await mariadb.getConnection()];
  await withOrder(async (tx) => {
    await (await tx.join("postgres", client)).query(INSERT);
    client.release();
    assert.equal(pool.totalCount - pool.idleCount, 1);
  });
  let next: Promise<unknown> | undefined;
  await hf.transaction(async (tx) => {
    await (await tx.join("mariadb", connection)).query(INSERT);
    connection.release();
    next = mariadb.query("rollback");
    await hf.queue(queue);
  });
  await next;
  await assertStored([], 2);
});

test("a connection that is released through the callback of pg's pool is not handed out again", async () => {
  const work = async (tx: Transaction): Promise<void> => {
    const [client, done] = await new Promise<[pg.PoolClient | undefined, () => void]>((resolve) => {
      pool.connect((_, ...given) => { resolve(given); });
    });
    await (await tx.join("postgres", client ?? assert.fail())).query(INSERT);
    done();
    assert.equal((await pool.query("select * from booking")).rowCount, 0);
  };
  await withOrder(work);
  await assertStored([], 1);
});

test("from a receive until the end, other transactions work only on the joined connection", async (t) => {
  const run = await openInTurns(t, databases.mariadb);
  const book = (on: Execute = run) => hf.transaction(() => hf.within("mariadb", on, () => on(INSERT)));
  const step = () => hf.transaction((other) => other.join("postgres", pool));
  const [ended, later] = [new AbortController(), [] as Promise<unknown>[]];
  await run("begin");
  await hf.transaction(async (tx) => {
    await book().then(() => tx.receive(queue)).then(step);
    await assert.rejects(book(), { name: "JoinError", message: /has not joined mariadb/ });
    const own = await tx.join("mariadb", mariadb);
    await assert.rejects(book(), /another connection/).then(() => assert.rejects(step, /would repeat/));
    await book((sql) => own.query(sql));
    later.push(once(ended.signal, "abort").then(() => book()));
  });
  ended.abort();
  await Promise.all(later).then(() => run("commit"));
  await assertStored([], 3);
});

test("a worker's Knex transaction fails at its own end or a veto, is flushed, and leaves no guard", async (t) => {
  const knex = createKnex({ client: "mysql2", connection: databases.mariadb, pool: { min: 0, max: 1 } });
  t.after(() => knex.destroy());
  const [session, calls] = [() => knex.first<object>(knex.raw("@@autocommit, @@wait_timeout")), [] as object[]];
  // An ORM's hook can throw between the handler and the commit.
  const adapter = (run: RunHandler) => knex.transaction(async (db) => {
    const handled = await run(Object.assign(db, { flush: () => db.raw(INSERT) }), (sql) => db.raw(sql));
    return calls.length === 3 ? assert.fail("a veto") : handled;
  });
  const [before, [worker]] = [await session(), loggingWorker(hf)];
  worker.handler(queue, { within: { mariadb: adapter } }, async (_, order, { mariadb: db }) => {
    await db.raw(INSERT);
    const end = [() => db.commit(), () => db.rollback()][calls.push(order) - 1];
    await Promise.resolve().then(end).catch(() => undefined);
    if (calls.length === 4) {
      worker.stop();
    }
  });
  await worker.run();
  assert.deepEqual([calls.length, await session()], [4, before]);
  await assertStored([], 2);
});

test("an adapter that drops the promise of run leaves no rejection unhandled", async () => {
  const [worker, log] = loggingWorker(hf);
  const synchronous = (run: RunHandler) => {
    worker.stop();
    return sqlite.transaction(() => run(sqlite, (sql) => sqlite.exec(sql)))();
  };
  await worker.handler(queue, { within: { sqlite: synchronous } }, () => undefined).run();
  assert.match(log.join(), /cannot return a promise/);
});

test("a refused rollback of a joined connection fails the transaction, also if it is caught", async () => {
  for (const rollBack of [(db: mysql.Connection) => db.rollback(), (db: mysql.Connection) => db.query("rollback")]) {
    const quiet = withOrder(async (tx) => {
      const db = await tx.join("mariadb", mariadb);
      await assert.rejects(db.query(INSERT).then<unknown>(() => rollBack(db)));
    });
    await assert.rejects(quiet, { name: "RolledBack", message: /do not call rollback|XAER_RMFAIL/ });
  }
  await assertStored([[0, 2]], 0);
});

test("a dead letter names the cause behind an ORM's error and behind a swallowed one", async (t) => {
  const run = await openInTurns(t, databases.postgres);
  const wrap = (cause: unknown) => Promise.reject(new Error("Failed query", { cause }));
  const slips: [RegExp, (tx: Transaction) => Promise<unknown>][] = [
    [/use within/, async (tx) => {
      const db = await tx.join("postgres", pool);
      await db.query("commit").catch(() => db.query("rollback")).catch(wrap);
    }],
    [/booking_body_check.*savepoint/, async (tx) => {
      const swallow = () => assert.rejects(run("insert into booking values ('bad')"));
      await run("begin").then(() => tx.within("postgres", run, swallow)).finally(() => run("rollback"));
    }],
  ];
  await hf.purgeQueue(queue).then(() => hf.setQueue(queue, { maxAbandoned: 1 }));
  for (const [text, slip] of slips) {
    const id = await hf.send(queue, "order");
    await assert.rejects(withOrder(slip));
    await assertStored([], 0);
    assert.match((await hf.deadLetter(id)).deadLetter?.error ?? "", text);
  }
});

test("a branch of a failed handler writes nothing to its SQLite connection, and may use another", async (t) => {
  const other = new Sqlite(":memory:");
  for (const db of [new Sqlite(sqlite.name), new DatabaseSync(sqlite.name)]) {
    t.after(() => db.close());
    const [prepared, [worker], retried] = [db.prepare(INSERT), loggingWorker(hf), new AbortController()];
    const adapter = (run: RunHandler) =>
      run(db.exec("begin"), (sql) => db.exec(sql)).finally(() => db.exec(late.length > 0 ? "commit" : "rollback"));
    const writes = [() => db.exec(INSERT), () => prepared.run(), () => other.exec("select 1")];
    let [branches, late] = [[] as Promise<unknown>[], [] as string[]];
    worker.handler(queue, { within: { sqlite: adapter } }, async (_, { redelivered }) => {
      prepared.run();
      if (!redelivered) {
        branches = writes.map((write) => once(retried.signal, "abort").then<unknown>(write));
        await Promise.all([...branches, Promise.reject(new Error("a bug"))]);
      }
      retried.abort();
      late = (await Promise.allSettled(branches)).map(({ status }) => status);
      worker.stop();
    });
    await worker.run();
    assert.deepEqual(late, ["rejected", "rejected", "fulfilled"]);
    await hf.send(queue, "order");
  }
  await assertStored([[0, 0]], 2);
});

test("within must be awaited, and so must the calls of its body", async (t) => {
  const client = await pool.connect();
  t.after(() => { client.release(); });
  const run = (sql: string) => client.query(sql);
  const slips: [(tx: Transaction) => Promise<unknown>, RegExp][] = [
    [(tx) => tx.within("postgres", run, () => void tx.send(queue, "never")), /a call was not awaited/],
    [(tx) => tx.within("postgres", run, () => run("rollback").then(() => tx.commit())), /within had not returned/],
  ];
  for (const [slip, message] of slips) {
    await run(`begin; ${INSERT}`);
    const failed = withOrder((tx) => slip(tx).finally(() => run("rollback")));
    await assert.rejects(failed, { name: "RolledBack", message, retryable: false });
  }
  await assertStored([[0, slips.length]], 0);
});

test("a retryable error after the framework's commit is not passed on as such", async () => {
  const run = (sql: string) => sqlite.exec(sql);
  const twice = async (tx: Transaction): Promise<void> => {
    run("begin");
    await tx.within("sqlite", run, () => run(INSERT));
    run("commit");
    await tx.within("sqlite", run, () => run(INSERT));
  };
  await assert.rejects(withOrder(twice), { name: "HandfastError", message: /has committed/, retryable: false });
  await assertStored([], 1);
});

test("the drivers' options change nothing that the client reads", async () => {
  const types = { getTypeParser: () => () => "parsed" };
  const sources = [
    ["postgres", new pg.Pool({ connectionString: databases.postgres, types })],
    ["postgres", new pg.Pool({ connectionString: databases.postgres, pipeline: true })],
    ["mariadb", mysql.createPool({ uri: databases.mariadb, nestTables: true, typeCast: () => "cast" })],
    ["mariadb", mysql.createPool({ uri: databases.mariadb, multipleStatements: true, namedPlaceholders: true })],
  ] as const;
  for (const [name, source] of sources) {
    await hf.transaction(async (tx) => execute(await tx.join(name, source), INSERT));
    await source.end();
  }
  await assertStored([[0, 0]], sources.length);
});

test("a refused value counts an attempt, also behind a wrapping error", async () => {
  const wrap = async (tx: Transaction): Promise<void> => {
    await (await tx.join("mariadb", mariadb)).query("insert into booking values ('bad')").catch((cause: unknown) => {
      throw new AggregateError([new Error("wrapped", { cause })]);
    });
  };
  await assert.rejects(withOrder(wrap), AggregateError);
  await assertStored([[1, 0]], 0);
});

test("what cannot join is named", async () => {
  for (const source of [mariadb.pool, pool, { connect: true }]) {
    const joined = withOrder((tx) => tx.join("mariadb", source));
    await assert.rejects(joined, { name: "JoinError", message: /mysql2\/promise/ });
  }
  const exhausted = await mariadb.getConnection();
  // On a busy host, the server may end the transaction before the join gives up.
  const late = hf.transaction((tx) => tx.join("mariadb", mariadb), { timeout: 1_000 });
  await assert.rejects(late, { name: /^(?:JoinError|Refused)$/, retryable: true });
  exhausted.release();
  await assertStored([[0, 3]], 0);
});

test("one signal ends the waits of many workers, and counts against no message", async (t) => {
  const [stop, warning] = [new AbortController(), t.mock.method(process, "emitWarning")];
  const empty = await hf.temporaryQueue();
  const wait = (tx: Transaction) => tx.receive(empty.name, { signal: stop.signal });
  const ends = Promise.allSettled([withOrder(wait), ...Array.from({ length: 20 }, () => hf.transaction(wait))]);
  await eventually(async () => (await hf.queue(empty.name)).waitingReceives === 21);
  stop.abort("shutting down");
  assert.deepEqual(await ends, Array(21).fill({ status: "rejected", reason: "shutting down" }));
  assert.equal(warning.mock.callCount(), 0);
  await assertStored([[0, 0]], 0);
});

test("a time limit counts against the message if it ends the work, and not if it ends a wait", async () => {
  await using empty = await hf.temporaryQueue();
  const wait = (tx: Transaction) => tx.receive(empty.name, { signal: AbortSignal.timeout(1) });
  await assert.rejects(withOrder(wait), { name: "TimeoutError" });
  await assertStored([[0, 0]], 0);
  const limit = new AbortController();
  const work = async (tx: Transaction): Promise<void> => {
    await tx.receive(queue, { signal: limit.signal });
    limit.abort(new DOMException("too slow", "TimeoutError"));
    limit.signal.throwIfAborted();
  };
  await assert.rejects(hf.transaction(work), { name: "TimeoutError" });
  await assertStored([[0, 1]], 0);
});

test("sends that wait for capacity do not stop the other calls of their client", { timeout: 120_000 }, async (t) => {
  const [client, stop] = [await connect(servers.url), new AbortController()];
  t.after(() => client.close());
  await client.setQueue(queue, { quotaMessages: 1 });
  const send = (wait: number, signal?: AbortSignal) => client.send(queue, "more", { wait, signal });
  // The server stops reading from a session that has 4,096 waits.
  const ends = Promise.allSettled(Array.from({ length: 4_200 }, () => send(Infinity, stop.signal)));
  await assert.rejects(send(0), { code: RefusalCode.QUEUE_FULL });
  await assert.rejects(send(100), { code: RefusalCode.QUEUE_FULL });
  stop.abort("shutting down");
  assert.deepEqual(await ends, Array(4_200).fill({ status: "rejected", reason: "shutting down" }));
  const last = send(Infinity);
  await client.setQueue(queue, { quotaMessages: null });
  await last;
  await assertStored([[0, 0], [0, 0]], 0);
});

test("await using rolls back a transaction that was not committed", async () => {
  {
    await using tx = hf.begin();
    assert(await tx.receive(queue));
  }
  await assertStored([[0, 1]], 0);
  {
    await using tx = hf.begin();
    assert(await tx.receive(queue));
    await tx.commit();
    await assert.rejects(tx.rollback(), /has committed/);
  }
  await assertStored([], 0);
});

test("a dependent's function finishes its part", async () => {
  await withOrder(async (owner) => hf.joinTransaction(await owner.export(), (tx) => tx.sendMany(queue, ["a", "b"])));
  await assertStored([[0, 0], [0, 0]], 0);
});

test("a rollback has its cause, and the text of an error about an encrypted message stays here", async () => {
  const failed = withOrder((tx) => tx.receive("no-such-queue").catch(() => null));
  await assert.rejects(failed, (error) => {
    return error instanceof RolledBack && (error.cause as { code: number }).code === RefusalCode.QUEUE_NOT_FOUND;
  });
  await hf.purgeQueue(queue);
  await hf.setQueue(queue, { maxAbandoned: 1 });
  const id = await hf.send(queue, "salary", { encryptTo: PrivateKey.generate().publicKey });
  await assert.rejects(withOrder(() => Promise.reject(new SyntaxError("salary"))));
  await assertStored([], 0);
  assert.match((await hf.deadLetter(id)).deadLetter?.error ?? "", /^SyntaxError: the text is hidden/);
  await hf.returnDeadLetters([id]);
  assert.equal((await hf.receive(queue))?.id, id);
});

test("keys, members and truncated bodies are shown", async () => {
  await using keyed = await hf.temporaryQueue();
  await hf.sendMany(keyed.name, [{ body: "first", key: "ann" }, { body: "second", key: "ann" }]);
  assert.deepEqual((await hf.keys(keyed.name)).map(({ key, messages }) => [String(key), messages]), [["ann", 2]]);
  const page = await hf.peek(keyed.name, { bodyBytes: 2 });
  assert.deepEqual(page.map(({ text, bodyLength }) => [text, bodyLength]), [["fi", 5], ["se", 6]]);
  assert.throws(() => page[0]?.toMessage(), /truncated/);
  assert.equal((await hf.members()).members.length, 1);
});

test("a public queue is found, and a local message cannot be traced", async () => {
  servers.run("directory", "create", "acme", "--site", "plant");
  await hf.setQueue(queue, { public: true, label: "Lamps", basePriority: -3 });
  await eventually(async () => (await hf.findQueues({ text: "lamp" })).length > 0);
  const found = (await hf.findQueues({ site: "plant" })).map(({ address, basePriority }) => [address, basePriority]);
  assert.deepEqual(found, [[`${queue}@hub`, -3]]);
  await assert.rejects(hf.send(queue, { body: "never", traceTo: queue }), { name: "Refused", message: /traced/ });
});

test("a URL object and the values of another realm are accepted, and JSON shows a message's headers", async () => {
  await using client = await connect(new URL(servers.url));
  const [body, at] = runInNewContext("[new Uint8Array([104, 105]), new Date(0)]") as [Uint8Array, Date];
  await client.purgeQueue(queue);
  await client.send(queue, body);
  await client.send(queue, { body, headers: { greeting: body } }, { at });
  assert.equal((await client.receive(queue))?.text, "hi");
  assert.match(JSON.stringify(await client.receive(queue)), /"greeting":\{"type":"Buffer","data":\[104,105\]/);
});

test("mistakes of untyped callers are refused", async () => {
  const mistakes: [() => Promise<unknown>, RegExp][] = [
    [() => hf.receive(queue, { timeout: 5 } as never), /no option "timeout"/],
    [() => hf.receive(queue, 5_000 as never), /must be an object/],
    [() => hf.receive(queue, { wait: NaN }), /wait must be 0 or more/],
    [() => hf.send(queue, { id: 7 } as never), /JSON.stringify/],
    [() => hf.send(queue, ["a"] as never), /sendMany/],
    [() => hf.send(queue, { body: "", lable: "" } as never), /no option "lable"/],
    [() => hf.send(queue, { body: "", headers: { count: 7 } } as never), /header count/],
    [() => hf.send(queue, "\ud800"), /surrogate/],
    [() => hf.send(".\\a\n\x1b", ""), /the name '\.\\a\\x0a\\x1b': /],
    [() => hf.createQueue(`${queue}-2`, { maxAtempts: 1 }), /max-atempts/],
    [() => connect(servers.url, { apiKey: "" } as never), /no option "apiKey"/],
    [() => connect(servers.url.replace("//", "//shop:secret@")), /^(?!.*secret).*the option key/],
    [() => connect(servers.url.replace("http", "https")), /does not speak TLS/],
    [() => hf.transaction(function* () { yield 1; }), /generator/],
    [() => hf.within("postgres", pool as never, () => 0), /execute must be a function/],
    [() => hf.transaction((tx) => tx.join("postgres", pool, { level: "" } as never)), /no option "level"/],
  ];
  for (const [mistake, text] of mistakes) {
    await assert.rejects(mistake, text);
  }
  await assertStored([[0, 0]], 0);
});

test("close ends the waits and lets transactions finish, and the process exits", async () => {
  const program = `
    import { connect } from "${new URL("../src/index.js", import.meta.url).href}";
    const [, url, queue] = process.argv;
    const hf = await connect(url);
    await connect(url);
    await hf.openExclusive((await hf.temporaryQueue()).name);
    const waiting = hf.receive((await hf.temporaryQueue()).name, { wait: Infinity }).catch((error) => error.message);
    let closed;
    await hf.transaction(async (tx) => {
      await tx.receive(queue);
      closed = hf.close();
      console.log(await waiting);
      await tx.sendMany(queue, ["a", "b"]);
    });
    await closed;
    console.log(await hf.send(queue, "never").catch((error) => error.message));`;
  const words = ["--input-type=module", "--eval", program, servers.url, queue];
  const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 60_000 });
  assert.equal(stdout, "the client is closed\n".repeat(2));
  await assertStored([[0, 0], [0, 0]], 0);
});

/** Takes the texts that were sent to the queue. */
async function takeSent(): Promise<string[]> {
  await eventually(() => servers.run("transaction", "list", "--output", "json").trim() === "[]");
  const texts = (await hf.peek(queue)).map(({ text }) => text);
  await hf.purgeQueue(queue);
  return texts.filter((text) => text !== "order");
}

test("a send does not disturb an open cursor, stream or iterator", async (t) => {
  const three = "select 'a' as body union all select 'b' union all select 'c'";
  const sendAll = async (tx: Transaction, rows: AsyncIterable<unknown> | Iterable<unknown>): Promise<void> => {
    for await (const row of rows) {
      await tx.send(queue, (row as { body: string }).body);
    }
  };
  async function* read(db: pg.PoolClient): AsyncGenerator {
    const cursor = db.query(new Cursor(three));
    for (let rows = await cursor.read(1); rows.length > 0; rows = await cursor.read(1)) {
      yield* rows;
    }
  }
  const knex = createKnex({ client: "mysql2", connection: databases.mariadb });
  t.after(() => knex.destroy());
  // The stream stays open only if it is larger than the buffers.
  const large = "select char(96 + seq using utf8) as body, repeat('x', 4000000) from seq_1_to_3";
  const programs: ((tx: Transaction) => Promise<unknown>)[] = [
    async (tx) => sendAll(tx, read(await tx.join("postgres", pool))),
    async (tx) => sendAll(tx, (await tx.join("sqlite", sqlite)).prepare(three).iterate()),
    (tx) => knex.transaction((db) =>
      tx.within("mariadb", (sql) => db.raw(sql), () => sendAll(tx, db.raw(large).stream({ highWaterMark: 1 })))),
    async (tx) => {
      sqlite.exec("begin immediate");
      await tx.within("sqlite", (sql) => sqlite.exec(sql), () => sendAll(tx, sqlite.prepare(three).iterate()));
      sqlite.exec("commit");
    },
  ];
  for (const program of programs) {
    await hf.transaction(program);
    assert.deepEqual(await takeSent(), ["a", "b", "c"]);
  }
  const undo = async (tx: Transaction): Promise<void> => {
    const db = await tx.join("postgres", pool);
    await db.query("savepoint s");
    await sendAll(tx, read(db));
    await db.query("rollback to s");
  };
  await assert.rejects(hf.transaction(undo), /read the rows first/);
  assert.deepEqual(await takeSent(), []);
});

test("a savepoint that a concurrent task has just set undoes no send", async () => {
  for (const [name, source] of [["postgres", pool], ["mariadb", mariadb]] as const) {
    await hf.transaction(async (tx) => {
      const db = (await tx.join(name, source)) as Connection;
      const attempt = execute(db, "savepoint s").then(() => execute(db, "rollback to savepoint s"));
      await Promise.all([attempt, tx.send(queue, "beside")]);
    });
    assert.deepEqual(await takeSent(), ["beside"]);
  }
});

test("concurrent nested transactions of Knex lose no send at MariaDB and SQLite", async (t) => {
  const configs = {
    mariadb: { client: "mysql2", connection: databases.mariadb },
    sqlite: { client: "better-sqlite3", connection: { filename: sqlite.name }, useNullAsDefault: true },
  };
  for (const [name, config] of Object.entries(configs)) {
    const knex = createKnex(config);
    t.after(() => knex.destroy());
    await knex.transaction((db) => hf.within(name, (sql) => db.raw(sql), (tx) =>
      Promise.allSettled(["a", "bad", "b", "bad", "bad", "c"].map(async (body) => {
        await db.transaction(async (inner) => {
          await tx.send(queue, `${body} inside`);
          await inner("booking").insert({ body });
        });
        await tx.send(queue, `${body} after`);
      }))));
    const expected = ["a", "b", "c"].flatMap((body) => [`${body} after`, `${body} inside`]);
    assert.deepEqual((await takeSent()).sort(), expected);
  }
});

test("a synchronous transaction of better-sqlite3 undoes the sends that it has started", async () => {
  await hf.transaction(async (tx) => {
    const [db, sends] = [await tx.join("sqlite", sqlite), [] as Promise<string>[]];
    const book = db.transaction((body: string) => {
      sends.push(tx.send(queue, body), tx.send(queue, body));
      db.prepare("insert into booking values (?)").run(body);
    });
    assert.throws(() => { book("bad"); });
    book("good");
    await Promise.all(sends);
  });
  assert.deepEqual(await takeSent(), ["good", "good"]);
});
