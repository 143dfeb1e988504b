// A transaction's receives and sends. The `remote` of a call is the resource name of another queue manager, or
// undefined for the coordinator's own queues.
import { asCount, asKey, asMilliseconds, asOptions, asSelector, asSignal, asText } from "../arguments.js";
import { BATCH_MAX, optional, type Bytes } from "../arguments.js";
import { readBody, stage } from "../bodies.js";
import { throwIfAborted, type Signals } from "../concurrency.js";
import type { Session } from "../connection/session.js";
import { isEncrypted } from "../crypto/protection.js";
import { RequestError } from "../errors.js";
import type * as wire from "../generated/wire.js";
import type { Draft, Sendable } from "../messages.js";
import { asQueue, asQueues } from "../names.js";
import { idsOf, Outgoing, PROTECT_OPTIONS, SCHEDULE_OPTIONS, SEND_OPTIONS } from "../outgoing.js";
import type { ProtectOptions, ScheduleOptions, TransactionSendOptions } from "../outgoing.js";
import { asPlace, asReceived, Received } from "../received.js";
import { asOnce } from "../sender.js";
import { Span } from "../tracing.js";
import { Unsent } from "./unsent.js";
import type { Work } from "./work.js";
import type { Follower } from "./worker-part.js";

export interface ReceiveOptions {
  /** The milliseconds to wait for a message. By default, and at most after the first call, the transaction's time. */
  wait?: number;
  /** Receives only messages with this order key. */
  key?: Bytes;
  /** Receives only messages whose headers match, such as `region = 'emea'`. Not with `key`. */
  selector?: string;
  /** Ends the wait, and the call throws the signal's reason. A message that has arrived already is returned. */
  signal?: AbortSignal;
}

const OPTIONS_OF_SEND = [...SEND_OPTIONS, "once"] as const;

type Remote = string | undefined;

/** Where a call goes, and the transaction's name there. */
interface Target {
  session: Session;
  transaction: wire.Transaction;
}

export class QueueCalls {
  readonly unsent = new Unsent();
  /** The most messages that one receive has returned, by queue. */
  readonly batchSizes = new Map<string, number>();
  /** The signals of the calls. An error that is the reason of one counts against no message. */
  readonly signals = new Set<AbortSignal | undefined>();
  /** The queue has an order or `max-active`, so a worker keeps the messages after the timeout until it rolls back. */
  isHeld = false;
  /** The ID of a message that a receive could not get because of the order (Q75). */
  heldUp = "";
  receivedBytes = 0;
  /** A received message was encrypted, so the text of an error must not reach the server (S24). */
  hasCiphertext = false;
  /** Where each received message is, and the server's key for it. */
  readonly #held = new Map<Received, { remote: Remote; key: wire.MessageKey | undefined }>();
  /** The result of a follower's first receive. */
  #prefetched: wire.Reply | undefined;

  constructor(private readonly work: Work) {}

  get hasBatch(): boolean {
    return [...this.batchSizes.values()].some((size) => size > 1);
  }

