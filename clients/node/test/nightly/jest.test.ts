import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { test } from "node:test";

const SPEC = `
const { TestServer } = require("handfast/testing");
const { connect } = require("handfast");

let server;
beforeAll(async () => { server = await TestServer.start(); });
beforeEach(() => server.reset());
afterAll(() => server.close());

test("drain runs the worker of a module that was loaded anew", async () => {
  jest.resetModules();
  const { Handfast, RetryAfter, Worker } = require("handfast");
  await server.client.createQueue("orders");
  await server.client.send("orders", "lamp");
  const handle = jest.fn().mockRejectedValueOnce(new RetryAfter(60000)).mockRejectedValueOnce(new Error("a bug"));
  await expect(server.drain(new Worker(new Handfast()).handler("orders", handle))).rejects.toThrow("a bug");
});

test("a message makes a round trip", async () => {
  const hf = await connect();
  await hf.createQueue("orders");
  await hf.send("orders", "lamp");
  expect(await hf.transaction(async (tx) => (await tx.receive("orders")).text)).toBe("lamp");
  await hf.close();
});`;

test("the package works in Jest's default mode", () => {
  writeFileSync(new URL("client.spec.cjs", import.meta.url), SPEC);
  // Without a transform, as for any package in node_modules.
  const words = ["exec", "--", "jest", "--transform={}", "--testTimeout=60000", "client.spec.cjs"];
  const cwd = new URL("../../..", import.meta.url);
  const { status, stderr } = spawnSync("npm", words, { cwd, encoding: "utf8" });
  assert.equal(status, 0, stderr);
});
