// Encodes and decodes the protocol's messages by their generated layouts. Unknown fields are skipped.
import { LAYOUTS } from "../generated/wire.js";

/** A message to encode, in which any field can be left out. */
export type Init<T> = T extends Buffer | string | number | bigint | boolean | undefined
  ? T
  : T extends (infer Item)[]
    ? Init<Item>[]
    : { [Name in keyof T]?: Init<T[Name]> };

type Fields = Record<string, unknown>;

interface Field {
  name: string;
  kind: string;
  presence: string;
  /** The field's number and wire type. */
  tag: number;
}

interface Layout {
  byName: Map<string, Field>;
  byTag: Map<number, Field>;
  defaults: Fields;
  lists: string[];
}

const [VARINT, FIXED64, DELIMITED, FIXED32] = [0, 1, 2, 5];
const VARINT_BYTES_MAX = 10;
const VARINTS = ["number", "bigint", "boolean"];
const DEFAULTS: Fields = { number: 0, bigint: 0n, boolean: false, string: "", Buffer: Buffer.alloc(0) };

const layouts = new Map<string, Layout>();

function layoutOf(message: string): Layout {
  let layout = layouts.get(message);
  if (!layout) {
    const fields = (LAYOUTS[message] ?? []).map(([number, name, kind, presence]) => {
      return { name, kind, presence, tag: number * 8 + (VARINTS.includes(kind) ? VARINT : DELIMITED) };
    });
    const plain = fields.filter((field) => field.presence === "plain");
    layout = {
      byName: new Map(fields.map((field) => [field.name, field])),
      byTag: new Map(fields.map((field) => [field.tag, field])),
      defaults: Object.fromEntries(plain.map((field) => [field.name, DEFAULTS[field.kind]])),
      lists: fields.filter((field) => field.presence === "repeated").map((field) => field.name),
    };
    layouts.set(message, layout);
  }
  return layout;
}

class Writer {
  #buffer = Buffer.allocUnsafe(256);
  #at = 0;

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#at);
  }

  /** Writes the length and the fields. One byte is left for the length, and the fields move if it needs more. */
  message(name: string, value: Fields): void {
    this.#varint(0);
    const begin = this.#at;
    const { byName } = layoutOf(name);
    for (const key in value) {
      const [field, given] = [byName.get(key), value[key]];
      if (!field) {
        throw new TypeError(`${name} has no field ${key}`);
      }
      if (Array.isArray(given)) {
        for (const item of given) {
          this.#field(field, item);
        }
      } else if (field.presence === "optional" ? given !== undefined : given) {
        this.#field(field, given);
      }
    }
    const length = this.#at - begin;
    const extra = Math.max(0, Math.ceil((32 - Math.clz32(length)) / 7) - 1);
    if (extra > 0) {
      this.#reserve(extra);
      this.#buffer.copyWithin(begin + extra, begin, this.#at);
    }
    this.#at = begin - 1;
    this.#varint(length);
    this.#at += length;
  }

  #field({ tag, kind }: Field, value: unknown): void {
    this.#varint(tag);
    if (typeof value === "bigint") {
      let rest = value;
      this.#reserve(VARINT_BYTES_MAX);
      for (; rest > 0x7fn; rest >>= 7n) {
        this.#buffer[this.#at++] = Number(rest & 0x7fn) | 0x80;
      }
      this.#varint(Number(rest));
    } else if (typeof value === "string" || value instanceof Buffer) {
      const length = Buffer.byteLength(value);
      this.#varint(length);
      this.#reserve(length);
      this.#at += typeof value === "string" ? this.#buffer.write(value, this.#at) : value.copy(this.#buffer, this.#at);
    } else if (typeof value === "object") {
      this.message(kind, value as Fields);
    } else {
      this.#varint(Number(value));
    }
  }

  #varint(value: number): void {
    let rest = value;
    this.#reserve(VARINT_BYTES_MAX);
    for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) {
      this.#buffer[this.#at++] = rest % 0x80 | 0x80;
    }
    this.#buffer[this.#at++] = rest;
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(Math.max(2 * this.#buffer.length, this.#at + bytes + 256));
      this.#buffer.copy(larger);
      this.#buffer = larger;
    }
  }
}

