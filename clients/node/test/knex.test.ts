import createKnex, { type Knex } from "knex";
import { testFramework, type Open } from "./events.js";

const openOf = (t: Knex.Transaction): Open => ({
  execute: (sql) => t.raw(sql),
  insert: (body) => t("booking").insert({ body }),
  nest: (run) => t.transaction((inner) => run(openOf(inner))),
});

testFramework("Knex", "knex.test.ts", (url) => {
  const knex = createKnex({ client: "pg", connection: url });
  return {
    async book(tx, order) {
      await knex.transaction((t) =>
        tx.within("shop", (sql) => t.raw(sql), async () => {
          await t("booking").insert({ body: order.text });
          await tx.send("shipments", order.text);
        }),
      );
    },
    transaction: (run) => knex.transaction((t) => run(openOf(t))),
    executeOnPool: (sql) => knex.raw(sql),
    close: () => knex.destroy(),
  };
});
