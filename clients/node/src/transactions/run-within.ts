// The steps of `within`: enlist, open, run the body, prepare and close. `Within` runs their SQL, and judges failures.
import { asFunction, asText } from "../arguments.js";
import { EndedByProgram, HandfastError, RolledBack } from "../errors.js";
import { BlameKind } from "../generated/wire.js";
import type { Anchor } from "./anchors.js";
import type { Execute } from "./execute.js";
import { Within } from "./within.js";
import { HAS_ENDED, type Work } from "./work.js";

/** Runs `body` in a framework's transaction, and prepares. After any error the transaction cannot commit. */
export async function runWithin<T, Handle>(
  work: Work,
  name: string,
  execute: Execute,
  body: (tx: Handle) => T | PromiseLike<T>,
  tx: Handle,
  endsAhead: boolean,
  anchor?: Anchor,
): Promise<T> {
  const earlier = work.within;
  try {
    if (work.within && !work.hasEnded) {
      work.within.watch.needsCheck = true;
      const remedy = "to retry, repeat the whole transaction of Handfast";
      throw new RolledBack(`a transaction can run within only once; ${remedy}`, work.id, { retryable: true });
    }
    asFunction("body", body);
    work.within ??= new Within(work, asText("name", name), asFunction("execute", execute), endsAhead, anchor);
    const part = work.within;
    await part.open(await work.call(() => work.turns.run(() => part.enlist())));
    // A rollback during the opening SQL may have found no marker row, and returned the messages.
    work.checkActive();
    work.rows.add(part);
    const result = await part.watch.run(async () => {
      const returned = await part.guard(() => body(tx));
      await work.rows.undoneSends;
      part.watch.needsCheck ||= (work.isBusy || work.fault !== undefined) && !part.needsClosing;
      // A probe follows this error, and could outlast the call.
      work.checkAwaited();
      return returned;
    });
    work.checkAwaited();
    const { closing, failure } = await work.call(() => prepare(work, part));
    // A program that has ended this transaction may be using the connection for other work.
    if (!work.hasEnded) {
      await (failure ? part.rejectIfGone(closing) : part.close(closing));
    }
    if (failure ?? work.hasEnded) {
      throw failure ?? new HandfastError(HAS_ENDED);
    }
    await part.commit();
    part.stage = "returned";
    return result;
  } catch (error) {
    work.fail("within", (work.lastError = error));
    // The program may go on for long, and the server's timeout would return the messages.
    if (work.within?.blame?.kind === BlameKind.REJECT && !work.hasEnded) {
      await work.newEnding()?.rollBackAhead();
    }
    // A second call leaves the session to the first, whose body may be running.
    await (earlier ? undefined : work.within?.fail(error));
    throw error;
  }
}

/** After a `failure` too, the body may have gone on after a hidden rollback, so its marker row is checked (P129). */
async function prepare(work: Work, part: Within): Promise<{ closing?: string[]; failure?: RolledBack }> {
  let closing: string[] | undefined;
  let failure: RolledBack | undefined;
  try {
    try {
      work.seal();
      part.stage = "preparing";
      closing = await work.newEnding()?.prepare(part);
    } catch (error) {
      if (!(error instanceof RolledBack) || error instanceof EndedByProgram || part.watch.needsCheck) {
        throw error;
      }
      [failure, closing] = [error, await work.newEnding()?.checkMarker()];
    }
    if (!closing && work.hasEnded) {
      await part.watch.checkOnce();
    }
    return { closing, failure };
  } finally {
    part.stage = part.stage === "preparing" ? "closing" : part.stage;
  }
}
