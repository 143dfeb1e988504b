import { env } from "node:process";
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

const isNightly = Boolean(env.HANDFAST_NIGHTLY);

export default defineConfig(
  { ignores: ["build", "dist", "src/generated", ...(isNightly ? [] : ["test/nightly"])] },
  js.configs.recommended,
  { rules: { "max-len": ["error", 120], curly: "error", eqeqeq: "error" } },
  {
    files: ["**/*.ts"],
    extends: [typescript.configs.strictTypeChecked],
    languageOptions: { parserOptions: { project: isNightly ? "tsconfig.nightly.json" : "tsconfig.tests.json" } },
    rules: {
      "@typescript-eslint/explicit-module-boundary-types": "error",
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: ["test", "describe"] }] },
      ],
    },
  },
);
