import createKnex, { type Knex } from "knex";
import type { RunHandler } from "../src/index.js";
import { testFramework, type Open } from "./events.js";

const openOf = (t: Knex.Transaction): Open => ({
  own: t,
  execute: (sql) => t.raw(sql),
  insert: (body) => t("booking").insert({ body }),
  nest: (run) => t.transaction((inner) => run(openOf(inner))),
});

testFramework("Knex", "knex.test.ts", (url) => {
  const knex = createKnex({ client: "pg", connection: url });
  return {
    register(worker) {
      const inKnex = (run: RunHandler) => knex.transaction((t) => run(t, (sql) => t.raw(sql)));

      worker.handler("orders", { within: { shop: inKnex } }, async (tx, order, { shop }) => {
        await shop("booking").insert({ body: order.text });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => knex.transaction((t) => run(openOf(t))),
    executeOnPool: (sql) => knex.raw(sql),
    close: () => knex.destroy(),
  };
});
