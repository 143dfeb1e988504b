import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import Database from "better-sqlite3";
import { connect, RetryAfter, Worker } from "../src/index.js";
import { TestServer } from "../src/testing/index.js";
import { eventually, startServer } from "./servers.js";

/** Stands for the developer's own server, which the application's client names. */
const own = await startServer();
after(() => own.stop());
own.run("queue", "create", "orders");
process.env.HANDFAST_SERVER = own.url;
const hf = await connect(own.url, { key: "hfk_of_the_developer" });

const definitions = join(own.directory, "production.toml");
const resource = `[resources.shop]\nkind = "sqlite-marker"\naddress = "${own.directory}/missing/shop.db"\n`;
writeFileSync(definitions, `[users.ann]\n[queues.orders]\n[queues.shipments]\n${resource}`);
const file = join(own.directory, 'the "shop".db');
const databases = { shop: `sqlite:${file}` };
new Database(file).exec("create table booking (body text)").close();

async function startWith(variable: string, value: string): Promise<TestServer> {
  const before = process.env[variable] ?? "";
  process.env[variable] = value;
  return TestServer.start().finally(() => (process.env[variable] = before));
}

test("a client from the import serves test after test, and never reaches its own server", async () => {
  const worker = new Worker(hf).handler("orders", { join: { shop: () => new Database(file) } }, (_, order, { shop }) =>
    shop.prepare("insert into booking values (?)").run(order.text),
  );
  for (const text of ["lamp", "desk"]) {
    await assert.rejects(hf.send("orders", text), /no test server is running/);
    await using server = await TestServer.start({ definitions, databases });
    await hf.send("shipments", text, { express: true });
    await hf.send("orders", text);
    await server.drain(worker);
  }
  assert.deepEqual(new Database(file).prepare("select body from booking").pluck().all(), ["lamp", "desk"]);
  await assert.rejects(startWith("HANDFAST_TEST_SERVER", own.url), /is no test server/);
  assert.match(own.run("queue", "show", "orders", "--output", "json"), /"messages": ?0/);
  assert.equal(process.env.HANDFAST_SERVER, own.url);
});

test("a start that cannot work says why", async () => {
  await assert.rejects(TestServer.start({ database: "x" } as never), /no option "database"/);
  await assert.rejects(TestServer.start({ databases: { shop: undefined } }), /databases.shop must be a string/);
  await assert.rejects(TestServer.start({ databases: { shop: "shop.db" } }), /databases.shop must be a URL/);
  await assert.rejects(startWith("HANDFAST_PROGRAM", join(own.directory, "missing")), /ENOENT.*HANDFAST_PROGRAM/);
  await assert.rejects(startWith("HANDFAST_TEST_SERVER", "nonsense"), /HANDFAST_TEST_SERVER must be/);
  const path = join(own.directory, "handfast.toml");
  writeFileSync(path, "[queues.orders]\nretries = 3\n");
  await assert.rejects(TestServer.start({ definitions: path }), /line 2/);
  await assert.rejects(TestServer.start({ databases, twoPhase: ["other"] }), /twoPhase names other/);
});

describe("a running test server", () => {
  let server: TestServer;
  before(async () => (server = await TestServer.start({ definitions })));
  beforeEach(async () => {
    await server.reset();
    await hf.send("orders", "lamp", { once: "the same in each test" });
  });
  after(() => server.close());

  test("drain throws a handler's error, and the next one skips the delay and the rate limit", async () => {
    await hf.setQueue("orders", { retry: "1h", maxRate: "1/h", maxActive: 1 });
    const errors = [new Error("first"), new RetryAfter(3_600_000), new Error("second")];
    const worker = new Worker(hf).handler("shipments", () => Promise.reject(new Error("shipped")));
    worker.handler("orders", { selector: "region IS NULL" }, async (tx) => {
      const error = errors.shift();
      await (error ? Promise.reject(error) : tx.send("shipments", "lamp"));
    });
    for (const message of ["first", "second", "shipped"]) {
      await assert.rejects(server.drain(worker), { message });
    }
  });

  test("drain takes over from a running worker with NestJS's logger, which goes on afterwards", async () => {
    const lines: string[] = [];
    const log = (text: string): unknown => lines.push(text);
    let isBroken = true;
    const worker = new Worker(hf, { logger: { log, warn: log, error: log } }).handler("orders", (tx, { text }) =>
      isBroken || tx.stopping.aborted ? Promise.reject(new Error("broken")) : tx.send("shipments", text),
    );
    await hf.setQueue("orders", { retry: "1h" });
    const running = worker.run();
    await eventually(() => lines.some((line) => line.includes("broken")));
    await assert.rejects(server.drain(worker), /broken/);
    isBroken = false;
    await server.drain(worker);
    assert.equal((await hf.peek("shipments")).length, 1);
    await hf.send("orders", "desk");
    await eventually(async () => (await hf.peek("shipments")).length === 2);
    worker.stop();
    await running;
  });

  test("drain fails instead of hanging", async () => {
    const postponing = new Worker(hf).handler("orders", () => Promise.reject(new RetryAfter(0)));
    await assert.rejects(server.drain(postponing), /was delivered 100 times/);
    const endless = new Worker(hf).handler("orders", (tx) => tx.send("orders", "more"));
    await assert.rejects(server.drain(endless, { timeout: 50 }), /not empty after 50 ms/);
    await assert.rejects(server.drain(new Worker(hf).handler("missing", () => undefined)), /missing/);
    await hf.begin().receive("orders");
    await assert.rejects(server.drain(endless), /end the transaction that holds it/);
    await assert.rejects(TestServer.start(), /running in this process already/);
  });

  test("a CommonJS test shares it without a binary, and drains a worker of the ES module", async () => {
    const program = `
      const { TestServer } = require("handfast/testing");
      import("handfast").then(async ({ Handfast, Worker }) => {
        const worker = new Worker(new Handfast()).handler("orders", (tx, order) => tx.send("shipments", order.text));
        const server = await TestServer.start({ definitions: "examples/shop/handfast.toml" });
        await server.client.send("orders", "desk");
        await server.drain(worker);
        await server.close();
      });`;
    const env = { HANDFAST_SERVER: own.url, HANDFAST_TEST_SERVER: server.url };
    const cwd = new URL("../..", import.meta.url);
    execFileSync(process.execPath, ["--no-require-module", "--input-type=commonjs", "--eval", program], { cwd, env });
    assert.deepEqual((await hf.peek("shipments")).map(({ text }) => text), ["desk"]);
  });
});
