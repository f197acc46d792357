import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { replay, setup } from "../src/index.js";
import { signatureOf } from "../src/replay/signature.js";
import { readTask, writeTask } from "../src/replay/task-file.js";
import { long } from "./framework.js";
import { emptyProject, PACKAGE, project } from "./project.js";

const sample = (language: string) => join(PACKAGE, `../../tests/vectors/saved-tasks/${language}-1.task`);

const DRIVER = `
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import * as mobula from "mobula";

function hashAndChange(seed, data, counts) {
  const found = createHash("sha256").update(data).update(JSON.stringify([seed, ...counts])).digest("hex");
  data.fill(0);
  counts.clear();
  throw new Error(found);
}
const digest = mobula.remote("digest", hashAndChange);
const parent = mobula.remote("parent", () => mobula.get(digest.remote(0, new Uint8Array(), new Map())));

await mobula.init({ numCpus: 1 });
const errorOf = (ref) => mobula.get(ref).catch((error) => error);
const fileOf = (error) => /saved for replay on node \\w+ \\(.*\\) as (.*)/.exec(error.hint)[1];
const digests = {};
for (let seed = 0; seed < 11; seed++) {
  const data = new Uint8Array(createHash("shake256", { outputLength: 4 ** seed }).update(String(seed)).digest());
  const error = await errorOf(digest.remote(seed, seed % 2 ? await mobula.put(data) : data, new Map([["n", seed]])));
  assert.throws(() => hashAndChange(seed, data, new Map([["n", seed]])), { message: error.cause.message });
  digests[fileOf(error)] = error.cause.message;
}
const retried = digest.options({ maxRetries: 1, retryExceptions: true }).remote();
await errorOf(digest.remote(retried));
fileOf(await errorOf(parent.remote()));
assert.match((await errorOf(digest.remote([await mobula.put(1)]))).hint, /not saved for replay: .*refs/);
console.log(JSON.stringify(digests));
`;

const REPLAY = `
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Session } from "node:inspector";
import * as mobula from "mobula";

const inspector = new Session();
const stops = [];
inspector.connect();
inspector.on("Debugger.paused", ({ params: { callFrames: [{ callFrameId, functionName }] } }) => {
  inspector.post("Debugger.evaluateOnCallFrame", { callFrameId, expression: "seed" }, (_, { result }) => stops.push([functionName, result.value]));
});
inspector.post("Debugger.enable");
inspector.post("Debugger.setBreakpointByUrl", { urlRegex: "driver.mjs$", lineNumber: 7 });
const digests = Object.entries(JSON.parse(readFileSync("digests.json")));
for (const [path, message] of digests) await assert.rejects(mobula.replay(path), { message });
inspector.disconnect();

await mobula.init({ numCpus: 1 });
const digest = mobula.typescriptFunction("./driver.mjs", "digest");
const nested = (seed, data, counts) => mobula.get(digest.remote(seed, data, counts));
await assert.rejects(mobula.replay(digests[0][0], { function: nested }), { message: "Error: " + digests[0][1], hint: /not saved.*ENOTDIR/ });
console.log(JSON.stringify(stops));
`;

test(
  "a replay gets the arguments of the first failure, and Node's inspector stops inside the function",
  long("it runs a job and then a debugger"),
  async (t) => {
    const { directory, sh } = project(t, { "driver.mjs": DRIVER, "replay.mjs": REPLAY });
    await sh("node driver.mjs > digests.json", { MOBULA_SAVE_FAILED_TASKS: "saved" });
    const modes = readdirSync(join(directory, "saved")).map(
      (name) => statSync(join(directory, "saved", name)).mode & 0o777,
    );
    assert.deepEqual(modes, Array(13).fill(0o600));
    const stops = Array.from({ length: 11 }, (_, seed) => ["hashAndChange", seed]);
    assert.deepEqual(JSON.parse(await sh("node replay.mjs", { MOBULA_SAVE_FAILED_TASKS: "driver.mjs/below" })), stops);
  },
);

test("the stored sample replays", async () => {
  function* both(items: Int32Array, renamed: number) {
    yield* [items, renamed];
  }
  assert.deepEqual(await replay(sample("typescript"), { function: both }), [Int32Array.of(1, 2, 3), 0]);
});

const events: string[] = [];
const services = setup("services", (word: string, { defer, use }) => {
  defer(() => events.push("teardown"));
  use((_, next) => {
    events.push("middleware");
    return next();
  });
  return word;
});

test("a replay runs inside a set-up, which is torn down also after a failure", async () => {
  const fails = (_items: unknown, _divisor: unknown) => assert.fail(services.get());
  await assert.rejects(replay(sample("typescript"), { function: fails, setup: services.with("configured") }), {
    message: "configured",
  });
  assert.deepEqual(events, ["middleware", "teardown"]);
  assert.throws(() => services.get(), /has not run in this process/);
});

test("an unsuitable file is refused", async (t) => {
  const refusal = (message: RegExp) => ({ code: "INVALID_ARGUMENT", message });
  for (const other of [(items: unknown) => items, (divisor: unknown, items: unknown) => [divisor, items]]) {
    await assert.rejects(
      replay(sample("typescript"), { function: other }),
      refusal(/signature .* was \(items, divisor\)/),
    );
  }
  await assert.rejects(replay(sample("typescript")), { code: "NOT_FOUND" });
  await assert.rejects(replay(sample("go")), refusal(/in a Go program/));
  await assert.rejects(replay(sample("python")), refusal(/in a Python program/));
  const [data, path] = [readFileSync(sample("typescript")), join(emptyProject(t, {}).directory, "file")];
  for (let i = 0; i < data.length; i += 7) {
    writeFileSync(path, data.subarray(0, i));
    await assert.rejects(replay(path), refusal(/truncated/));
    writeFileSync(path, Buffer.from(data).fill(data.readUInt8(i) ^ 3, i, i + 1));
    await assert.rejects(replay(path), refusal([/not a saved task/, /format 2/, /truncated/][i / 7] ?? /checksum/));
  }
});

test("a job saves at most 16 files of 256 MiB", (t) => {
  const [saved, { directory }] = [readTask(sample("typescript")), emptyProject(t, {})];
  const values = Array(256).fill({ meta: new Uint8Array(1 << 20), buffers: [], refs: [] });
  assert.throws(() => writeTask(directory, { ...saved, values }), /256 MiB/);
  for (let i = 0; i < 16; i++) writeTask(directory, { ...saved, task: String(i).padStart(32, "0") });
  assert.throws(() => writeTask(directory, saved), /already has 16 files/);
});

test("a signature has the names of the parameters", () => {
  for (const [source, signature] of Object.entries({
    "async x => f(x, 1)": "(x)",
    "() => {}": "()",
    "function* g(a = f(), /* b, */ { c, d } = {}, e = ',)', ...rest) {}": "(a, {}, e, ...rest)",
    "(a = (b, c) => [b, c,], größe,) => 1": "(a, größe)",
  })) {
    assert.equal(signatureOf(runInNewContext(`(${source})`)), signature);
  }
});
