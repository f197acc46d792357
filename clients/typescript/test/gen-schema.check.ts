import assert from "node:assert/strict";
import { type ChildProcess, spawnSync } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { loadCompiler } from "../src/gen-schema/compiler.js";

const folder = "test/schemas";

function run(...args: string[]): { code: number | null; out: string; err: string } {
  const done = spawnSync(process.execPath, ["build/src/gen-schema/main.js", ...args], { encoding: "utf8" });
  return { code: done.status, out: done.stdout, err: done.stderr };
}

/** Compares a text with a file; where that is missing it is written, to be looked at. */
function golden(name: string, text: string): void {
  const path = `${folder}/${name}`;
  if (!existsSync(path)) {
    writeFileSync(path, text);
    assert.fail(`${path} was missing, and is written: look at it`);
  }
  assert.equal(text, readFileSync(path, "utf8"));
}

test("a module is described", () => {
  const { code, out, err } = run("--module", "./tools.js", `${folder}/tools.ts`);
  assert.deepEqual([code, err], [0, ""]);
  golden("tools.json", out);
  const all = JSON.parse(run(`${folder}/tools.ts`, `${folder}/tools.ts`).out);
  assert.deepEqual(
    all.map((s: { module: string }) => s.module),
    Array(2).fill("./build/test/schemas/tools.js"),
  );
});

test("codecs and discriminated unions are described", () => {
  const { code, out, err } = run("--module", "./forms.js", `${folder}/forms.ts`);
  assert.deepEqual([code, err], [0, ""]);
  golden("forms.json", out);
});

test("all that cannot cross is refused at once", () => {
  const { code, out, err } = run(`${folder}/refused.ts`, "nowhere.ts");
  assert.deepEqual([code, out], [2, ""]);
  golden("refused.txt", err);
});

test("mistakes on the command line are reported", () => {
  assert.match(run().err, /name a module[\s\S]*usage:/);
  assert.match(run("--color", "x.ts").err, /--color[\s\S]*usage:/);
  assert.match(run("-m", "a", "b.ts", "c.ts").err, /name exactly one module/);
  const { code, err } = run("-o", "missing/x.json", `${folder}/tools.ts`);
  assert.equal(code, 3);
  assert.match(err, /cannot be written/);
});

test("the compiler's process is ended with SIGKILL, which it cannot report", async () => {
  const children: ChildProcess[] = [];
  const record = (message: unknown) => children.push((message as { process: ChildProcess }).process);
  subscribe("child_process", record);
  const compiler = await loadCompiler();
  unsubscribe("child_process", record);
  const [child] = children;
  assert.ok(typeof compiler !== "string" && child);
  // A stopped process cannot notice the end of its input before the signal arrives.
  const pid = child.pid as number;
  process.kill(pid, "SIGSTOP");
  compiler.close();
  process.kill(pid, "SIGCONT");
  child.ref();
  assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
});
