// Transfers large bodies, and the bodies of large batches, in parts.
import type { Session } from "./connection/session.js";
import { Refused, Unreadable } from "./errors.js";
import { RefusalCode, type NewMessage, type Received } from "./generated/wire.js";
import type { Draft } from "./messages.js";

export const PART_BYTES = 256 << 10;
export const BODY_BYTES_MAX = 64 << 20;
/** If a send's bodies exceed this total, the largest are staged first. Small bodies are not worth a round trip. */
const [INLINE_BYTES_MAX, STAGED_BYTES_MIN] = [8 << 20, 4 << 10];
/** The server's limit on staged bytes, across all clients. */
const SEND_BYTES_MAX = 256 << 20;

/** Stages bodies until the rest fit into one request, and returns the messages for that request. */
export async function stage(session: Session, drafts: Draft[]): Promise<NewMessage[]> {
  let inline = drafts.reduce((bytes, { body }) => bytes + body.length, 0);
  if (inline > SEND_BYTES_MAX) {
    const size = `its bodies have ${inline} bytes, and the limit is ${SEND_BYTES_MAX}`;
    throw new Refused(`the send is too large: ${size}; send less at a time`, RefusalCode.TOO_LARGE);
  }
  if (inline <= PART_BYTES) {
    return drafts;
  }
  const messages: NewMessage[] = [...drafts];
  const bySize = [...drafts.entries()].sort(([, one], [, other]) => other.body.length - one.body.length);
  for (const [index, { body, ...rest }] of bySize) {
    if (body.length <= (inline > INLINE_BYTES_MAX ? STAGED_BYTES_MIN : PART_BYTES)) {
      break;
    }
    let stagedBody = 0n;
    for (let at = 0; at < body.length; at += PART_BYTES) {
      const stageBody = { body: stagedBody, bytes: body.subarray(at, at + PART_BYTES) };
      stagedBody = (await session.ask({ stageBody }, "staged")).body;
    }
    messages[index] = { ...rest, stagedBody };
    inline -= body.length;
  }
  return messages;
}

/** Sets the message's body to its first `most` bytes, and downloads them if the body is stored apart. */
export async function readBody(session: Session, message: Received, most = BODY_BYTES_MAX): Promise<void> {
  message.bodyLength = Math.max(message.bodyLength, message.body.length);
  const length = Math.min(message.bodyLength, most);
  if (message.apartBody) {
    const parts: Buffer[] = [];
    while (parts.length * PART_BYTES < length) {
      parts.push((await session.ask({ readBody: { body: message.apartBody, part: parts.length } }, "bodyPart")).bytes);
    }
    message.body = Buffer.concat(parts);
  }
  if (message.body.length < length) {
    throw new Unreadable(`a body of ${message.bodyLength} bytes came as ${message.body.length}`);
  }
  if (message.body.length > length) {
    message.body = message.body.subarray(0, length);
  }
}
