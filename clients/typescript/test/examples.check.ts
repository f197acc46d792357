import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import * as mobula from "../src/index.js";
import { GO_PROGRAM, installPackage, TESTS } from "./cluster.js";

const page = readFileSync(join(TESTS, "..", "..", "..", "docs", "typescript", "examples.md"), "utf8");
const examples = page.split("\n## ").flatMap((section) => {
  const [, code, output] = /```js\n([\s\S]*?)```\n```text\n([\s\S]*?)```/.exec(section) ?? [];
  return code ? [{ title: section.slice(0, section.indexOf("\n")), code, output }] : [];
});
const directory = mkdtempSync(join(tmpdir(), "mobula-examples-"));
let cluster: mobula.TestCluster;

before(async () => {
  mkdirSync(join(directory, "node_modules"));
  installPackage(join(directory, "node_modules", "mobula"));
  symlinkSync(GO_PROGRAM, join(directory, "actors"));
  writeFileSync(join(directory, "package.json"), '{ "type": "module" }');
  cluster = await mobula.startCluster();
});
after(async () => {
  await cluster.stop();
  rmSync(directory, { recursive: true, force: true });
});

test("every exported function has an example, and every example is run", () => {
  const functions = (prefix: string, exports: object) =>
    Object.entries(exports).flatMap(([name, value]) =>
      typeof value === "function" && /^[a-z]/.test(name) ? [`${prefix}.${name}(`] : [],
    );
  const calls = [
    ...functions("mobula", mobula),
    ...functions("mobula.kv", mobula.kv),
    ...functions("mobula.metrics", mobula.metrics),
  ];
  const missing = calls.filter((call) => !examples.some(({ code }) => code.includes(call)));
  assert.deepEqual(missing, []);
  assert.equal(examples.length, page.split("```js\n").length - 1);
});

for (const { title, code, output } of examples) {
  test(`example: ${title}`, async () => {
    writeFileSync(join(directory, "main.js"), code);
    const env = { ...process.env, MOBULA_ADDRESS: cluster.address, FORCE_COLOR: "0" };
    const { stdout } = await promisify(execFile)(process.execPath, ["main.js"], {
      cwd: directory,
      env,
      timeout: 120_000,
    });
    assert.equal(stdout, output);
  });
}
