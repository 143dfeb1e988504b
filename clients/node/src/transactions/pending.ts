// Counts the promises of a handler that have not settled. `Promise.all` throws while its other branches still run, and
// most ORMs pass their statements on after the rollback, so that they commit by themselves.
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";
import { promiseHooks } from "node:v8";

const OWNER = Symbol("handfast.owner");
type Owned = Promise<unknown> & { [OWNER]?: { count: number } };

const owners = new AsyncLocalStorage<{ count: number }>();
/** The hooks slow down every promise of the process, so they are installed only while a handler runs. */
let [users, removeHooks] = [0, (): void => undefined];

function init(promise: Owned): void {
  const owner = owners.getStore();
  if (owner) {
    owner.count++;
    promise[OWNER] = owner;
  }
}

function settled({ [OWNER]: owner }: Owned): void {
  if (owner) {
    owner.count--;
  }
}

export class PendingPromises implements Disposable {
  readonly #owner = { count: 0 };

  constructor() {
    if (users++ === 0) {
      removeHooks = promiseHooks.createHook({ init, settled }) as () => void;
    }
  }

  /** Counts the promises that `action` creates, also after an `await`. */
  track<T>(action: () => T): T {
    return owners.run(this.#owner, action);
  }

  /** Whether any is left once the promises that wait for no event have settled. */
  async remain(): Promise<boolean> {
    await setImmediate();
    return this.#owner.count > 0;
  }

  [Symbol.dispose](): void {
    if (--users === 0) {
      removeHooks();
    }
  }
}
