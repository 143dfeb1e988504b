// The parties that a transaction enlists beside its own queues: databases, queue managers, participants and dependents.
import { asOptions, asText, optional } from "../arguments.js";
import { ignore, Interrupt, now, schedule, watch, within } from "../concurrency.js";
import type { Session } from "../connection/session.js";
import { Joining, type Branch } from "../databases/branch.js";
import { asIsolation, joinDatabase, refuseJoin, type JoinOptions } from "../databases/join.js";
import { HandfastError, JoinError, JoinMisuse, Refused, Unreadable } from "../errors.js";
import { EnlistMarker, type Anchor, type Enlist, type Enlisted, type Resource } from "../generated/wire.js";
import { TIMED_OUT } from "./blame.js";
import { RemoteBranch } from "./remote.js";
import { refuseIfApart } from "./unjoined.js";
import type { Work } from "./work.js";
import type { Described } from "./worker-part.js";

export class Joins {
  readonly branches: Branch[] = [];
  readonly remotes: RemoteBranch[] = [];
  /** Refusals to enlist, which no message has caused: the resource is not registered, for example. */
  readonly refusals: unknown[] = [];
  /** It has a dependent or a participant, whose refusal would return the messages before they can be rejected. */
  isShared = false;
  /** A database that has joined, and that the commit request is to enlist. */
  unenlisted: Resource | undefined;
  /** The timeout has rolled back the databases. */
  hasTimedOut = false;
  /** From its abort on, the end of the transaction takes care of the databases. */
  readonly endBegun = new Interrupt();
  /** The request of `enlistAhead`, until `within` takes it. */
  #enlisting: Promise<Enlisted> | undefined;

  constructor(private readonly work: Work) {}

  /** Returns the connection that the application works on. */
  async join(name: string, source: object, options: JoinOptions): Promise<object> {
    const { work } = this;
    asText("name", name);
    refuseIfApart(work);
    const isolation = optional("isolation", asOptions("join", options, ["isolation"]).isolation, asIsolation);
    return work.turns.run(async () => {
      const begun = await work.begin();
      if (work.databases.some((database) => database.name === name)) {
        const remedy = "pass its connection on instead of joining again";
        throw new JoinMisuse(`${name} has joined the transaction already; ${remedy}`);
      }
      const { resource, script } = await this.#enlistJoined(begun.session, name);
      const branch = await work.essential(`joining ${name}`, () =>
        joinDatabase(new Joining(resource, script ?? refuseJoin(resource), begun, isolation), source),
      );
      this.branches.push(branch);
      work.rows.add(branch);
      this.#revokeUnlessEnded(branch);
      return branch.connection;
    });
  }

  /** Returns the branch at another queue manager, which joins on first use. */
  async remote(session: Session, name: string): Promise<RemoteBranch> {
    const { work } = this;
    let branch = this.remotes.find((each) => each.name === name);
    if (!branch) {
      const { resource, xid } = await this.enlist(session, name);
      branch = await work.essential(`joining ${name}`, () =>
        RemoteBranch.start(work.server, resource, xid, work.millisecondsLeft),
      );
      this.remotes.push(branch);
    }
    return branch;
  }

  async enlistParticipant(name: string): Promise<string> {
    asText("name", name);
    return this.work.turns.run(async () => {
      const { session, id } = await this.work.begin();
      const { kind } = (await this.enlist(session, name)).resource;
      if (kind !== "participant") {
        const error = new JoinMisuse(`${name} is registered as ${kind}, not as a participant`);
        throw this.work.fail(`enlisting ${name}`, error);
      }
      this.isShared = true;
      return `handfast:${id}:${name}`;
    });
  }

  export(): Promise<string> {
    return this.work.queues.refusable("an export", undefined, async ({ session, transaction: { gtrid } }) => {
      await this.#prepareForOthers(session);
      this.isShared = true;
      return (await session.ask({ exportTransaction: { gtrid } }, "exported")).token;
    });
  }

