import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { checkVersion } from "../src/node.js";
import { long } from "./framework.js";

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../", import.meta.url));

const PROGRAM = `
const square = mobula.remote("square", (x) => x * x);
async function main() {
  await mobula.init({ numCpus: 1 });
  console.log(await mobula.get(square.remote(7)));
}
main();
`;

const CHECKOUT = join(ROOT, "..", "..");
const FROM_CHECKOUT = "../mobula/clients/typescript";

type Shell = (commands: string) => Promise<string>;

/** Returns an empty directory beside the checkout, and a shell there that knows of no mobula program. */
function newcomer(t: TestContext): { directory: string; sh: Shell } {
  const home = mkdtempSync(join(tmpdir(), "mobula-package-"));
  t.after(() => rmSync(home, { recursive: true, force: true }));
  const directory = join(home, "app");
  mkdirSync(directory);
  symlinkSync(CHECKOUT, join(home, "mobula"));
  const PATH = (process.env.PATH ?? "").replaceAll(join(CHECKOUT, "bin"), "");
  const env = {
    ...process.env,
    MOBULA_BINARY: "",
    MOBULA_ADDRESS: "",
    PATH,
    npm_config_audit: "false",
    npm_config_update_notifier: "false",
  };
  return {
    directory,
    sh: async (commands) => (await run("sh", ["-ec", commands], { cwd: directory, env, timeout: 600_000 })).stdout,
  };
}

/** Does what the guide says, block by block, and compares what is printed. */
async function followGuide(directory: string, sh: Shell, packages: string): Promise<void> {
  const page = (name: string) => readFileSync(join(CHECKOUT, "docs", "typescript", name), "utf8");
  const guide = page("README.md").replace(FROM_CHECKOUT, packages);
  const save = (text: string) =>
    writeFileSync(join(directory, /^\/\/ (\S+)/.exec(text)?.[1] ?? assert.fail(`no file is named in ${text}`)), text);
  // The guide's commands compile these too.
  for (const [, text = ""] of page("reference.md").matchAll(/```ts\n([\s\S]*?)```/g)) save(text);
  let compared = 0;
  for (const [, language, text = "", output] of guide.matchAll(
    /```(sh|ts|python)\n([\s\S]*?)```\n(?:```text\n([\s\S]*?)```)?/g,
  )) {
    if (language === "ts") {
      save(text);
      continue;
    }
    if (language === "python") writeFileSync(join(directory, "main.py"), text);
    const printed = await sh(language === "sh" ? text : '"$MOBULA_PYTHON" main.py');
    if (output === undefined && language === "sh") continue;
    assert.equal(printed, output, text);
    compared++;
  }
  assert.equal(compared, guide.split("```text\n").length - 1);
}

test("the guide can be followed in an empty directory", async (t) => {
  const { directory, sh } = newcomer(t);
  await followGuide(directory, sh, FROM_CHECKOUT);
});

test(
  "and with the packed packages, which serve modules of both kinds",
  long("it follows the guide a second time"),
  async (t) => {
    const { directory, sh } = newcomer(t);
    await sh(`node ${FROM_CHECKOUT}/pack.js .`);
    await followGuide(directory, sh, "mobula-*.tgz");
    writeFileSync(join(directory, "module.mjs"), `import * as mobula from "mobula";${PROGRAM}`);
    writeFileSync(join(directory, "common.cjs"), `const mobula = require("mobula");${PROGRAM}`);
    assert.equal(await sh("node module.mjs; node common.cjs"), "49\n49\n");
    await assert.rejects(
      sh(`rm -r node_modules/mobula-*; PATH= "${process.execPath}" module.mjs`),
      /nor in the package mobula-[\s\S]*install that package/,
    );
  },
);

test("a Node.js that is too old is refused with its version", () => {
  assert.throws(() => checkVersion("v18.20.4"), {
    code: "INVALID_ARGUMENT",
    message: /needs Node.js 26 or newer, and this is v18\.20\.4/,
  });
  checkVersion("v20.0.0");
});
