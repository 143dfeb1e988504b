import { drizzle, type NodePgDatabase } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

const booking = pgTable("booking", { body: text() });

const openOf = (t: Pick<NodePgDatabase, "execute" | "insert" | "transaction">): Open => ({
  own: t,
  execute: (sql) => t.execute(sql),
  insert: (body) => t.insert(booking).values({ body }),
  nest: (run) => t.transaction((inner) => run(openOf(inner))),
});

testFramework("Drizzle", "nightly/drizzle.test.ts", (url) => {
  const db = drizzle(url);
  db.$client.on("error", console.error).on("connect", (client) => client.on("error", console.error));
  return {
    register(worker) {
      const inDrizzle = (run: RunHandler) => db.transaction((t) => run(t, (sql) => t.execute(sql)));

      worker.handler("orders", { within: { shop: inDrizzle } }, async (tx, order, { shop }) => {
        await shop.insert(booking).values({ body: order.text });
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => db.transaction((t) => run(openOf(t))),
    executeOnPool: (sql) => db.execute(sql),
    close: () => db.$client.end(),
  };
});
