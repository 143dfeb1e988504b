// Decides how many transactions a consumer receives ahead, so that a slow one hoards nothing (C8). It does no I/O.

export const PREFETCH_MAX = 64;
/** The transactions that are received ahead cover at most so many milliseconds of work. */
const WORK_MAX = 50;

/** It starts at 0, doubles from 1 with each commit, and returns to 0 after anything else. */
export class Depth {
  #depth = 0;
  /** The moving average of a transaction's duration. */
  #milliseconds = 0;

  constructor(private readonly most: number) {}

  noteCommit(milliseconds: number): void {
    this.#milliseconds += this.#milliseconds ? (milliseconds - this.#milliseconds) / 4 : milliseconds;
    this.#depth = Math.min(this.most, 2 * this.#depth || 1, Math.floor(WORK_MAX / this.#milliseconds));
  }

  /** A message that a receive has had to wait for has no backlog behind it. */
  noteWait(milliseconds: number): void {
    if (milliseconds > WORK_MAX) {
      this.reset();
    }
  }

  reset(): void {
    this.#depth = 0;
  }

  /** The number of transactions to ask for. It is 0 until half of the depth is used up. */
  refill(held: number): number {
    return held <= this.#depth / 2 ? this.#depth - held : 0;
  }
}
