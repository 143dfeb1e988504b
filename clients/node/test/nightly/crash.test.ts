import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { startServers } from "../servers.js";

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

const PROGRAMS = {
  "a program with Knex and within": "knex",
  "a worker with Knex and within": "worker knex",
  "a worker with join and prefetch": "worker",
};

for (const [title, words] of Object.entries(PROGRAMS)) {
  test(`${title} survives kills`, async (t) => {
    const servers = await startServers({ hasMariadb: false });
    t.after(() => servers.stop());
    const [program, directory] = [`node '${pathOf("../crash-worker.js")}' ${words}`, pathOf("crash-test")];
    rmSync(directory, { recursive: true, force: true });
    const load = ["--workers", "4", "--kills", process.env.HANDFAST_KILLS ?? "500"];
    const places = ["--database", servers.databases.postgres, "--dir", directory];
    assert.match(servers.run("crash-test", "--program", program, ...load, ...places), /Everything holds/);
  });
}
