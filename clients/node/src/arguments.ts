// Validates the arguments of public methods, which JavaScript callers pass unchecked. Each error names the argument.
// Types are checked without `instanceof`, because test runners make values in other realms.
import { isDate, isGeneratorFunction, isUint8Array } from "node:util/types";

/** Text is encoded as UTF-8. */
export type Bytes = string | Uint8Array;

/** `Infinity` stands for 100 years. */
const MILLISECONDS_MAX = 100 * 365 * 24 * 3_600_000;
const KEY_BYTES_MAX = 128;
export const BATCH_MAX = 1_000;

export function typeOf(value: unknown): string {
  if (value === null || typeof value !== "object") {
    return value === null ? "null" : typeof value;
  }
  return (value as { constructor?: { name: string } }).constructor?.name ?? "Object";
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeOf(value) === "Object";
}

/** Refuses an object with other properties than `known`. */
export function asOptions<T extends object>(what: string, value: T, known: readonly (keyof T & string)[]): T {
  if (!isPlainObject(value)) {
    throw new TypeError(`the options of ${what} must be an object, not ${typeOf(value)}`);
  }
  const unknown = Object.keys(value).find((name) => !(known as readonly string[]).includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`${what} has no option ${JSON.stringify(unknown)}; it takes ${known.join(", ")}`);
  }
  return value;
}

export function asText(name: string, value: unknown): string {
  if (typeof value !== "string") {
    throw new TypeError(`${name} must be a string, not ${typeOf(value)}`);
  }
  if (!value.isWellFormed()) {
    throw new TypeError(`${name} has half of a surrogate pair, which UTF-8 cannot encode`);
  }
  return value;
}

/** The server checks the syntax, but would take an empty text for no selector. */
export function asSelector(name: string, value: unknown): string {
  const selector = asText(name, value);
  if (selector.trim() === "") {
    throw new RangeError(`${name} must not be empty; leave it out to match all messages`);
  }
  return selector;
}

/** Returns a copy, so that the caller can reuse its buffer. */
export function asBytes(name: string, value: unknown): Buffer {
  if (isUint8Array(value)) {
    return Buffer.from(value);
  }
  if (typeof value !== "string") {
    throw new TypeError(`${name} must be a string or a Uint8Array, not ${typeOf(value)}`);
  }
  return Buffer.from(asText(name, value));
}

export function asFlag(name: string, value: unknown = false): boolean {
  if (typeof value !== "boolean") {
    throw new TypeError(`${name} must be a boolean, not ${typeOf(value)}`);
  }
  return value;
}

export function asMilliseconds(name: string, value: unknown): number {
  if (typeof value !== "number") {
    throw new TypeError(`${name} must be a number of milliseconds, not ${typeOf(value)}`);
  }
  if (!(value >= 0)) {
    throw new RangeError(`${name} must be 0 or more milliseconds, not ${value}`);
  }
  return Math.ceil(Math.min(value, MILLISECONDS_MAX));
}

export function asTime(name: string, value: unknown): number {
  if (!isDate(value) || Number.isNaN(value.getTime())) {
    throw new TypeError(`${name} must be a valid Date, not ${isDate(value) ? "NaN" : typeOf(value)}`);
  }
  return Math.max(0, value.getTime());
}

export function asCount(name: string, value: unknown, least: number, most: number): number {
  if (typeof value !== "number") {
    throw new TypeError(`${name} must be a number, not ${typeOf(value)}`);
  }
  if (!Number.isInteger(value) || value < least || value > most) {
    throw new RangeError(`${name} must be a whole number from ${least} to ${most}, not ${value}`);
  }
  return value;
}

export function asList<T>(name: string, value: Iterable<T>): T[] {
  const given: unknown = value;
  if (typeof given !== "object" || given === null || isUint8Array(given) || !(Symbol.iterator in given)) {
    throw new TypeError(`${name} must be an array, not ${typeOf(given)}`);
  }
  return [...value];
}

/** Returns an order key in the form of the wire, where no key is an empty one. */
export function asKey(value: unknown): Buffer {
  const key = asBytes("key", value ?? "");
  if (key.length > KEY_BYTES_MAX || (key.length === 0 && value !== undefined && value !== null)) {
    throw new RangeError(`key must have 1 to ${KEY_BYTES_MAX} bytes, not ${key.length}`);
  }
  return key;
}

/** Throws the signal's reason if it is aborted already. */
export function asSignal(value: unknown): AbortSignal | undefined {
  if (value !== undefined && !(value instanceof AbortSignal)) {
    throw new TypeError(`signal must be an AbortSignal, not ${typeOf(value)}`);
  }
  value?.throwIfAborted();
  return value;
}

export function asFunction<T>(name: string, value: T): T {
  if (typeof value !== "function") {
    throw new TypeError(`${name} must be a function, not ${typeOf(value)}`);
  }
  if (isGeneratorFunction(value)) {
    throw new TypeError(`${name} must not be a generator, because calling it runs nothing`);
  }
  return value;
}

/** Applies `convert` to an option that is set. */
export function optional<T>(name: string, value: unknown, convert: (name: string, value: unknown) => T): T | undefined {
  return value === undefined ? undefined : convert(name, value);
}
