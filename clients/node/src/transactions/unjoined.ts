// Warns of a transaction that receives, and whose function writes only through a client's `within`.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Work } from "./work.js";

/** The mistake shows at once, so only the first transactions pay for the check. */
let checksLeft = 100;
const resources = new AsyncLocalStorage<Set<string>>();

export function noteClientWithin(name: string): void {
  resources.getStore()?.add(name);
}

export function warnIfUnjoined<T>(work: Work, run: () => Promise<T>): Promise<T> {
  return checksLeft > 0 ? runChecked(work, run) : run();
}

async function runChecked<T>(work: Work, run: () => Promise<T>): Promise<T> {
  const used = new Set<string>();
  const result = await resources.run(used, run);
  const name = [...used].find((each) => !work.databases.some((database) => database.name === each));
  if (name !== undefined && work.queues.batchSizes.size > 0 && checksLeft > 0) {
    checksLeft = 0;
    const problem = `a transaction has received a message, and has used only the client's within at ${name}`;
    process.emitWarning(`${problem}, so a redelivery repeats its rows and sends; put that work inside of tx.within`);
  }
  if (work.id !== null && --checksLeft <= 0) {
    resources.disable();
  }
  return result;
}
