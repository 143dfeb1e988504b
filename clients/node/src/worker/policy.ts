// The worker's policy, as pure functions that follow the vectors in clients/conformance/vectors.

/** "delayed": nothing has counted, and the server spaces the retries. "outage": any other failure without a count. */
export type Ending = "done" | "delayed" | "outage";

/** What a consumer does next, and what it remembers of its latest transactions. */
export interface Action {
  kind: "receive" | "pause" | "fail";
  /** The longest pause in milliseconds, or 0. */
  pause: number;
  /** The outages since the last transaction that was done. */
  failures: number;
}

export const RECEIVE: Action = { kind: "receive", pause: 0, failures: 0 };
export const [PAUSE_MIN, PAUSE_MAX] = [100, 5_000];
/** So many failures in a row end a run with `untilEmpty`, and one whose adapter seems blocked. */
export const FAILURES_MAX = 5;
/** A delayed message ends it after this time without a success. */
const DELAYED_FOR_MAX = 15_000;

/** `isOtherMessage`: the server has let another message pass the one that failed last. */
export function nextAction(
  last: Action, ending: Ending, isOtherMessage: boolean, untilEmpty: boolean, delayedFor = 0,
): Action {
  if (ending === "done") {
    return RECEIVE;
  }
  if (ending === "delayed") {
    return { ...last, kind: untilEmpty && delayedFor >= DELAYED_FOR_MAX ? "fail" : "receive", pause: 0 };
  }
  const failures = last.failures + 1;
  if (untilEmpty && failures >= FAILURES_MAX) {
    return { kind: "fail", pause: 0, failures };
  }
  const doubled = last.kind === "pause" && !isOtherMessage ? 2 * last.pause : PAUSE_MIN;
  return { kind: "pause", pause: Math.min(PAUSE_MAX, doubled), failures };
}

/** Tests stretch the times below, so that sizes do not depend on the host's speed. */
export const groupTimes = { factor: 1 };

/** A group is sized for so many milliseconds of work, and for at most this share of the handler's timeout. */
const [WORK, TIMEOUT_SHARE] = [200, 0.1];
/** A group starts no call after so many times the work that it was sized for. */
const OVERRUN_MAX = 3;
const GROWTH = 4;
/** After a failure, the size regains one in a second, or in so many times the failed group's duration if longer. */
const [REGAIN_AFTER, REGAIN_AFTER_DURATIONS] = [1_000, 20];

/** How many calls share a transaction with `commitEvery`, for all consumers of a handler. Times are milliseconds. */
export interface GroupSize {
  /** The most messages for the next receive. */
  next: number;
  commitEvery: number;
  workMax: number;
  /** The messages of failed groups that have yet to run singly. */
  singles: number;
  /** What `next` is once those have run. */
  size: number;
  /** The moving average of a call's duration. */
  average: number;
  /** A failure has limited the size at this time, and the limit grows by one with each `step`. */
  ceiling: { size: number; at: number; step: number };
}

export function firstGroupSize(commitEvery: number, timeout: number): GroupSize {
  const workMax = OVERRUN_MAX * groupTimes.factor * Math.min(WORK, TIMEOUT_SHARE * timeout);
  const ceiling = { size: Infinity, at: 0, step: 1 };
  return { next: 1, commitEvery, workMax, singles: 0, size: 1, average: 0, ceiling };
}

/** Follows a transaction whose calls have taken `time`, and that has ended `at` that time. */
export function nextGroupSize(last: GroupSize, calls: number, time: number, committed: boolean, at: number): GroupSize {
  const limit = last.ceiling.size + (at - last.ceiling.at) / last.ceiling.step;
  if (calls > 1 && !committed) {
    const step = Math.max(groupTimes.factor * REGAIN_AFTER, REGAIN_AFTER_DURATIONS * time);
    const ceiling = { size: Math.min(Math.floor(calls / 2), limit), at, step };
    return { ...last, next: 1, singles: last.singles + calls, size: 1, ceiling };
  }
  let { size, average } = last;
  if (committed) {
    average += average ? (time / calls - average) / 4 : time / calls;
    const most = Math.min(last.commitEvery, last.workMax / OVERRUN_MAX / average, limit);
    size = Math.max(1, Math.floor(Math.min(most, Math.max(size, GROWTH * calls))));
  }
  const singles = calls === 1 ? Math.max(0, last.singles - 1) : last.singles;
  return { ...last, next: singles > 0 ? 1 : size, singles, size, average };
}
