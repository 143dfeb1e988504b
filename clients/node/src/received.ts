// The messages that an application receives or peeks at, and their places in a queue.
import { isUtf8 } from "node:buffer";
import { asOptions, optional, typeOf } from "./arguments.js";
import { asPrivateKey, TrustedKeys, type PrivateKey, type PublicKey } from "./crypto/keys.js";
import { checkSignature, decrypt, recipientOf, signatureOf, type Signature } from "./crypto/protection.js";
import { BadEncryption, BadSignature } from "./errors.js";
import type * as wire from "./generated/wire.js";
import { DEFAULT_PRIORITY, draftOf, PRIORITY_MAX, type Message } from "./messages.js";
import { asQueue } from "./names.js";

const SEQUENCE_BITS = 64;
/** The last time that a `Date` holds. A signer may claim a later one. */
const TIME_MAX = 8.64e15;

/** Why and when a message was dead-lettered, and which queue it came from. */
export interface DeadLetter {
  readonly queue: string;
  readonly reason: string;
  readonly error: string;
  readonly diedAt: Date;
}

/** The result of verifying a signature. */
export interface Signer {
  /** The user for whom the key is registered, or its name among the trusted keys. */
  readonly name: string;
  readonly keyId: string;
  /** Unique for each signature. Store it under a unique key to detect a message that is sent twice. */
  readonly nonce: string;
  /** By the sender's clock. */
  readonly signedAt: Date;
}

export interface VerifyOptions {
  /** For a copy from a topic or a moved message, the queue that it was sent to. */
  signedFor?: string;
}

export class Received {
  readonly queue: string;
  readonly id: string;
  readonly body: Buffer;
  readonly label: string;
  readonly correlationId: Buffer;
  readonly responseQueue: string | null;
  readonly priority: number;
  readonly headers: ReadonlyMap<string, Buffer>;
  /** The order key with which the message was sent. */
  readonly key: string | null;
  /** The number of failures that the message has caused. */
  readonly attempts: number;
  /** The number of deliveries that failed for an unknown reason, such as an exception or a timeout. */
  readonly abandoned: number;
  /** How often the message has returned to its queue, for any reason. A restart of the server resets it. */
  readonly deliveries: number;
  /** Whether the message may have been delivered before. */
  readonly redelivered: boolean;
  readonly sentAt: Date;
  readonly arrivedAt: Date;
  /** The time for which the message was scheduled. */
  readonly deliverAt: Date | null;
  readonly deadLetter: DeadLetter | null;
  /** The event, such as "Receive", if this is an acknowledgment. `correlationId` then has the message's ID. */
  readonly acknowledgmentClass: string | null;
  /** MSMQ's number of that class. */
  readonly classNumber: number | null;
  /** The topic that has made this copy of a message. */
  readonly topic: string | null;
  readonly #answer: wire.Received;
  /** Unlike `headers`, these have every value of a repeated name, which a signature covers. */
  readonly #properties: wire.Properties;

  /** @internal */
  constructor(answer: wire.Received) {
    const { properties = draftOf("", "").properties, deadLetter: dead } = answer;
    this.#answer = answer;
    this.#properties = properties;
    this.queue = answer.queue;
    this.id = answer.id;
    this.body = answer.body;
    this.label = properties.label;
    this.correlationId = properties.correlationId;
    this.responseQueue = properties.responseQueue || null;
    this.priority = properties.priority ?? DEFAULT_PRIORITY;
    this.headers = new Map(properties.extension.map(({ name, value }) => [name, value]));
    this.key = answer.orderKey || null;
    this.attempts = answer.attempts;
    this.abandoned = answer.abandoned;
    this.deliveries = answer.deliveries;
    this.redelivered = answer.deliveries + answer.attempts + answer.abandoned > 0 || answer.maybeRedelivered;
    this.sentAt = new Date(answer.sentAtMs);
    this.arrivedAt = new Date(answer.arrivedAtMs);
    this.deliverAt = dateOf(answer.deliverAtMs);
    this.deadLetter = dead
      ? { queue: dead.queue, reason: dead.reason, error: dead.error, diedAt: new Date(dead.deadAtMs) }
      : null;
    this.acknowledgmentClass = answer.acknowledgmentClass || null;
    this.classNumber = answer.acknowledgmentClass ? answer.classNumber : null;
    this.topic = answer.topic || null;
  }

  /** The position in the queue. A smaller one is delivered earlier. */
  get place(): bigint {
    const { band = 0, sequence = 0n } = this.#answer.key ?? {};
    return (BigInt(band) << BigInt(SEQUENCE_BITS)) | sequence;
  }

  /** The body as text. Throws if it is not UTF-8. */
  get text(): string {
    if (this.encryptedFor) {
      throw new BadEncryption(`encrypted for key ${this.encryptedFor}; call decrypt with that key`);
    }
    if (!isUtf8(this.body)) {
      throw new TypeError(`the body of ${this.id} is not UTF-8; use body`);
    }
    return this.body.toString();
  }

