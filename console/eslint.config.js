// Lints the console and its scripts, except for the older files that .prettierignore lists.
import { readFileSync } from "node:fs";
import js from "@eslint/js";
import svelte from "eslint-plugin-svelte";
import globals from "globals";
import typescript from "typescript-eslint";

const lines = readFileSync(new URL(".prettierignore", import.meta.url), "utf8").split("\n");
const ignores = lines.filter((line) => line.startsWith("/")).map((line) => line.slice(1));

export default [
  { ignores },
  js.configs.recommended,
  ...typescript.configs.recommended,
  ...svelte.configs.recommended,
  // The scripts in e2e run in Node, and hand functions to a browser.
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
  { files: ["**/*.svelte", "**/*.svelte.ts"], languageOptions: { parserOptions: { parser: typescript.parser } } },
];
