import postgres from "postgres";
import { testFramework, type Open } from "../events.js";

const openOf = (t: postgres.TransactionSql): Open => ({
  execute: (text) => t.unsafe(text),
  insert: (body) => t`insert into booking (body) values (${body})`,
  nest: (run) => t.savepoint((inner) => run(openOf(inner))),
});

testFramework("postgres.js", "nightly/postgres.test.ts", (url) => {
  const sql = postgres(url, { onnotice: () => undefined });
  return {
    async book(tx, order) {
      await sql.begin((t) =>
        tx.within("shop", (text) => t.unsafe(text), async () => {
          await t`insert into booking (body) values (${order.text})`;
          await tx.send("shipments", order.text);
        }),
      );
    },
    transaction: (run) => sql.begin((t) => run(openOf(t))),
    executeOnPool: (text) => sql.unsafe(text),
    close: () => sql.end(),
  };
});