  /** The ID of the key that the body is encrypted to. */
  get encryptedFor(): string | null {
    return recipientOf(this.#properties.extension);
  }

  /** Parses the body as JSON, which may begin with a byte order mark. */
  json(): unknown {
    return JSON.parse(this.text.replace(/^\uFEFF/, ""));
  }

  /** Without this, `JSON.stringify` would show no headers. */
  toJSON(): object {
    return Object.assign({}, this, { headers: Object.fromEntries(this.headers) });
  }

  /** Returns the signer, or throws `BadSignature`. `Handfast.verify` uses the server's registered keys instead. */
  verify(trusted: TrustedKeys, options: VerifyOptions = {}): Signer {
    if (!(trusted instanceof TrustedKeys)) {
      throw new TypeError(`verify takes TrustedKeys, not ${typeOf(trusted)}; see TrustedKeys.read`);
    }
    const { keyId } = this.signature();
    const found = trusted.find(keyId);
    if (!found) {
      throw new BadSignature(`key ${keyId} is not trusted`);
    }
    return this.verifyWith(...found, options);
  }

  /** Returns the plaintext, or throws `BadEncryption`. This does not show who has sent it, so verify it first. */
  decrypt(key: PrivateKey, ...others: PrivateKey[]): Buffer {
    const keys = [key, ...others].map((each) => asPrivateKey("key", each));
    return decrypt(this.#wholeBody(), this.#properties.extension, keys);
  }

  /**
   * Returns a message to send, with the same body, properties and key, but without time limits and delivery options.
   * A request without a correlation ID gets its own ID as one, so that the reply still finds its caller.
   */
  toMessage(): Message {
    return {
      body: this.#wholeBody(),
      label: this.label,
      correlationId: this.correlationId.length === 0 && this.responseQueue ? this.id : this.correlationId,
      responseQueue: this.responseQueue ?? undefined,
      priority: this.priority,
      headers: this.#properties.extension.map(({ name, value }) => [name, value] as const),
      key: this.key ?? undefined,
    };
  }

  /** @internal */
  signature(): Signature {
    return signatureOf(this.#properties.extension);
  }

  /** @internal */
  verifyWith(name: string, key: PublicKey, options: VerifyOptions): Signer {
    const signedFor = optional("signedFor", asOptions("verify", options, ["signedFor"]).signedFor, asQueue);
    const [signature, queue] = [this.signature(), signedFor ?? this.queue.replace(/\+(?:later|journal)$/, "")];
    const message = { queue, properties: this.#properties, body: this.#wholeBody(), orderKey: this.key ?? "" };
    checkSignature(signature, key, { ...message, reservedId: "", sendRow: 0 });
    const signedAt = new Date(Math.min(Number(signature.time), TIME_MAX));
    return { name, keyId: key.id, nonce: signature.nonce, signedAt };
  }

  #wholeBody(): Buffer {
    if (this.body.length < this.#answer.bodyLength) {
      throw new TypeError("the body of this message is truncated; peek without bodyBytes");
    }
    return this.body;
  }
}

/** A message that is still in its queue. `body` is truncated if the peek has limited it. */
export class Peeked extends Received {
  /** The length of the whole body. */
  readonly bodyLength: number;
  /** The transaction that has locked the message. */
  readonly heldBy: string | null;

  /** @internal */
  constructor(answer: wire.Received) {
    super(answer);
    this.bodyLength = answer.bodyLength;
    this.heldBy = answer.heldBy || null;
  }
}

/** Returns a place as the command line shows it: the priority and a sequence number, such as "3.17". */
export function formatPlace(place: bigint): string {
  const { band, sequence } = asPlace("place", place);
  return `${PRIORITY_MAX - band}.${sequence}`;
}

/** The reverse of `formatPlace`. */
export function parsePlace(text: string): bigint {
  const [, priority, sequence] = /^([0-7])\.(\d{1,20})$/.exec(text) ?? [];
  if (!priority || !sequence || BigInt(sequence) >> BigInt(SEQUENCE_BITS) > 0n) {
    throw new RangeError(`${JSON.stringify(text)} is not the place of a message, such as "3.17"`);
  }
  return (BigInt(PRIORITY_MAX - Number(priority)) << BigInt(SEQUENCE_BITS)) | BigInt(sequence);
}

export function asPlace(name: string, value: unknown): wire.MessageKey {
  if (typeof value !== "bigint") {
    throw new TypeError(`${name} must be the place of a message, which is a bigint, not ${typeOf(value)}`);
  }
  const band = asBand(name, Number(value >> BigInt(SEQUENCE_BITS)));
  return { queue: 0, band, sequence: BigInt.asUintN(SEQUENCE_BITS, value) };
}

function asBand(name: string, band: number): number {
  if (band < 0 || band > PRIORITY_MAX) {
    throw new RangeError(`${name} is not the place of a message`);
  }
  return band;
}

export function asReceived(name: string, value: unknown): Received {
  if (!(value instanceof Received)) {
    throw new TypeError(`${name} must be a received message, not ${typeOf(value)}`);
  }
  return value;
}

export function dateOf(milliseconds: number | undefined): Date | null {
  return milliseconds === undefined ? null : new Date(milliseconds);
}