  /** Sends the enlist of a `within` that is the next call, so that it overlaps with the framework's BEGIN. */
  enlistAhead(resource: string): void {
    this.#enlisting = this.work.session?.ask({ enlist: this.#requestFor(resource, EnlistMarker.WITHIN) }, "enlisted");
    this.#enlisting?.catch(ignore);
  }

  async enlist(session: Session, name: string, marker?: number, anchor?: Anchor): Promise<Described> {
    await this.#prepareForOthers(session);
    return this.#requestEnlist(session, name, marker, anchor);
  }

  async #enlistJoined(session: Session, name: string): Promise<Described> {
    const series = this.work.worker?.series;
    const isFirst = this.work.databases.length + this.remotes.length === 0 && !this.isShared;
    const known = isFirst && series?.last?.session === session ? series.last.enlisted : undefined;
    if (known?.resource.name === name) {
      // The server must know of an early marker row.
      this.unenlisted = known.script?.mark.length === 0 ? known.resource : undefined;
      return this.unenlisted ? known : await this.#requestEnlist(session, name, EnlistMarker.JOINED);
    }
    const enlisted = await this.enlist(session, name, EnlistMarker.JOINED);
    if (series && enlisted.script?.commit.length) {
      series.last = { session, enlisted };
    }
    return enlisted;
  }

  /** Takes back a worker's shortcuts, which hold only for a transaction with its usual database and no other party. */
  async #prepareForOthers(session: Session): Promise<void> {
    await this.work.worker?.series.leave();
    if (this.unenlisted) {
      const { name, resourceId } = this.unenlisted;
      this.unenlisted = undefined;
      await this.work.essential(`joining ${name}`, async () => {
        if (!(await this.#requestEnlist(session, name, EnlistMarker.JOINED)).resource.resourceId.equals(resourceId)) {
          throw new JoinError(`${name} has been registered anew since it has joined`, { retryable: true });
        }
      });
    }
  }

  #requestFor(resource: string, marker: number | undefined): Partial<Enlist> {
    const { id, dependent, worker, millisecondsLeft } = this.work;
    // Zero asks for no guards.
    const limitMs = marker === EnlistMarker.WITHIN && worker?.hasAdapter ? Math.max(1, millisecondsLeft) : 0;
    return { gtrid: id ?? "", resource, dependent, marker, script: true, limitMs, endsSession: limitMs > 0 };
  }

  async #requestEnlist(session: Session, name: string, marker?: number, anchor?: Anchor): Promise<Described> {
    const [{ work }, enlist] = [this, { ...this.#requestFor(name, marker), anchor }];
    const late = (): Error => new JoinError(`${name} takes no more transactions for now`, { retryable: true });
    try {
      const asked = this.#enlisting ?? session.wait({ enlist }, "enlisted", [work.interrupt]);
      this.#enlisting = undefined;
      const { resource, xid, ...rest } = await within(asked, work.waitsEnd - now(), late);
      if (!resource || !xid) {
        throw new Unreadable(`${work.server.url} has not described the resource ${name}`);
      }
      return { resource, xid, ...rest };
    } catch (error) {
      if (!(error instanceof Refused) || error.mayHaveHappened) {
        throw work.fail(`joining ${name}`, error);
      }
      this.refusals.push(error);
      throw error;
    }
  }

  /** The server rolls back only the queues at the timeout or at the client's close. This frees the database too. */
  #revokeUnlessEnded(branch: Branch): void {
    const [{ work }, over] = [this, new Interrupt()];
    const revoke = (error: unknown): void => {
      over.abort(undefined);
      if (!work.hasEnded) {
        work.fail("the transaction", error);
        branch.revoke(work.faultError("rolled back"));
      }
    };
    this.endBegun.watch(() => { over.abort(undefined); });
    over.watch(watch([work.server.closed], revoke));
    over.watch(schedule(work.millisecondsLeft, () => {
      this.hasTimedOut = true;
      work.worker?.timeOut();
      revoke(new HandfastError(TIMED_OUT, { retryable: true }));
    }));
  }
}
