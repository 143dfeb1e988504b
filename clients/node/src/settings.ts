// Converts the settings of a queue to the syntax of the command line. The server validates names and values.
import { asMilliseconds, asText, isPlainObject, typeOf } from "./arguments.js";
import { PublicKey } from "./crypto/keys.js";
import type { Setting } from "./generated/wire.js";
import { asQueue } from "./names.js";

/**
 * The flags of `handfast queue create` in camel case, such as `{ maxFailures: 3, quota: "1GiB", order: "key" }`. A
 * duration can be a number of milliseconds, and null removes a limit.
 */
export type QueueSettings = Readonly<Record<string, string | number | boolean | PublicKey | null | undefined>>;

const DURATIONS = ["retry", "ttbr", "ttrq", "journal"];
const CLEARED: Record<string, string> = { label: "", type: "", deadLetter: "dead-letter" };

export function asSettings(settings: QueueSettings): Setting[] {
  if (!isPlainObject(settings)) {
    throw new TypeError(`the settings of a queue must be an object, not ${typeOf(settings)}`);
  }
  return Object.entries(settings)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ({ name: name.replace(/[A-Z]/g, "-$&").toLowerCase(), value: textOf(name, value) }));
}

function textOf(name: string, value: unknown): string {
  if (value === null) {
    return CLEARED[name] ?? "none";
  }
  if (value instanceof PublicKey) {
    return value.der.toString("base64");
  }
  if (typeof value === "number" && DURATIONS.includes(name)) {
    return `${asMilliseconds(name, value)}ms`;
  }
  if (typeof value === "number" || typeof value === "boolean") {
    return String(value);
  }
  return name === "deadLetter" ? asQueue(name, value) : asText(name, value);
}
