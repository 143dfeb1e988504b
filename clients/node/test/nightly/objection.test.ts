import createKnex, { type Knex } from "knex";
import { Model } from "objection";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

class Booking extends Model {
  static override tableName = "booking";
  declare body: string;
}

const openOf = (t: Knex.Transaction): Open => ({
  own: t,
  execute: (sql) => t.raw(sql),
  insert: (body) => Booking.query(t).insert({ body }),
  nest: (run) => t.transaction((inner) => run(openOf(inner))),
});

testFramework("Objection.js", "nightly/objection.test.ts", (url) => {
  const knex = createKnex({ client: "pg", connection: url });
  Model.knex(knex);
  return {
    register(worker) {
      const inObjection = (run: RunHandler) => Model.transaction((t) => run(t, (sql) => t.raw(sql)));

      worker.handler("orders", { within: { shop: inObjection } }, async (tx, order, { shop }) => {
        await Booking.query(shop).insert({ body: order.text });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => Model.transaction((t) => run(openOf(t))),
    executeOnPool: (sql) => knex.raw(sql),
    close: () => knex.destroy(),
  };
});
