// Refuses a client's `within` in a transaction that has received a message, and has not joined that database.
import { AsyncLocalStorage } from "node:async_hooks";
import { JoinMisuse } from "../errors.js";
import type { Work } from "./work.js";

/** The transaction whose function is running. The function's timers and sockets keep it after its end. */
export const enclosing = new AsyncLocalStorage<Work>();

export function refuseIfUnjoined(name: string): void {
  const work = enclosing.getStore();
  if (work && !work.hasEnded && work.queues.batchSizes.size > 0 && !work.databases.some((each) => each.name === name)) {
    const problem = `this transaction has received a message, and has not joined ${name}`;
    const remedy = "give the handler the option within or join, or call tx.within first";
    throw new JoinMisuse(`${problem}, so a redelivery would repeat the rows and sends of hf.within; ${remedy}`);
  }
}
