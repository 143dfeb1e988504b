import { drizzle, type NodePgDatabase } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import { testFramework, type Open } from "../events.js";

const booking = pgTable("booking", { body: text() });

const openOf = (t: Pick<NodePgDatabase, "execute" | "insert" | "transaction">): Open => ({
  execute: (sql) => t.execute(sql),
  insert: (body) => t.insert(booking).values({ body }),
  nest: (run) => t.transaction((inner) => run(openOf(inner))),
});

testFramework("Drizzle", "nightly/drizzle.test.ts", (url) => {
  const db = drizzle(url);
  return {
    async book(tx, order) {
      await db.transaction((t) =>
        tx.within("shop", (sql) => t.execute(sql), async () => {
          await t.insert(booking).values({ body: order.text });
          await tx.send("shipments", order.text);
        }),
      );
    },
    transaction: (run) => db.transaction((t) => run(openOf(t))),
    executeOnPool: (sql) => db.execute(sql),
    close: () => db.$client.end(),
  };
});
