// The parts of the client that need no server, against the shared test vectors where there are some.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parseLocation } from "../src/connection/addresses.js";
import { Decoder, encode } from "../src/connection/protobuf.js";
import { open } from "../src/crypto/hpke.js";
import type * as wire from "../src/generated/wire.js";
import { formatPlace, parsePlace, PrivateKey, PublicKey, Received, TrustedKeys } from "../src/index.js";
import { translate } from "../src/names.js";

interface NameVectors {
  host: string;
  translated: { name: string; queues: string[] }[];
}

interface CryptoVectors {
  keys: Record<"shop" | "bank" | "payroll", { private: string; public: string }>;
  hpke: Record<"private" | "info" | "enc" | "ct" | "aad" | "pt", string>;
  messages: {
    name: string;
    queue: string;
    signed_for?: string;
    message: Record<"body" | "label" | "correlation_id", string> &
      Record<"key" | "response_queue", string | null> & { priority: number; headers: [string, string][] };
    verify?: { error?: string; signer?: string };
    decrypt?: { error?: string; body?: string };
  }[];
}

function vectors(name: string): unknown {
  return JSON.parse(readFileSync(new URL(`../../../conformance/vectors/${name}.json`, import.meta.url), "utf8"));
}

function decode(name: string, bytes: Buffer): unknown {
  return new Decoder(name, 1 << 20).push(bytes)[0];
}

const containing = (text: string) => (error: Error) => error.message.includes(text);

test("the generated code is that of the .proto file", () => {
  const read = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");
  const definitions = read("../../../../protocol/wire/proto/handfast.proto").replace(/\/\/.*|\s/g, "");
  const digest = createHash("sha256").update(definitions).digest("hex");
  const generated = read("../../src/generated/wire.ts");
  assert.ok(generated.includes(digest), "wire.ts is out of date; run the command in its first line");
});

test("MSMQ's names are translated as the vectors say", () => {
  const { host, translated } = vectors("names") as NameVectors;
  for (const { name, queues } of translated) {
    assert.deepEqual(translate(name, host), queues, name);
  }
});

test("signatures and ciphertexts are judged as the vectors say", () => {
  const { keys, messages } = vectors("crypto") as CryptoVectors;
  const [shop, bank] = [PublicKey.fromPem(keys.shop.public), PublicKey.fromPem(keys.bank.public)];
  const trusted = new TrustedKeys({ shop, bank });
  const bytes = (base64: string): Buffer => Buffer.from(base64, "base64");
  for (const { name, queue, signed_for: signedFor, message, verify, decrypt } of messages) {
    const properties = {
      ...{ label: message.label, correlationId: bytes(message.correlation_id), priority: message.priority },
      responseQueue: message.response_queue,
      extension: message.headers.map(([name, value]) => ({ name, value: bytes(value) })),
    };
    const answer = encode("Received", { queue, properties, body: bytes(message.body), orderKey: message.key });
    const received = new Received(decode("Received", answer) as wire.Received);
    const signer = (): string => received.verify(trusted, { signedFor }).name;
    const plaintext = (): string => received.decrypt(PrivateKey.fromPem(keys.payroll.private)).toString("base64");
    for (const [call, result, error] of [
      [signer, verify?.signer, verify?.error],
      [plaintext, decrypt?.body, decrypt?.error],
    ] as const) {
      if (error !== undefined) {
        assert.throws(call, containing(error), name);
      } else if (result !== undefined) {
        assert.equal(call(), result, name);
      }
    }
  }
});

test("the vector of RFC 9180 is opened", () => {
  const { hpke } = vectors("crypto") as CryptoVectors;
  const hex = (text: string): Buffer => Buffer.from(text, "hex");
  const opened = open(PrivateKey.fromPem(hpke.private), hex(hpke.info), hex(hpke.enc + hpke.ct), hex(hpke.aad));
  assert.deepEqual(opened, hex(hpke.pt));
});

test("messages are decoded whole, wherever the stream is cut", () => {
  // These lengths lie around those at which the length of a field or of the message needs another byte.
  const lengths = [0, 114, 115, 127, 128, 16_369, 16_370, 16_384];
  const sent = lengths.map((length) => ({ body: 2n ** 64n - 1n, bytes: Buffer.alloc(length, 7), rejected: false }));
  const stream = Buffer.concat(sent.map((message) => encode("StageBody", message)));
  for (const size of [1, 2, 129, stream.length]) {
    const [decoder, found] = [new Decoder("StageBody", 1 << 20), [] as unknown[]];
    for (let at = 0; at < stream.length; at += size) {
      found.push(...decoder.push(stream.subarray(at, at + size)));
    }
    assert.deepEqual(found, sent);
  }
});

test("an unknown field is skipped, and a malformed message is refused", () => {
  assert.deepEqual(decode("Staged", Buffer.from([6, 0x7a, 2, 9, 9, 0x08, 5])), { body: 5n });
  for (const bytes of [[2, 0x7a, 9], [1, 0x0f], [0xff, 0xff, 0x7f], Array<number>(11).fill(0x80)]) {
    assert.throws(() => decode("Staged", Buffer.from(bytes)), RangeError);
  }
});

test("places sort in delivery order and have the command line's text", () => {
  const texts = ["7.18446744073709551615", "3.9", "3.17", "0.0"];
  const sorted = texts.toReversed().map(parsePlace).sort((one, other) => (one < other ? -1 : 1));
  assert.deepEqual(sorted.map(formatPlace), texts);
  assert.throws(() => parsePlace("3.18446744073709551616"), RangeError);
});

test("a URL is parsed, and no error shows its password", () => {
  const { addresses, fingerprint } = parseLocation(`https://Alpha:1,[::1]:2,alpha:1#sha256:${"A".repeat(64)}`);
  assert.deepEqual(addresses.map(({ url }) => url), ["https://alpha:1", "https://[::1]:2"]);
  assert.equal(fingerprint, `sha256:${"a".repeat(64)}`);
  for (const url of ["alpha:1801", "ftp://me:secret@alpha", "http://me:secret@alpha/path", "http://alpha:1,beta"]) {
    assert.throws(() => parseLocation(url), { name: "TypeError", message: /^(?!.*secret)/ });
  }
});
