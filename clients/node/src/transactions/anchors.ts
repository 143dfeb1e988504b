// Ties a client's `within` to the database transaction that is open at the call (P137). Its marker row needs two round
// trips first, and the program may roll back meanwhile. An anchor needs none, and the marker row counts only with it.
import { createHash, randomBytes } from "node:crypto";
import { ignore } from "../concurrency.js";
import { ANCHORS_SINCE, PATIENCE, type Session } from "../connection/session.js";
import type * as wire from "../generated/wire.js";
import type { Execute } from "./within.js";

/** The slots of the running calls. Several clients may share a connection to a database. */
const slots = new Set<number>();

/** The server's latest statements for anchors. They are kept while the client reconnects. */
export class Anchors {
  #resources: wire.AnchorSql[] = [];

  async load(session: Session): Promise<void> {
    const isKnown = session.welcome.version >= ANCHORS_SINCE;
    this.#resources = isKnown ? (await session.ask({ listAnchors: {} }, "anchors", PATIENCE)).resources : [];
  }

  /** Starts the statement that sets an anchor, unless the resource is not in the list. */
  set(name: string, execute: Execute): Anchor | undefined {
    const digest = createHash("sha256").update(name).digest("hex");
    const sql = this.#resources.find(({ resource }) => resource === digest);
    return sql && new Anchor(sql, execute);
  }
}

export class Anchor {
  readonly values: wire.Anchor = {
    slot: 1,
    token: Date.now().toString(16).padStart(16, "0") + randomBytes(8).toString("hex"),
  };
  /** The result of the statement that sets the anchor. */
  readonly setting: Promise<void>;

  constructor(
    private readonly sql: wire.AnchorSql,
    private readonly execute: Execute,
  ) {
    while (slots.has(this.values.slot)) {
      this.values.slot++;
    }
    slots.add(this.values.slot);
    this.setting = this.#run(sql.set);
    this.setting.catch(ignore);
  }

  /** Removes an anchor that the server will not use, because at PostgreSQL it would refuse the commit. */
  async unset(): Promise<void> {
    await this.setting.then(() => this.#run(this.sql.unset)).catch(ignore);
  }

  /** Frees the slot. No statement of the call may follow. */
  release(): void {
    slots.delete(this.values.slot);
  }

  async #run(template: string): Promise<void> {
    const { execute, values } = this;
    if (template) {
      await execute(template.replaceAll("{slot}", String(values.slot)).replaceAll("{token}", values.token));
    }
  }
}
