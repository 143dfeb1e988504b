// Keeps a run until empty going while messages wait behind a failed one, which its receives cannot tell.
import { peekPage } from "../administration.js";
import { now } from "../concurrency.js";
import type { Server } from "../connection/server.js";
import { HandfastError } from "../errors.js";
import type { MessageKey } from "../generated/wire.js";
import type { Handler } from "./handler.js";

/** It outlasts the time for which a message without a key holds up its queue under the default limits. */
const WAITING_MAX = 120_000;
const PAGE = 100;

export class Waiting {
  #first: { queue: string; id: string; since: number } | undefined;

  constructor(
    private readonly server: Server,
    private readonly handlers: readonly Handler[],
  ) {}

  /** Throws if the same message has been the first to wait for `WAITING_MAX`. */
  async hasAny(): Promise<boolean> {
    for (const handler of this.handlers) {
      const [queue, id] = [handler.queue, await this.#find(handler)];
      if (id === undefined) {
        continue;
      }
      if (this.#first?.queue !== queue || this.#first.id !== id) {
        this.#first = { queue, id, since: now() };
      } else if (now() - this.#first.since >= WAITING_MAX) {
        const problem = `message ${id} has waited behind a failed one for ${WAITING_MAX / 1000} s`;
        throw new HandfastError(`${problem}; see: handfast queue show ${queue}`);
      }
      return true;
    }
    return false;
  }

  /** Returns the first message that follows a failed one, and has neither a lock nor a delay of its own. */
  async #find({ queue, selector }: Handler): Promise<string | undefined> {
    const session = await this.server.session();
    let after: MessageKey | undefined;
    let hasFailed = false;
    do {
      const page = await peekPage(session, { peek: { queue, after, limit: PAGE, held: true, selector } }, []);
      for (const { id, heldBy, retry, deliveries } of page) {
        if (hasFailed && !heldBy && retry?.nextTryAtMs === undefined) {
          return id;
        }
        hasFailed ||= retry !== undefined || deliveries > 0;
      }
      after = page.at(-1)?.key;
    } while (after && hasFailed);
    return undefined;
  }
}
