// Refuses database work that would commit apart from an enclosing transaction that has received a message.
import { AsyncLocalStorage } from "node:async_hooks";
import { answerOf } from "../databases/facts.js";
import { JoinMisuse } from "../errors.js";
import { causesOf } from "./blame.js";
import { runStatement, type Execute } from "./execute.js";
import type { Work } from "./work.js";

/** The transactions whose functions are running. A function's timers and sockets keep them after their end. */
export const enclosing = new AsyncLocalStorage<Work[]>();
export const running = (): Work[] => enclosing.getStore()?.filter((work) => !work.hasEnded) ?? [];
const hasReceived = (work: Work): boolean => work.queues.batchSizes.size > 0;
const REPEATS = "so a redelivery would repeat these rows and sends";

/** Precedes the `join` or `within` of a transaction. A long job has no open database, and may commit in steps. */
export function refuseIfApart(work: Work): void {
  const outer = hasReceived(work) || work.dependent || work.within ? undefined : running().findLast(hasReceived);
  if (outer && (outer.joins.branches.length > 0 || outer.within?.stage === "working")) {
    throw new JoinMisuse(`the handler has a database transaction, ${REPEATS}; pass on its tx and its connection`);
  }
}

/** Precedes a client's `within`. Returns a check that `execute` has the receiver's connection, if that is in use. */
export function refuseIfUnjoined(name: string, execute: Execute): (() => Promise<void>) | undefined {
  const outer = running().findLast(hasReceived);
  const own = outer?.databases.find((each) => each.name === name);
  if (outer && !own) {
    const remedy = "give the handler the option within or join, or call tx.within first";
    throw new JoinMisuse(`this transaction has received a message, and has not joined ${name}, ${REPEATS}; ${remedy}`);
  }
  // At SQLite, another connection cannot get the write lock.
  if ((own?.database !== "postgres" && own?.database !== "mysql") || ("stage" in own && own.stage !== "working")) {
    return undefined;
  }
  const id = `'${String(outer?.id)}'`;
  const [set, value] = own.database === "mysql" ? [`SET @handfast_receiver = ${id}`, "@handfast_receiver"]
    : [`SET LOCAL handfast.receiver = ${id}`, "pg_catalog.current_setting('handfast.receiver', true)"];
  return async () => {
    await ("stage" in own ? own.run([set]) : (own.connection as { query: Execute }).query(set));
    // On another connection, the subquery fails because it has two rows.
    await runStatement(execute, `SELECT (SELECT ${id} UNION SELECT ${value})`).catch((error: unknown) => {
      const isOther = causesOf(error).map(answerOf).some((it) => it?.sqlstate === "21000" || it?.number === "1242");
      const problem = `hf.within has another connection to ${name} than the handler, ${REPEATS}`;
      throw isOther ? new JoinMisuse(`${problem}; pass on the handler's connection or transaction`) : error;
    });
  };
}
