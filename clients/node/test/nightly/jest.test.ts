import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { startServers } from "../servers.js";

const SPEC = `
const { connect } = require("handfast");

test("a message makes a round trip", async () => {
  const hf = await connect();
  await hf.createQueue("orders");
  await hf.send("orders", "lamp");
  expect(await hf.transaction(async (tx) => (await tx.receive("orders")).text)).toBe("lamp");
  await hf.close();
});`;

test("the package works in Jest's default mode", async (t) => {
  const servers = await startServers({ hasMariadb: false });
  t.after(() => servers.stop());
  writeFileSync(new URL("client.spec.cjs", import.meta.url), SPEC);
  // Without a transform, as for any package in node_modules.
  const words = ["exec", "--", "jest", "--transform={}", "client.spec.cjs"];
  const [cwd, env] = [new URL("../../..", import.meta.url), { ...process.env, HANDFAST_SERVER: servers.url }];
  const { status, stderr } = spawnSync("npm", words, { cwd, env, encoding: "utf8" });
  assert.equal(status, 0, stderr);
});
