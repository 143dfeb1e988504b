import assert from "node:assert/strict";
import { after, test } from "node:test";
import createKnex from "knex";
import mysql from "mysql2/promise";
import pg from "pg";
import { Sequelize, type Transaction } from "sequelize";
import { Worker, type RunHandler } from "../../src/index.js";
import { TestServer } from "../../src/testing/index.js";
import { eventually, startServers } from "../servers.js";

const servers = await startServers();
const url = servers.databases.mariadb;
const [knex, pool] = [createKnex({ client: "mysql2", connection: url }), mysql.createPool(url)];
after(() => Promise.all([knex.destroy(), pool.end()]).finally(() => servers.stop()));

async function startWithOrder(): Promise<TestServer> {
  await pool.query("create or replace table booking (body text)");
  const server = await TestServer.start({ databases: { shop: url } });
  await server.client.createQueue("orders");
  await server.client.send("orders", "lamp");
  return server;
}

test("a worker joins a pool, a connection of its own, and one that it borrows", async () => {
  for (const source of [pool, () => mysql.createConnection(url), () => pool.getConnection()]) {
    await using server = await startWithOrder();
    const worker = new Worker(server.client).handler("orders", { join: { shop: source } }, (_, order, { shop }) =>
      shop.query("insert into booking values (?)", [order.text]),
    );
    await server.drain(worker);
    assert.deepEqual(await knex("booking").pluck("body"), ["lamp"]);
  }
});

test("a handler joins a second database in two phases", async (t) => {
  const databases = { shop: url, ledger: servers.databases.postgres };
  const ledger = new pg.Pool({ connectionString: databases.ledger });
  t.after(() => ledger.end());
  await pool.query("create or replace table booking (body text)");
  await using server = await TestServer.start({ databases, twoPhase: ["ledger"] });
  await server.client.createQueue("orders");
  await server.client.send("orders", "lamp");
  const worker = new Worker(server.client).handler("orders", { join: { shop: pool, ledger } }, async (_, order, db) => {
    await db.shop.execute("insert into booking values (?)", [order.text]);
    await db.ledger.query("create table entry as select 1");
  });
  await server.drain(worker);
  await eventually(async () => (await ledger.query("select from pg_tables where tablename = 'entry'")).rowCount);
  assert.deepEqual(await knex("booking").pluck("body"), ["lamp"]);
});

test("a deadlock under Sequelize neither leaks its connection nor leaves a guard on it", async (t) => {
  const sequelize = new Sequelize(url, { logging: false, pool: { max: 1, acquire: 10_000 } });
  t.after(() => sequelize.close());
  await using server = await startWithOrder();
  // The handler takes the ORM's own object, as it does with `Sequelize.useCLS`.
  let transaction: Transaction | undefined;
  const query = (sql: string) => sequelize.query(sql, { transaction });
  const inSequelize = (run: RunHandler) => sequelize.transaction((own) => run((transaction = own), query));
  const worker = new Worker(server.client);
  worker.handler("orders", { within: { shop: inSequelize } }, async () => {
    worker.stop();
    await query("signal sqlstate '40001' set mysql_errno = 1213");
  });
  await worker.run();
  await sequelize.query("insert into booking values ('other')");
  const counts = (await server.client.peek("orders")).map(({ attempts, abandoned }) => attempts + abandoned);
  assert.deepEqual([await knex("booking").pluck("body"), counts], [["other"], [0]]);
});
