import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import * as handfast from "../src/index.js";

function evaluate(program: string, ...flags: string[]): string {
  const words = [...flags, "--input-type=commonjs", "--eval", program];
  return execFileSync(process.execPath, words, { cwd: new URL("../..", import.meta.url), encoding: "utf8" }).trim();
}

test("a require that cannot load ES modules gets the whole package", () => {
  const names = evaluate('console.log(Object.keys(require("handfast")).sort().join())', "--no-require-module");
  assert.equal(names, Object.keys(handfast).join());
});

test("any other require gets the same classes as import", () => {
  const program = 'import("handfast").then(({ Refused }) => console.log(Refused === require("handfast").Refused))';
  assert.equal(evaluate(program), "true");
});
