import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import type { RunHandler } from "../../src/index.js";
import { testFramework, type Open } from "../events.js";

interface Tables {
  booking: { body: string };
}

const openOf = (t: Kysely<Tables>): Open => ({
  own: t,
  execute: (text) => sql.raw(text).execute(t),
  insert: (body) => t.insertInto("booking").values({ body }).execute(),
  // The callback of Kysely's `transaction` has no nested ones.
  async nest(run) {
    await sql`SAVEPOINT nested`.execute(t);
    await run(openOf(t)).catch(async (error: unknown) => {
      await sql`ROLLBACK TO SAVEPOINT nested`.execute(t);
      throw error;
    });
  },
});

testFramework("Kysely", "nightly/kysely.test.ts", (url) => {
  const pool = new pg.Pool({ connectionString: url });
  pool.on("error", console.error).on("connect", (client) => client.on("error", console.error));
  const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
  return {
    register(worker) {
      const inKysely = (run: RunHandler) => db.transaction().execute((t) => run(t, (text) => sql.raw(text).execute(t)));

      worker.handler("orders", { within: { shop: inKysely } }, async (tx, order, { shop }) => {
        await shop.insertInto("booking").values({ body: order.text }).execute();
        await tx.send("shipments", order.text);
      });
    },
    transaction: (run) => db.transaction().execute((t) => run(openOf(t))),
    executeOnPool: (text) => sql.raw(text).execute(db),
    close: () => db.destroy(),
  };
});
