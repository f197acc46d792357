import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import * as mobula from "../src/index.js";
import { lives, TESTS, testNode } from "./cluster.js";
import { eventually, long, NodeProcess } from "./framework.js";

const binary = process.env.MOBULA_BINARY ?? "mobula";
const run = promisify(execFile);
const index = new URL("../src/index.js", import.meta.url).href;

/** Runs a program that has a node of its own; its temporary files are in a directory that must be empty in the end. */
async function program(
  text: string,
  environment: Record<string, string> = {},
): Promise<{ stdout: string; stderr: string; code: number }> {
  const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
  const whole = `import * as mobula from ${JSON.stringify(index)};\n${text}`;
  const env = { ...process.env, MOBULA_ADDRESS: "", TMPDIR: directory, ...environment };
  try {
    const ended = await run(process.execPath, ["--input-type=module", "-e", whole], {
      cwd: TESTS,
      env,
      timeout: 120_000,
    }).then(
      (output) => ({ ...output, code: 0 }),
      (error) => error as { stdout: string; stderr: string; code: number },
    );
    const pid = Number(/node (\d+)/.exec(ended.stdout)?.[1] ?? 0);
    if (pid) await eventually("the node has ended", () => !lives(pid));
    await eventually("its directory is gone", () => !existsSync(directory) || readdirSync(directory).length === 0);
    return ended;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

test("a program that just ends leaves nothing behind, and prints what its workers have printed", async () => {
  const { stdout, code } = await program(`
    const { nodePid } = await mobula.init({ numCpus: 1 });
    console.log("node", nodePid);
    await mobula.get(mobula.pythonFunction("functions", "say").remote("hello"));
    await mobula.pythonFunction("functions", "say").call('{"level":30}');
  `);
  assert.equal(code, 0);
  assert.match(stdout, /\(say pid=\d+\) hello\n/);
  assert.match(stdout, /^{"level":30}$/m, "a line of JSON stays valid");
});

test("a program can have a dashboard, and leave a record", async () => {
  const history = mkdtempSync(join(tmpdir(), "mobula-test-"));
  try {
    const { stdout, stderr, code } = await program(`
      let printed = "";
      const write = process.stderr.write;
      process.stderr.write = (text) => (printed += text);
      const { dashboardUrl } = await mobula.init({ numCpus: 1, dashboard: { port: 0 }, historyDir: ${JSON.stringify(history)} });
      process.stderr.write = write;
      const body = JSON.stringify({ code: printed.split(dashboardUrl + "/#code=")[1].split("\\n")[0] });
      const login = await fetch(dashboardUrl + "/api/login", { method: "POST", headers: { "content-type": "application/json" }, body });
      console.log("role", (await login.json()).role);
    `);
    assert.equal(code, 0, stderr);
    assert.match(stdout, /role write/);
    assert.match(readdirSync(history).join(), /^job-[0-9a-f]{32}\.jsonl$/);
  } finally {
    rmSync(history, { recursive: true, force: true });
  }
  await assert.rejects(mobula.init({ address: "local", dashboard: { port: 70_000 } }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(mobula.init({ address: history, historyDir: history }), { code: "INVALID_ARGUMENT" });
});

test("a program that fails leaves nothing behind", long("it starts a program with a node and workers"), async () => {
  const { code } = await program(`
    const { nodePid } = await mobula.init({ numCpus: 1 });
    mobula.pythonFunction("functions", "sleep").remote(60);
    console.log("node", nodePid);
    await new Promise((resolve) => process.stdout.write("", resolve));
    process.exit(3);
  `);
  assert.equal(code, 3);
});

test("a node that runs is used by its directory", async () => {
  const node = await new NodeProcess(binary, ["up", "--cpus", "1"]).ready();
  try {
    process.chdir(TESTS);
    const cluster = await mobula.init({ address: node.directory, namespace: "tests" });
    assert.equal(cluster.namespace, "tests");
    await assert.rejects(mobula.init(), { code: "ALREADY_EXISTS" });
    assert.equal(await mobula.get(mobula.pythonFunction("functions", "add").remote("a", "b")), "ab");
    await mobula.shutdown();
    assert.throws(() => mobula.pythonFunction("functions", "add").remote(1, 2), { code: "SESSION_CLOSED" });
    assert.equal(lives(cluster.nodePid), true, "a node that others may use goes on");
  } finally {
    await node.kill("SIGTERM");
  }
});

test("room in the object store is free again when refs are dropped, and what waits learns that the node is gone", async () => {
  const cluster = await testNode({ storeBytes: 64 << 20 });
  const ones = mobula.pythonFunction("functions", "ones");
  for (let i = 0; i < 40; i++) await mobula.wait([ones.remote(500_000)]); // 4 MB each
  const waits = mobula.get(mobula.pythonFunction("functions", "sleep").remote(60));
  process.kill(cluster.nodePid, "SIGKILL");
  await assert.rejects(waits, { code: "NODE_LOST", execution: "may have executed" });
  await mobula.shutdown();
});

test("the driver of a stopped job learns who stopped it", async () => {
  const node = await new NodeProcess(binary, ["up", "--cpus", "1"]).ready();
  try {
    process.chdir(TESTS);
    await mobula.init({ address: node.directory });
    const jobs = async () => JSON.parse(await node.run("list", "jobs", "--json")).jobs;
    await eventually("the job is listed", async () => (await jobs()).length === 1);
    const waits = mobula.get(mobula.pythonFunction("functions", "sleep").remote(600));
    const stopped = assert.rejects(waits, { code: "SESSION_CLOSED", message: /was stopped by .* \(mobula stop\)/ });
    await node.run("stop", (await jobs())[0].job_id);
    await stopped;
  } finally {
    await mobula.shutdown();
    await node.kill("SIGTERM");
  }
});

test("what is missing is said", async () => {
  await assert.rejects(mobula.init({ address: "/nowhere" }), {
    code: "UNAVAILABLE",
    message: "no node runs at /nowhere",
  });
  const { stderr } = await program("await mobula.init();", { MOBULA_BINARY: "/nowhere/mobula" });
  assert.match(stderr, /MOBULA_BINARY=\/nowhere\/mobula is not a program/);
});

test("an error that nobody reads is printed once, and no other error is", async () => {
  const { stderr, code } = await program(`
    await mobula.init({ numCpus: 1 });
    const fail = mobula.pythonFunction("functions", "fail");
    await fail.call("read").catch(() => {});
    await mobula.get([fail.remote("first of a list"), fail.remote("second of a list")]).catch(() => {});
    await fail.call(fail.remote("argument")).catch(() => {});
    await mobula.wait([fail.remote("waited for")]);
    const Counter = mobula.pythonClass("functions", "Counter");
    await Counter.remote(1, "read").add.call(1).catch(() => {});

    let shown = 0;
    const write = process.stderr.write.bind(process.stderr);
    process.stderr.write = (text) => ((shown += Number(text.includes("Unhandled error"))), write(text));
    const kept = Counter.remote(1, 2, "never called");
    fail.remote("dropped");
    while (shown < 2) await new Promise((resolve) => setTimeout(resolve, 20));
    const held = fail.remote("held");
    await fail.call("after it").catch(() => {});
    globalThis.kept = [kept, held];
  `);
  assert.equal(code, 0, stderr);
  const warnings = stderr.split("\n").filter((line) => line.includes("Unhandled error"));
  assert.deepEqual(
    warnings.map((line) => /constructor|dropped|held/.exec(line)?.[0] ?? line).sort(),
    ["constructor", "dropped", "held"],
    stderr,
  );
});

test("a get that ends without the outcome does not count as reading the error", async () => {
  const { stderr, code } = await program(`
    await mobula.init({ numCpus: 1 });
    const { fail } = await import(${JSON.stringify(new URL("unread.js", import.meta.url).href)});
    const giveUp = (refs, options) => mobula.get(refs, options).then(() => process.exit(3), () => {});
    const stop = new AbortController();
    const { RemoteGates } = await import(${JSON.stringify(new URL("stateful.js", import.meta.url).href)});
    const gates = RemoteGates.options({ maxConcurrency: 2, numCpus: 0 }).remote();
    const gate = gates.pass.remote("gate");
    const after = (text, options = {}) => fail.options(options).remote(text, gate);
    const refs = ["timeout", "abort", "head", "tail", "shared", "again"].map((text) => after(text));
    const cancelled = after("cancelled", { signal: stop.signal });
    const waits = [
      giveUp(refs[0], { timeoutMs: 0 }),
      giveUp(refs[1], { signal: stop.signal }),
      giveUp([refs[2], refs[3]], { signal: stop.signal }),
      giveUp(refs[4]),
      giveUp(refs[4], { signal: stop.signal }),
      giveUp(refs[5], { signal: stop.signal }),
      giveUp(cancelled, { signal: stop.signal }),
    ];
    stop.abort();
    await waits[0];
    await gates.open.call("gate");
    await Promise.all(waits);
    // A ref's entry shows that its outcome has arrived, without reading it.
    const { heldBy } = await import(${JSON.stringify(new URL("../src/refs.js", import.meta.url).href)});
    while (!refs.every((ref) => heldBy(ref).entry.ready)) await new Promise((resolve) => setTimeout(resolve, 20));
    await giveUp(refs[5]);
    globalThis.kept = refs;
  `);
  assert.equal(code, 0, stderr);
  const warnings = stderr.split("\n").filter((line) => line.includes("Unhandled error"));
  assert.deepEqual(
    warnings.map((line) => /\w+$/.exec(line)?.[0] ?? line).sort(),
    ["abort", "head", "tail", "timeout"],
    stderr,
  );
});

test("an idle worker warns only of the error that it has dropped", async () => {
  const { stderr, code } = await program(`
    const { leaveErrors } = await import(${JSON.stringify(new URL("unread.js", import.meta.url).href)});
    await mobula.init({ numCpus: 1 });
    let shown = false;
    const write = process.stderr.write.bind(process.stderr);
    process.stderr.write = (text, ...rest) => ((shown ||= text.includes("Unhandled error")), write(text, ...rest));
    const { returned } = await leaveErrors.call();
    await mobula.get(returned).catch(() => {});
    while (!shown) await new Promise((resolve) => setTimeout(resolve, 20));
  `);
  assert.equal(code, 0, stderr);
  const warnings = stderr.split("\n").filter((line) => line.includes("Unhandled error"));
  assert.deepEqual(
    warnings.map((line) => /\w+$/.exec(line)?.[0] ?? line),
    ["dropped"],
    stderr,
  );
});

test("an unread error does not end a program that may not use the inspector", async () => {
  const { stderr, code } = await program(`
    const { Session } = await import("node:inspector");
    const refused = new Promise((resolve) => {
      Session.prototype.connect = () => {
        setImmediate(resolve);
        throw new Error("Access to this API has been restricted");
      };
    });
    await mobula.init({ numCpus: 1 });
    globalThis.held = mobula.pythonFunction("functions", "fail").remote("held");
    const running = setInterval(() => {}, 1000);
    await refused;
    clearInterval(running);
  `);
  assert.equal(code, 0, stderr);
});
