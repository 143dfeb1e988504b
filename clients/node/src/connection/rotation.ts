// Follows the keys and tokens that replace each other in HANDFAST_KEY_FILE (S41).
import { Refused, Unreachable } from "../errors.js";
import { accessKey, isToken } from "./secrets.js";

const READ_INTERVAL = 1_000;
/** A renewal has no response, so it is repeated in case the server could not verify the token yet. */
const REPEATED_AFTER = 20_000;

/** The key of the environment, and the last one from its file that a server has accepted. */
export class RotatingKey {
  #accepted = "";

  /** Connects with the current key. If that is unreadable, or the server does not know it yet, uses the earlier one. */
  async connect<T>(open: (key: string, renews: boolean) => Promise<T>): Promise<T> {
    if (!process.env.HANDFAST_KEY_FILE) {
      return open(accessKey(), false);
    }
    const accepted = this.#accepted;
    let current = "";
    try {
      current = accessKey();
      const opened = await open(current, isToken(current));
      this.#accepted = current;
      return opened;
    } catch (error) {
      if (error instanceof Refused && accepted && accepted !== current) {
        return open(accepted, isToken(accepted)).catch((failure: unknown) => {
          if (failure instanceof Unreachable) {
            throw new Unreachable(`${error.message}; with the previous key: ${failure.message}`, { cause: error });
          }
          throw failure instanceof Refused ? error : failure;
        });
      }
      throw error;
    }
  }
}

/** Calls `renew` with each token that follows `first`, until the returned interval is cleared. */
export function keepRenewing(first: string, renew: (token: string) => void): NodeJS.Timeout {
  let [sent, sentAt] = [first, performance.now()];
  return setInterval(() => {
    try {
      const token = accessKey();
      if (isToken(token) && (token !== sent || performance.now() - sentAt >= REPEATED_AFTER)) {
        renew(token);
        [sent, sentAt] = [token, performance.now()];
      }
    } catch {
      // The file is being replaced, or the session is about to report its loss.
    }
  }, READ_INTERVAL).unref();
}