  /** Makes this new transaction the follower. Its first receive then returns the follower's messages. */
  adopt({ session, id, isHeld, messages }: Follower): void {
    [this.isHeld, this.#prefetched] = [isHeld, { receivedMany: { messages } }];
    this.work.noteBegun(session, id);
  }

  async receive(remote: Remote, name: string, most: number, options: ReceiveOptions): Promise<Received[]> {
    asOptions("receive", options, ["wait", "key", "selector", "signal"]);
    const [queue, orderKey] = [asQueue("queue", name), asKey(options.key)];
    const selector = optional("selector", options.selector, asSelector);
    if (selector && orderKey.length > 0) {
      throw new TypeError("give either key or selector, not both");
    }
    const [{ work }, { server, timeout, worker }] = [this, this.work];
    const max = Math.min(asCount("max", most, 1, BATCH_MAX), server.batchLimits.of(queue));
    const wait = optional("wait", options.wait, asMilliseconds) ?? timeout;
    this.signals.add(options.signal);
    const signals = this.#signalsWith(asSignal(options.signal));
    const call = work.turns.run(async () => {
      const prefetched = this.#prefetched;
      this.#prefetched = undefined;
      // A first receive begins the transaction only if there is a message.
      const isFirst = work.id === null && remote === undefined;
      const { session, transaction } = isFirst ? { session: await work.enter() } : await this.#target(remote);
      if (!isFirst && !prefetched) {
        // The followers may hold the messages that are next.
        await worker?.series.leave();
      }
      const ask = transaction
        ? { queue, transaction, waitMs: Math.min(wait, work.millisecondsLeft) }
        : { queue, begin: { timeoutMs: timeout, hold: worker !== undefined }, waitMs: wait };
      const isPlain = max === 1 && orderKey.length === 0 && !selector;
      const idsPerMessage = isFirst ? worker?.idsPerMessage : 0;
      const request = isPlain ? { receive: ask } : { receiveMany: { ...ask, max, orderKey, selector, idsPerMessage } };
      throwIfAborted(signals);
      const messages = await work.essential("a receive", async () =>
        this.#take(remote, session, queue, prefetched ?? (await session.receive(request, signals))),
      );
      if (messages.length === 0) {
        throwIfAborted(signals);
      }
      return messages;
    });
    return Span.receive(queue, work, call);
  }

  async receiveAt(remote: Remote, name: string, place: bigint): Promise<Received> {
    const where = { queue: asQueue("queue", name), place: asPlace("place", place) };
    const call = this.refusable("a receive", remote, async ({ session, transaction }) => {
      await this.work.worker?.series.leave();
      const received = await session.ask({ receiveAt: { ...where, transaction } }, "received");
      // From here on the message is locked, and a commit would consume it unseen.
      return this.work.essential("a receive", () => this.#hold(remote, session, received));
    });
    return Span.receive(where.queue, this.work, call);
  }

  async send(
    remote: Remote,
    queue: string,
    messages: Iterable<Sendable>,
    options: TransactionSendOptions,
  ): Promise<string[]> {
    this.signals.add(asOptions("a send in a transaction", options, OPTIONS_OF_SEND).signal);
    const once = optional("once", options.once, asOnce);
    const outgoing = new Outgoing(asQueues("queue", queue), messages, options);
    const isGroup = this.work.worker?.isGroup;
    const mayTravelWithCommit = isGroup && once === undefined && !options.wait;
    const call = this.work.rows.around(outgoing.copies, async () => {
      const target = await this.#target(remote);
      const reserved = mayTravelWithCommit ? this.unsent.addWithIds(outgoing.copies) : undefined;
      if (reserved) {
        outgoing.span?.noteIds(reserved);
        return reserved.slice(0, outgoing.drafts.length);
      }
      // A timeout of the transaction would count against the received messages, and a full queue does not. A group
      // could be waiting for room that it holds itself.
      outgoing.waitAtMostUntil(isGroup ? 0 : this.work.waitsEnd);
      const sent = await this.#request("a send", target, ({ session, transaction }) =>
        outgoing.send(session, { transaction, once }, this.#signalsWith(undefined)),
      );
      return sent.ids;
    });
    return outgoing.traced(call, this.work);
  }

  async sendWithCommit(queue: string, message: Sendable, options: ScheduleOptions): Promise<void> {
    asOptions("sendWithCommit", options, SCHEDULE_OPTIONS);
    const outgoing = new Outgoing(asQueues("queue", queue), [message], options);
    const call = this.work.rows.around(outgoing.copies, async () => {
      const target = await this.#target(undefined);
      this.unsent.addLast(outgoing.copies);
      if (this.unsent.isFull) {
        this.unsent.fixOrder();
        await this.#flush(target);
      }
    });
    await outgoing.traced(call, this.work);
  }

  async reply(remote: Remote, request: Received, message: Sendable, options: ProtectOptions): Promise<string | null> {
    const requestKey = this.#keyOf(remote, asReceived("request", request));
    const { id: requestId, responseQueue, correlationId } = request;
    // The server sets the queue and the correlation ID of a reply, and a signature has to cover the same.
    const isSigned = asOptions("reply", options, PROTECT_OPTIONS).sign !== undefined;
    const address = ({ properties }: Draft): void => {
      if (isSigned) {
        properties.correlationId = correlationId.length > 0 ? correlationId : Buffer.from(requestId);
      }
    };
    const [queue, destinations] = [isSigned ? (responseQueue ?? "") : "", responseQueue ? [responseQueue] : []];
    const outgoing = new Outgoing([queue], [message], options, address, destinations);
    const send = async ({ session, transaction }: Target): Promise<string | null> => {
      if (responseQueue === null) {
        return null;
      }
      const [staged] = await stage(session, outgoing.copies);
      const sent = await session.ask({ sendReply: { transaction, requestId, requestKey, message: staged } }, "sent");
      const ids = sent.ids.length > 0 ? idsOf(sent, 1) : [];
      outgoing.span?.noteIds(ids);
      return ids[0] ?? null;
    };
    const drafts = responseQueue === null ? [] : outgoing.copies;
    const call = this.work.rows.around(drafts, async () => this.#request("a reply", await this.#target(remote), send));
    return outgoing.traced(call, this.work);
  }

  async cancel(remote: Remote, queue: string, id: string): Promise<void> {
    const message = { queue: asQueue("queue", queue), id: asText("id", id) };
    await this.refusable("a cancel", remote, ({ session, transaction }) =>
      session.ask({ cancelMessage: { ...message, transaction } }, "done"),
    );
  }

  async move(remote: Remote, message: Received, to: { queue: string } | { rejected: string }): Promise<void> {
    const key = this.#keyOf(remote, asReceived("message", message));
    await this.refusable("a move", remote, ({ session, transaction }) =>
      session.ask({ moveMessage: { ...to, transaction, id: message.id, key } }, "done"),
    );
  }

  /** Takes a turn for a request whose refusal leaves the transaction usable. */
  refusable<T>(call: string, remote: Remote, request: (target: Target) => Promise<T>): Promise<T> {
    return this.work.turns.run(async () => this.#request(call, await this.#target(remote), request));
  }

  async #request<T>(call: string, target: Target, request: (target: Target) => Promise<T>): Promise<T> {
    if (this.unsent.hasOrdered) {
      await this.#flush(target);
    }
    try {
      return await request(target);
    } catch (error) {
      // In a group, the other calls may have caused a refusal, as by filling a queue.
      const isFatal = error instanceof RequestError && (error.mayHaveHappened || this.work.worker?.isGroup);
      throw isFatal ? this.work.fail(call, error) : error;
    }
  }

  /** Sends the waiting messages that no later send may pass. */
  #flush({ session, transaction }: Target): Promise<unknown> {
    const drafts = this.unsent.takeOrdered();
    return this.work.essential("a send", async () =>
      session.ask({ send: { transaction, messages: await stage(session, drafts) } }, "sent"),
    );
  }

  /** Begins the transaction if need be. */
  async #target(remote: Remote): Promise<Target> {
    const { session, id: gtrid } = await this.work.begin();
    const branch = remote === undefined ? undefined : await this.work.joins.remote(session, remote);
    return branch ? { session: branch.session, transaction: { xid: branch.xid } } : { session, transaction: { gtrid } };
  }

  /** Returns the messages in the response to a receive, which may have begun the transaction. */
  async #take(remote: Remote, session: Session, queue: string, reply: wire.Reply): Promise<Received[]> {
    if (reply.noMessage) {
      this.heldUp = reply.noMessage.heldUp;
      return [];
    }
    const { messages, begun, reservedIds }: wire.ReceivedMany = reply.received
      ? { messages: [reply.received], begun: reply.received.begun }
      : session.expect(reply, "receivedMany");
    if (begun) {
      this.work.noteBegun(session, begun.gtrid);
      this.isHeld = begun.held;
    }
    if (reservedIds) {
      this.unsent.reserve(reservedIds);
    }
    this.batchSizes.set(queue, Math.max(messages.length, this.batchSizes.get(queue) ?? 0));
    const taken = [];
    for (const answer of messages) {
      taken.push(await this.#hold(remote, session, answer));
    }
    return taken;
  }

  /** Reads a message's body, and notes that the transaction holds it. */
  async #hold(remote: Remote, session: Session, answer: wire.Received): Promise<Received> {
    await readBody(session, answer);
    this.work.interrupt.throwIfAborted();
    const message = new Received(answer);
    this.#held.set(message, { remote, key: answer.key });
    this.receivedBytes += answer.body.length;
    this.hasCiphertext ||= isEncrypted(answer.properties?.extension ?? []);
    return message;
  }

  #keyOf(remote: Remote, message: Received): wire.MessageKey | undefined {
    const held = this.#held.get(message);
    if (!held || held.remote !== remote) {
      throw new TypeError(`this transaction has not received ${message.id}${remote ? ` from ${remote}` : ""}`);
    }
    return held.key;
  }

  #signalsWith(signal: AbortSignal | undefined): Signals {
    return [signal, this.work.interrupt, this.work.server.closing];
  }
}