class Reader {
  at = 0;

  constructor(private readonly buffer: Buffer) {}

  message(name: string, end: number): Fields {
    const { byTag, defaults, lists } = layoutOf(name);
    const fields: Fields = Object.assign({}, defaults);
    for (const list of lists) {
      fields[list] = [];
    }
    while (this.at < end) {
      const tag = this.varint();
      const field = byTag.get(tag);
      if (!field) {
        this.#skip(tag % 8);
      } else if (field.presence === "repeated") {
        (fields[field.name] as unknown[]).push(this.#value(field.kind, end));
      } else {
        fields[field.name] = this.#value(field.kind, end);
      }
    }
    if (this.at > end) {
      throw new RangeError("a field is longer than its message");
    }
    return fields;
  }

  varint(): number {
    for (let [value, factor] = [0, 1]; factor < 2 ** 70; factor *= 0x80) {
      const byte = this.buffer.readUInt8(this.at++);
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        return value;
      }
    }
    throw new RangeError("a number is too long");
  }

  #value(kind: string, limit: number): unknown {
    const begin = this.at;
    const number = this.varint();
    if (kind === "number" || kind === "boolean") {
      return kind === "number" ? number : number !== 0;
    }
    if (kind === "bigint") {
      if (Number.isSafeInteger(number)) {
        return BigInt(number);
      }
      return this.buffer.subarray(begin, this.at).reduceRight((high, byte) => (high << 7n) | BigInt(byte & 0x7f), 0n);
    }
    const [start, end] = [this.at, this.at + number];
    if (end > limit) {
      throw new RangeError("a field is longer than its message");
    }
    if (kind !== "string" && kind !== "Buffer") {
      return this.message(kind, end);
    }
    this.at = end;
    // A copy, so that one message does not keep the data of a whole batch in memory.
    return kind === "string" ? this.buffer.toString("utf8", start, end) : Buffer.from(this.buffer.subarray(start, end));
  }

  #skip(type: number): void {
    if (type === VARINT || type === DELIMITED) {
      const number = this.varint();
      this.at += type === DELIMITED ? number : 0;
    } else if (type === FIXED32 || type === FIXED64) {
      this.at += type === FIXED32 ? 4 : 8;
    } else {
      throw new RangeError(`wire type ${type} is unknown`);
    }
  }
}

/** Returns the message with its length before it. */
export function encode(name: string, value: object): Buffer {
  const writer = new Writer();
  writer.message(name, value as Fields);
  return writer.bytes;
}

/** Splits a stream into messages that each have their length before them. */
export class Decoder<T> {
  #chunks: Buffer[] = [];
  #missing = 0;

  constructor(
    private readonly name: string,
    private readonly bytesMax: number,
  ) {}

  /** Returns the messages that this chunk completes. Throws a `RangeError` if one is malformed. */
  push(chunk: Buffer): T[] {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    if (this.#missing > 0) {
      return [];
    }
    const data = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    const [reader, messages] = [new Reader(data), [] as T[]];
    let taken = 0;
    this.#missing = 0;
    while (hasVarint(data, taken)) {
      const length = reader.varint();
      if (length > this.bytesMax) {
        throw new RangeError(`a message has ${length} bytes`);
      }
      if (reader.at + length > data.length) {
        this.#missing = reader.at + length - data.length;
        break;
      }
      messages.push(reader.message(this.name, reader.at + length) as T);
      taken = reader.at;
    }
    this.#chunks = taken < data.length ? [data.subarray(taken)] : [];
    return messages;
  }
}

function hasVarint(data: Buffer, at: number): boolean {
  return data.length - at >= VARINT_BYTES_MAX || data.subarray(at).some((byte) => byte < 0x80);
}
