// Starts a temporary Handfast server, PostgreSQL and MariaDB, with the conformance suite's code for the databases.
// PostgreSQL is also the ODBC data source `postgres`.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Worker, type Handfast } from "../src/index.js";

const DATABASES = `
import contextlib, sys, private_servers
mariadb = private_servers.mariadb if sys.argv[1] == "true" else contextlib.nullcontext
with private_servers.postgres() as url, mariadb() as port:
    driver = private_servers.odbc_driver("psqlodbcw.so")
    print(url, f"mysql://app@127.0.0.1:{port}/shop", driver, flush=True)
    sys.stdin.read()`;

export interface Servers {
  url: string;
  /** The URL of each database, by the name under which it is registered. */
  databases: Record<"postgres" | "mariadb" | "sqlite", string>;
  /** Runs a command of the program, and returns its output. */
  run(...words: string[]): string;
  /** Kills Handfast, and starts it with the same data and address. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

export async function eventually(condition: () => unknown): Promise<void> {
  const until = Date.now() + 60_000;
  while (!(await condition())) {
    assert(Date.now() < until, "the condition has not come true within a minute");
    await sleep(10);
  }
}

/** Returns a worker, and the lines of its log. */
export function loggingWorker(client: Handfast): [Worker, string[]] {
  const log: string[] = [];
  const note = (text: string): unknown => log.push(text);
  return [new Worker(client, { logger: { info: note, warn: note, error: note } }), log];
}

async function firstWords(output: NodeJS.ReadableStream): Promise<string[]> {
  for await (const line of createInterface({ input: output })) {
    return line.split(" ");
  }
  throw new Error("a server has not started");
}

/** Starts Handfast alone. Its `odbc.ini` is in `directory`, which is deleted with it. */
export async function startServer(): Promise<Omit<Servers, "databases"> & { directory: string }> {
  const program = process.env.HANDFAST_PROGRAM;
  assert(program, "set HANDFAST_PROGRAM to the path of the handfast program");
  const directory = mkdtempSync(join(tmpdir(), "handfast-node-"));
  const serve = ["serve", "--data", join(directory, "data"), "--name", "hub"];
  const env = { ...process.env, ODBCINI: join(directory, "odbc.ini"), ODBCSYSINI: directory };
  const listen = (address: string) =>
    spawn(program, [...serve, "--listen", address], { env, stdio: ["ignore", "pipe", "ignore"] });
  let server = listen("127.0.0.1:0");
  let exit = once(server, "exit");
  const kill = async (): Promise<void> => {
    server.kill("SIGKILL");
    await exit;
  };
  const stop = async (): Promise<void> => {
    await kill();
    rmSync(directory, { recursive: true });
  };
  const [, , url = ""] = await firstWords(server.stdout).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  const run = (...words: string[]): string =>
    execFileSync(program, ["--server", url, ...words], { env, encoding: "utf8", stdio: "pipe" });
  const restart = async (): Promise<void> => {
    await kill();
    server = listen(new URL(url).host);
    exit = once(server, "exit");
    await firstWords(server.stdout);
  };
  return { url, directory, run, restart, stop };
}

export async function startServers({ hasMariadb = true } = {}): Promise<Servers> {
  const server = await startServer();
  const suite = fileURLToPath(new URL("../../../conformance", import.meta.url));
  const words = ["-B", "-c", DATABASES, String(hasMariadb)];
  const python = spawn("python3", words, { cwd: suite, stdio: ["pipe", "pipe", "inherit"] });
  const exit = once(python, "exit");
  const stop = async (): Promise<void> => {
    python.stdin.end();
    await Promise.all([exit, server.stop()]);
  };
  try {
    const [postgres = "", mariadb = "", driver = ""] = await firstWords(python.stdout);
    const place = `Servername=127.0.0.1\nPort=${new URL(postgres).port}\nUsername=handfast\nDatabase=postgres`;
    writeFileSync(join(server.directory, "odbc.ini"), `[postgres]\nDriver=${driver}\n${place}\n`);
    return { ...server, databases: { postgres, mariadb, sqlite: `sqlite:${join(server.directory, "shop.db")}` }, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
