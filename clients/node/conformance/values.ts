// Converts commands, messages and errors between the driver protocol and the client's types.
import * as handfast from "../src/index.js";

type Json = Record<string, unknown>;

interface GivenMessage {
  body: string;
  label?: string;
  correlation_id?: string;
  response_queue?: string;
  priority?: number;
  time_to_be_received_ms?: number;
  drop_expired?: boolean;
  headers?: [string, string][];
  key?: string;
}

/** The fields that a command needs are taken to be there. */
export type Command = {
  id: number;
  command: number;
  messages: GivenMessage[] | string;
  keys: string[];
  blame?: "message" | "reject";
  acknowledge?: handfast.AcknowledgeEvent[];
  where?: string[];
  isolation?: handfast.JoinOptions["isolation"];
  execute?: "nothing";
} & Record<"op" | "on" | "name" | "queue" | "message" | "text" | "transaction" | "token" | "topic", string> &
  Record<"producer" | "resource" | "sql" | "by", string> &
  Partial<
    Record<"url" | "server" | "key" | "once" | "place" | "after" | "before" | "connection" | "value", string> &
      Record<"acknowledge_to" | "trace_to" | "reply_to" | "sign" | "encrypt_to" | "trust" | "signed_for", string> &
      Record<"wait_ms" | "timeout_ms" | "after_ms" | "at_ms" | "wait_reached_ms" | "time_to_reach_queue_ms", number> &
      Record<"max" | "max_attempts", number> &
      Record<"with_commit" | "express" | "encrypt" | "held" | "take_over", boolean> &
      Record<"journal" | "dead_letter_at_source", boolean>
  >;

/** The errors that statements have thrown. */
export const databaseErrors = new WeakSet<object>();

/** An error that the suite makes the application throw. */
export class ApplicationError extends Error {}

/** The first match counts. */
const KINDS: [abstract new (...given: never[]) => Error, string][] = [
  [ApplicationError, "application"],
  [handfast.Refused, "refused"],
  [handfast.Unreachable, "unreachable"],
  [handfast.RequestError, "lost"],
  [handfast.RolledBack, "rolled-back"],
  [handfast.Unknown, "unknown"],
  [handfast.Heuristic, "heuristic"],
  [handfast.JoinError, "join"],
  [handfast.BadSignature, "bad-signature"],
  [handfast.BadEncryption, "bad-encryption"],
  [handfast.Undelivered, "undelivered"],
  [handfast.HandfastError, "invalid"],
  [TypeError, "invalid"],
  [RangeError, "invalid"],
  [DOMException, "cancelled"],
];

export function failure(error: Error): Json {
  const other = databaseErrors.has(error) ? "database" : "driver";
  const kind = KINDS.find(([type]) => error instanceof type)?.[1] ?? other;
  return {
    error: kind,
    text: kind === "driver" ? error.stack : error.message,
    retryable: error instanceof handfast.HandfastError && error.retryable,
    ...(error instanceof handfast.Refused && { code: error.code }),
    ...(error instanceof handfast.NotCommitted && { transaction: error.id }),
    ...(error instanceof handfast.Undelivered && { message: error.id, class: error.acknowledgmentClass }),
  };
}

export function ifGiven<Given, T>(value: Given | undefined, convert: (value: Given) => T): T | undefined {
  return value === undefined ? undefined : convert(value);
}

/** Leaves out what the command does not have, because a call refuses an option that it does not know. */
export function present<T extends object>(options: T): T {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as T;
}

export function messagesOf(command: Command): [handfast.Message, ...handfast.Message[]] {
  const bytes = (base64: string): Buffer => Buffer.from(base64, "base64");
  const messageOf = (given: GivenMessage): handfast.Message => ({
    body: bytes(given.body),
    label: given.label,
    correlationId: ifGiven(given.correlation_id, bytes),
    responseQueue: given.response_queue,
    priority: given.priority,
    timeToBeReceived: given.time_to_be_received_ms,
    dropExpired: given.drop_expired,
    headers: given.headers?.map(([name, value]) => [name, bytes(value)] as const),
    key: given.key,
    acknowledge: command.acknowledge,
    acknowledgeTo: command.acknowledge_to,
    timeToReachQueue: command.time_to_reach_queue_ms,
    journal: command.journal,
    deadLetterAtSource: command.dead_letter_at_source,
    traceTo: command.trace_to,
  });
  return (command.messages as GivenMessage[]).map(messageOf) as [handfast.Message];
}

export function keysOf(command: Command): handfast.ProtectOptions {
  return {
    sign: ifGiven(command.sign, (path) => handfast.PrivateKey.read(path)),
    encryptTo: ifGiven(command.encrypt_to, (path) => handfast.PublicKey.read(path)),
  };
}

export function describe(message: handfast.Received): Json {
  const { id, label, priority, key, attempts, abandoned, deliveries, redelivered, topic, deadLetter: dead } = message;
  return {
    ...{ id, label, priority, key, attempts, abandoned, deliveries, redelivered, topic },
    body: message.body.toString("base64"),
    correlation_id: message.correlationId.toString("base64"),
    response_queue: message.responseQueue,
    headers: [...message.headers].map(([name, value]) => [name, value.toString("base64")]),
    place: handfast.formatPlace(message.place),
    deliver_at_ms: message.deliverAt?.getTime() ?? null,
    dead_letter: dead && { queue: dead.queue, reason: dead.reason, error: dead.error },
    acknowledgment_class: message.acknowledgmentClass,
    class_number: message.classNumber,
    encrypted_for: message.encryptedFor,
  };
}
