// The messages that an application sends, and their conversion to the wire's form.
import { isUint8Array } from "node:util/types";
import { asBytes, asCount, asFlag, asKey, asList, asMilliseconds, asOptions, asText } from "./arguments.js";
import { isPlainObject, optional, typeOf, type Bytes } from "./arguments.js";
import type { DeliveryOptions, Header, NewMessage, Properties } from "./generated/wire.js";
import { asQueue } from "./names.js";

export const [DEFAULT_PRIORITY, PRIORITY_MAX] = [3, 7];
/** The wire's bits for the events that can be acknowledged. */
export const EVENTS = { reach: 1, receive: 2, failures: 4, all: 7 };

export type AcknowledgeEvent = keyof typeof EVENTS;

/** A message with properties. Durations are milliseconds. */
export interface Message {
  body: Bytes;
  /** A description for people, of up to 249 characters. */
  label?: string;
  /** By convention, the ID of the message that this one answers. At most 64 bytes. */
  correlationId?: Bytes;
  responseQueue?: string;
  /** From 0 (lowest) to 7 (highest). The default is 3. */
  priority?: number;
  /** A message that is not received in this time is dead-lettered. */
  timeToBeReceived?: number;
  /** Drops the message when it expires, instead of dead-lettering it. */
  dropExpired?: boolean;
  /** At most 32 KiB in all. */
  headers?: Readonly<Record<string, Bytes>> | Iterable<readonly [string, Bytes]>;
  /** The order key, of 1 to 128 bytes. The messages of one key are processed in order. */
  key?: string;
  /** The events that are reported to the queue `acknowledgeTo`. */
  acknowledge?: AcknowledgeEvent | readonly AcknowledgeEvent[];
  acknowledgeTo?: string;
  /** The time from the commit within which the message must be in a remote queue, or be dead-lettered here. */
  timeToReachQueue?: number;
  /** Keeps the message in the outgoing queue's journal once it has reached a remote queue. */
  journal?: boolean;
  /** Returns the message to this server if a remote queue dead-letters it. */
  deadLetterAtSource?: boolean;
  /** The queue that gets a report from each machine on the message's way. */
  traceTo?: string;
}

/** A message, or only its body. */
export type Sendable = Bytes | Message;

/** A message in the wire's form, before its body is staged. */
export type Draft = NewMessage & { body: Buffer; properties: Properties };

const DELIVERY = [
  "acknowledge", "acknowledgeTo", "timeToReachQueue", "journal", "deadLetterAtSource", "traceTo",
] as const;
const FIELDS = [
  "body", "label", "correlationId", "responseQueue", "priority", "timeToBeReceived", "dropExpired", "headers", "key",
  ...DELIVERY,
] as const;

/** Returns a draft without a queue. `key` is the order key that the send gives to all of its messages. */
export function draftOf(given: Sendable, key: string): Draft {
  const message = asMessage(given);
  const ownKey = asOrderKey(message.key);
  if (key && ownKey && key !== ownKey) {
    throw new TypeError("a message and its send have different keys; give only one of them");
  }
  const properties = {
    label: asText("label", message.label ?? ""),
    correlationId: asBytes("correlationId", message.correlationId ?? ""),
    responseQueue: asQueue("responseQueue", message.responseQueue ?? ""),
    priority: optional("priority", message.priority, (name, value) => asCount(name, value, 0, PRIORITY_MAX)),
    timeToBeReceivedMs: optional("timeToBeReceived", message.timeToBeReceived, asMilliseconds),
    dropExpired: asFlag("dropExpired", message.dropExpired),
    extension: headersOf(message.headers ?? []),
  };
  const options = DELIVERY.some((name) => message[name] !== undefined) ? deliveryOptionsOf(message) : undefined;
  const body = asBytes("body", message.body);
  return { queue: "", body, orderKey: ownKey || key, properties, options, reservedId: "", sendRow: 0 };
}

export function asOrderKey(value: unknown): string {
  return value === undefined ? "" : asKey(asText("key", value)).toString();
}

export function deliveryOptionsOf(message: Omit<Message, "body">): DeliveryOptions {
  const { acknowledge = [] } = message;
  const events = typeof acknowledge === "string" ? [acknowledge] : asList("acknowledge", acknowledge);
  if (!events.every((event) => Object.hasOwn(EVENTS, event))) {
    throw new TypeError(`acknowledge takes ${Object.keys(EVENTS).join(", ")}, not ${events.join(", ")}`);
  }
  const acknowledgeTo = asQueue("acknowledgeTo", message.acknowledgeTo ?? "");
  if ((events.length === 0) !== (acknowledgeTo === "")) {
    throw new TypeError("give both acknowledge and acknowledgeTo, or neither");
  }
  return {
    acknowledge: events.reduce((bits, event) => bits | EVENTS[event], 0),
    acknowledgeTo,
    acknowledgeBody: false,
    timeToReachQueueMs: optional("timeToReachQueue", message.timeToReachQueue, asMilliseconds),
    journal: asFlag("journal", message.journal),
    deadLetterAtSource: asFlag("deadLetterAtSource", message.deadLetterAtSource),
    traceTo: asQueue("traceTo", message.traceTo ?? ""),
    awaitReached: false,
  };
}

function asMessage(given: Sendable): Message {
  if (typeof given === "string" || isUint8Array(given)) {
    return { body: given };
  }
  if (!isPlainObject(given) || !("body" in given)) {
    const remedies: Record<string, string> = { Array: "use sendMany", Received: "send its toMessage()" };
    const remedy = remedies[typeOf(given)] ?? "to send a value, use JSON.stringify";
    throw new TypeError(`a message is a string, a Uint8Array or an object with body, not ${typeOf(given)}; ${remedy}`);
  }
  return asOptions<Message>("a message", given, FIELDS);
}

function headersOf(headers: NonNullable<Message["headers"]>): Header[] {
  const pairs = isPlainObject(headers) ? Object.entries(headers) : asList<unknown>("headers", headers);
  return pairs.map((pair) => {
    if (!Array.isArray(pair) || pair.length !== 2) {
      throw new TypeError("headers must be an object, a Map or an array of [name, value]");
    }
    const name = asText("the name of a header", pair[0]);
    return { name, value: asBytes(`the header ${name}`, pair[1]) };
  });
}
