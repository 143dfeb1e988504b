// A program that was written against commit 4a5d36ee. It has to go on working, so this file is never changed.
import Database from "better-sqlite3";
import { connect } from "handfast";
import type { Execute, Handfast, JoinOptions, Queues, Received } from "handfast";

const hf = await connect();
const db = new Database("shop.db", { timeout: 30_000 });
const insert = db.prepare("insert into booking values (?)");
const execute: Execute = (sql) => db.exec(sql);

function print(...values: unknown[]): void {
  console.log(values.map(String).join(" "));
}

async function next(queue: string, from: Handfast | Queues = hf): Promise<Received> {
  const message = await from.receive(queue, { wait: 60_000 });
  if (message === null) {
    throw new Error(`${queue} is empty`);
  }
  return message;
}

/** Begins and ends the database's transaction, as an ORM does. */
async function atomic<T>(body: () => Promise<T>, end = "commit"): Promise<T> {
  db.exec("begin immediate");
  const result = await body().catch((error: unknown) => {
    db.exec("rollback");
    throw error;
  });
  db.exec(end);
  return result;
}

function book(row: string): Promise<number> {
  return hf.transaction(async (tx) => {
    const order = await next("orders", tx);
    print("order:", order.text, order.attempts, order.deliveries, order.redelivered);
    return atomic(() =>
      tx.within("ledger", execute, async () => {
        await tx.send("shipments", row);
        return insert.run(row).changes;
      }),
    );
  });
}

await hf.createQueue("orders", { retry: "1ms" });
await hf.createQueue("shipments");
await atomic(() => hf.within("ledger", execute, (tx) => tx.send("orders", "ghost")), "rollback");
await atomic(() => hf.within("ledger", execute, (tx) => tx.send("orders", "lamp")));
print("refused:", await book("bad").catch((error: unknown) => error instanceof Database.SqliteError));
print("shipped:", await book("lamp"), (await next("shipments")).text);

await hf.createQueue("offers", { topic: true });
await hf.subscribe("offers", "orders", { where: "selector~=region IN ('emea', 'amer')" });
await hf.send("offers", { body: "safe", headers: { region: "apac" } });
await hf.send("offers", { body: "chair", headers: { region: "emea" } });
await hf.transaction(async (tx) => {
  const order = await next("orders", tx);
  const options: JoinOptions = { isolation: "serializable" };
  const ledger = await tx.join("ledger", db, options);
  ledger.prepare("insert into booking values (?)").run(order.text);
});
print("rows:", db.prepare("select group_concat(body) from booking").pluck().get());
await hf.close();
db.close();
