// A private server process on a loopback port, with its data in a temporary directory.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { ignore, within } from "../concurrency.js";
import { HandfastError, textOf } from "../errors.js";
import type { TestDatabase } from "./databases.js";

const STARTED_WITHIN = 60_000;
const HOW_TO_FIND = "put handfast on the PATH, name it in HANDFAST_PROGRAM, or set HANDFAST_TEST_SERVER";

export interface ServerProcess {
  url: string;
  stop(): Promise<void>;
}

export async function startProcess(databases: readonly TestDatabase[]): Promise<ServerProcess> {
  const program = (process.env.HANDFAST_PROGRAM ?? "") || "handfast";
  const directory = mkdtempSync(join(tmpdir(), "handfast-test-"));
  const env = { ...inherited(), HANDFAST_FOR_TESTS: "true", HANDFAST_SECRETS: writeSecrets(directory, databases) };
  const words = ["serve", "--data", join(directory, "data"), "--listen", "127.0.0.1:0", "--reserve", "256MiB"];
  const log = openSync(join(directory, "log"), "w");
  const child = spawn(program, words, { env, stdio: ["ignore", "pipe", log] });
  closeSync(log);
  const [output, exit] = [child.stdout as Socket, once(child, "exit")];
  const remove = (): void => {
    process.off("exit", remove);
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  const stop = async (): Promise<void> => {
    child.ref();
    child.kill("SIGKILL");
    await exit.catch(ignore);
    remove();
  };
  // A test that never closes its server neither hangs nor leaves it behind.
  process.on("exit", remove);
  try {
    const failed = exit.then(() => Promise.reject(new Error(readFileSync(join(directory, "log"), "utf8").trim())));
    const ready = Promise.race([once(createInterface({ input: output }), "line"), failed]);
    const [line] = (await within(ready, STARTED_WITHIN, () => new Error("it is not ready after a minute"))) as [string];
    child.unref();
    output.unref();
    return { url: line.slice(line.indexOf("http://")), stop };
  } catch (cause) {
    await stop();
    const remedy = child.pid === undefined ? `; ${HOW_TO_FIND}` : "";
    throw new HandfastError(`${program} does not start: ${textOf(cause)}${remedy}`, { cause });
  }
}

/** Omits the developer's own server settings, such as a cluster to join. */
function inherited(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^HANDFAST_(?!PASSWORD_)/.test(name)));
}

function writeSecrets(parent: string, databases: readonly TestDatabase[]): string {
  const directory = join(parent, "secrets");
  mkdirSync(directory, { mode: 0o700 });
  for (const { name, secret } of databases) {
    if (secret) {
      writeFileSync(join(directory, name), secret, { mode: 0o600 });
    }
  }
  return directory;
}
