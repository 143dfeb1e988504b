import postgres from "postgres";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

const openOf = (t: postgres.TransactionSql): Open => ({
  own: t,
  execute: (text) => t.unsafe(text),
  insert: (body) => t`insert into booking (body) values (${body})`,
  nest: (run) => t.savepoint((inner) => run(openOf(inner))),
});

testFramework("postgres.js", "nightly/postgres.test.ts", (url) => {
  const sql = postgres(url, { onnotice: () => undefined });
  return {
    register(worker) {
      const inPostgres = (run: RunHandler) => sql.begin((t) => run(t, (text) => t.unsafe(text)));

      worker.handler("orders", { within: { shop: inPostgres } }, async (tx, order, { shop }) => {
        await shop`insert into booking (body) values (${order.text})`;
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => sql.begin((t) => run(openOf(t))),
    executeOnPool: (text) => sql.unsafe(text),
    close: () => sql.end(),
  };
});
