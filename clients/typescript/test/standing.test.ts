import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, afterEach, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { TESTS } from "./cluster.js";
import { bytes, Device, gpus, variables } from "./devices.js";
import { eventually, long, NodeProcess } from "./framework.js";
import { MovedLedger } from "./moved.js";
import { RemoteLedger } from "./stateful.js";

const program = process.env.MOBULA_BINARY ?? join(TESTS, "../../../bin/mobula");
const home = mkdtempSync(join(tmpdir(), "mobula-test-"));
let head: NodeProcess;
let address = "";

before(async () => {
  Object.assign(process.env, {
    XDG_STATE_HOME: home,
    XDG_RUNTIME_DIR: home,
    TMPDIR: home,
    MOBULA_ADDRESS: "",
    RAY_ADDRESS: "",
  });
  const env = {
    ...process.env,
    CUDA_VISIBLE_DEVICES: "5,GPU-abc",
    AWS_REGION: "node",
    HF_TOKEN: "node",
    MOBULA_JOIN_TOKEN: "secret",
  };
  head = await new NodeProcess(program, ["up", "--listen", "127.0.0.1", "--cpus", "2", "--gpus", "2"], {
    env,
    parent: dirname(home),
  }).ready();
  address = head.joinArguments()[1] ?? "";
});
afterEach(() => mobula.shutdown());
after(async () => {
  await head.run("down");
  rmSync(home, { recursive: true, force: true });
});

async function nodeOf(options: mobula.InitOptions): Promise<string> {
  const { nodeId } = await mobula.init(options);
  await mobula.shutdown();
  return nodeId;
}

test("init finds this machine's node by host and port, by auto, and by RAY_ADDRESS", async (t) => {
  const node = await nodeOf({ address: head.directory });
  assert.equal(await nodeOf({ address }), node);
  assert.equal(await nodeOf({ address: "auto" }), node);
  await assert.rejects(mobula.init({ address: "127.0.0.1:1" }), {
    code: "UNAVAILABLE",
    message: /mobula join 127\.0\.0\.1:1/,
  });
  process.env.RAY_ADDRESS = address;
  t.after(() => delete process.env.RAY_ADDRESS);
  assert.equal(await nodeOf({}), node);
  assert.notEqual(await nodeOf({ address: "local", numCpus: 0 }), node);
});

test("a program starts its own node, with a warning, when RAY_ADDRESS is that of another cluster", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const node = await nodeOf({ address: head.directory });
  process.env.RAY_ADDRESS = "127.0.0.1:1";
  t.after(() => delete process.env.RAY_ADDRESS);
  assert.notEqual(await nodeOf({ numCpus: 0 }), node);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /RAY_ADDRESS names no Mobula node/);
  await assert.rejects(mobula.init({ address: "auto" }), { code: "UNAVAILABLE" });
});

test("init warns of options that a running node cannot honour, and of unknown ones", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  await nodeOf({ address: head.directory, numCpus: 0, storeBytes: 1 << 20, numCPUs: 1 } as mobula.InitOptions);
  const [unknown, unused, ...others] = warn.mock.calls.map((call) => String(call.arguments[0]));
  assert.equal(unknown, "init has no option numCPUs");
  assert.match(String(unused), /^init ignores numCpus, storeBytes: this program uses the node at /);
  assert.deepEqual(others, []);
});

test("workers inherit the environment of their node, and the job's values win", async () => {
  await mobula.init({ address, workerEnv: { HF_TOKEN: "job" } });
  assert.deepEqual(await mobula.get(variables.remote(["AWS_REGION", "HF_TOKEN", "MOBULA_JOIN_TOKEN"])), [
    "node",
    "job",
    "unset",
  ]);
});

test("a worker sees only its own GPUs, by CUDA's names", long("it starts six workers"), async () => {
  await mobula.init({ address });
  const actor = Device.options({ numGpus: 1, numCpus: 0 }).remote();
  const held = await mobula.get(actor.gpus.remote());
  assert.deepEqual([held.visible, held.ids], ["5", ["5"]]);
  const one = gpus.options({ numGpus: 1 });
  const seen = await mobula.get([one.remote(), one.remote()]);
  for (const { visible, ids } of seen) assert.deepEqual([visible, ids], ["GPU-abc", ["GPU-abc"]]);
  assert.equal(new Set(seen.map(({ pid }) => pid)).size, 2, "a process is not used again after a task with a GPU");
  const large = await mobula.get(bytes.options({ numGpus: 1, maxRetries: 0 }).remote(4 << 20));
  assert.equal(large.at(-1), 7);
  const plain = await mobula.get(gpus.remote());
  assert.deepEqual([plain.visible, plain.ids], ["5,GPU-abc", []]);
});

test("a task sees the GPU that it has reserved", async () => {
  await mobula.init({ address });
  const { visible, ids } = await mobula.get(gpus.options({ numGpus: 1 }).remote());
  assert.match(String(visible), /^(5|GPU-abc)$/);
  assert.deepEqual(ids, [visible]);
});

test("a job fails if its program has set an exit code", async (t) => {
  await mobula.init({ address: head.directory, namespace: "failing" });
  t.after(() => {
    process.exitCode = undefined;
  });
  process.exitCode = 3;
  await mobula.shutdown();
  type Job = { namespace: string; state: string; cause: string };
  const job = await eventually("the job has finished", async () => {
    const { jobs } = JSON.parse(await head.run("list", "jobs", "--json")) as { jobs: Job[] };
    return jobs.find(({ namespace, state }) => namespace === "failing" && state !== "running");
  });
  assert.deepEqual([job.state, job.cause], ["failed", "the driver exited with status 3"]);
});

test("a replaced actor keeps its state and its handles, and continues if the new version fails", async () => {
  await mobula.init({ address, namespace: "replacing" });
  const Named = RemoteLedger.options({ name: "ledger", lifetime: "detached", replace: true, numCpus: 0 });
  const old = Named.remote("old");
  assert.equal(await mobula.get(old.add.remote(1)), 1);
  assert.equal(await mobula.get(Named.remote("new").release.remote()), "new");
  await assert.rejects(mobula.get(Named.remote("broken").release.remote()), { message: /cannot read this state/ });
  assert.equal(await mobula.get(old.release.remote()), "new");
  assert.equal(await mobula.get(old.add.remote(2)), 2);
});

test("a class that has moved to another module replaces its actor, and the old code keeps calling it", async () => {
  await mobula.init({ address, namespace: "moving" });
  const options = { name: "ledger", lifetime: "detached", numCpus: 0 } as const;
  const old = RemoteLedger.options(options).remote("old");
  assert.equal(await mobula.get(old.add.remote(1)), 1);
  const moved = MovedLedger.options({ ...options, replace: true }).remote("new");
  assert.equal(await mobula.get(moved.add.remote(2)), 2);
  assert.equal(await mobula.get(old.release.remote()), "new");
  const again = RemoteLedger.options({ ...options, getIfExists: true }).remote("unused");
  assert.equal(await mobula.get(again.add.remote(3)), 3);
});
