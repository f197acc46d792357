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

interface Example {
  readonly title: string;
  /** The code of each block, and what the block must print. */
  readonly blocks: { code: string; output: string }[];
}

/** A block that begins with an import starts a program, and any other block continues the program above it. */
const examples: Example[] = [];
for (const section of page.split(/\n#+ /)) {
  for (const [, code = "", output = ""] of section.matchAll(/```js\n([\s\S]*?)```\n(?:```text\n([\s\S]*?)```)?/g)) {
    if (code.startsWith("import ")) examples.push({ title: section.slice(0, section.indexOf("\n")), blocks: [] });
    examples.at(-1)?.blocks.push({ code, output });
  }
}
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
  const blocks = examples.flatMap((example) => example.blocks);
  const missing = calls.filter((call) => !blocks.some(({ code }) => code.includes(call)));
  assert.deepEqual(missing, []);
  assert.equal(blocks.length, page.split("```js\n").length - 1);
  assert.equal(blocks.filter(({ output }) => output).length, page.split("```text\n").length - 1);
});

for (const { title, blocks } of examples) {
  test(`example: ${title}`, async () => {
    writeFileSync(join(directory, "main.js"), blocks.map(({ code }) => code).join('process.stdout.write("\\0");\n'));
    const env = { ...process.env, MOBULA_ADDRESS: cluster.address, FORCE_COLOR: "0" };
    const { stdout } = await promisify(execFile)(process.execPath, ["main.js"], {
      cwd: directory,
      env,
      timeout: 120_000,
    });
    assert.deepEqual(
      stdout.split("\0"),
      blocks.map(({ output }) => output),
    );
  });
}
