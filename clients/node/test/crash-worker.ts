// The worker that `handfast crash-test --program` runs, kills and checks. It receives orders, inserts and forwards
// each, and records its requests and responses. With the argument `knex`, it uses Knex and `within` at PostgreSQL.
import { openSync, writeSync } from "node:fs";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Knex } from "knex";
import { Handfast, type Received, type Transaction } from "../src/index.js";
import { close, execute, open, type Connection } from "./databases.js";

type Settings = Record<"database" | "history" | "table" | "orders", string> & { workers: number; until_empty: boolean };
type Source = Connection | Knex;
type Run = (sql: string, ...values: unknown[]) => Promise<unknown>;
type Tell = (type: string, op: string, transaction: string | null, fields?: object) => void;

const TEST = JSON.parse(process.env.HANDFAST_CRASH_TEST ?? "") as Settings;
/** The header that names the transaction which has sent a message on. */
const SENT_BY = "handfast-crash-test-transaction";

const knex = process.argv[2] === "knex" && (await import("knex")).default({ client: "pg", connection: TEST.database });
const hf = new Handfast();
const history = openSync(TEST.history, "a");
const stop = new AbortController();

function crc32c(data: Buffer): number {
  let value = ~0;
  for (const byte of data) {
    value ^= byte;
    for (let bit = 0; bit < 8; bit++) {
      value = (value >>> 1) ^ (value & 1 ? 0x82f63b78 : 0);
    }
  }
  return ~value >>> 0;
}

/** Describes the order, or the copy that the transaction `by` sends on. */
function told(order: Received, by?: string): object {
  return { key: order.correlationId.toString(), digest: crc32c(order.body), by };
}

async function book(tx: Transaction, order: Received, run: Run, tell: Tell): Promise<void> {
  const row = { key: order.correlationId.toString(), by: String(tx.id) };
  const { id, amount = null } = order.json() as Record<string, unknown>;
  tell("invoke", "write", tx.id, { resource: "ledger", row });
  await run(`insert into ${TEST.table} (message, transaction_id) values (?, ?)`, row.key, row.by);
  await run(`insert into ${TEST.orders} (id, amount) values (?, ?)`, id, amount);
  tell("ok", "write", tx.id, { resource: "ledger", row });
  const send = { queue: "shipments", message: told(order, row.by) };
  tell("invoke", "send", tx.id, send);
  await tx.send("shipments", { body: order.body, correlationId: row.key, headers: { [SENT_BY]: row.by } });
  tell("ok", "send", tx.id, send);
}

/** Books the order, and calls `willCommit` before the first step that can lead to a commit. */
async function handle(tx: Transaction, order: Received, source: Source, tell: Tell, willCommit: () => void) {
  if ("raw" in source) {
    await source.transaction((t) =>
      tx.within("ledger", (sql) => t.raw(sql), async () => {
        await book(tx, order, (sql, ...values) => t.raw(sql, values as Knex.RawBinding[]), tell);
        willCommit();
      }),
    );
  } else {
    const db = await tx.join("ledger", source);
    await book(tx, order, (sql, ...values) => execute(db, sql, ...values), tell);
    willCommit();
  }
}

/** Returns false if there was no message. */
function turn(source: Source, tell: Tell): Promise<boolean> {
  return hf.transaction(async (tx) => {
    tell("invoke", "receive", null, { queue: "orders", message: null });
    const order = await tx.receive("orders", { wait: TEST.until_empty ? 5_000 : 1_000 });
    if (!order) {
      tell("ok", "receive", null, { queue: "orders", message: null });
      return false;
    }
    tell("ok", "begin", tx.id);
    tell("ok", "receive", tx.id, { queue: "orders", message: told(order) });
    let end = "rollback";
    try {
      await handle(tx, order, source, tell, () => { tell("invoke", (end = "commit"), tx.id); });
      await tx.commit();
    } catch (error) {
      if (end === "rollback") {
        tell("invoke", "rollback", tx.id);
      } else {
        await tx.abandon(error).catch(console.error);
        const types: Record<string, string> = { committed: "ok", "rolled-back": "fail" };
        tell(types[tx.outcome?.state ?? ""] ?? "unknown", "commit", tx.id);
      }
      throw error;
    }
    tell("ok", "commit", tx.id);
    return true;
  });
}

async function work(number: number): Promise<void> {
  const name = `${basename(TEST.history).replace(/\..*/, "")}.${number}`;
  const tell: Tell = (type, op, transaction, fields) => {
    // On Linux this is the monotonic clock that all processes share. A line that is written outlasts a kill.
    const at = Number(process.hrtime.bigint() / 1_000n);
    writeSync(history, `${JSON.stringify({ at, process: name, type, op: { [op]: { transaction, ...fields } } })}\n`);
  };
  let connection: Connection | undefined;
  while (!stop.signal.aborted) {
    try {
      if (!(await turn(knex || (connection ??= await open(TEST.database)), tell)) && TEST.until_empty) {
        break;
      }
    } catch (error) {
      // The server or the database is away, or it has refused the message.
      console.error(String(error));
      await (connection && close(connection));
      connection = undefined;
      await sleep(20);
    }
  }
  await (connection && close(connection));
}

process.on("SIGTERM", () => { stop.abort(); });
await Promise.all(Array.from({ length: TEST.workers }, (_, index) => work(index + 1)));
await Promise.all([hf.close(), knex && knex.destroy()]);
