import assert from "node:assert/strict";
import { after, test } from "node:test";
import { TestServer } from "handfast/testing";
import { knex, placeOrder, worker } from "./app.js";

after(() => knex.destroy());

test("an order is shipped", async () => {
  await knex("booking").delete();
  const databases = { shop: process.env.DATABASE_URL };
  await using server = await TestServer.start({ definitions: "handfast.toml", databases });

  await placeOrder(new Request("http://localhost/orders", { method: "POST", body: "lamp" }));
  await server.drain(worker);

  assert.deepEqual(await knex("booking").orderBy("body").pluck("body"), ["ordered lamp", "shipped lamp"]);
});
