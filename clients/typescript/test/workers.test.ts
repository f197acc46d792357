import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { lives, ownWorker, testNode } from "./cluster.js";
import { eventually, long, size } from "./framework.js";
import * as remote from "./remote.js";

const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
const here = new URL("remote.js", import.meta.url).href;

before(() => testNode());
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

test("functions of TypeScript run in workers, one after another in the same process", async () => {
  assert.equal(await mobula.get(remote.square.remote(7)), 49);
  assert.equal(await mobula.get(remote.square.remote(remote.square.remote(3))), 81);
  const pids = new Set<number>();
  for (let i = 0; i < 20; i++) pids.add(await mobula.get(remote.pid.options(ownWorker("reused")).remote()));
  assert.equal(pids.size, 1);
  assert.ok(!pids.has(process.pid));
});

test("a function that is exported only is called by its module", async () => {
  const twice = mobula.typescriptFunction<(x: number) => number>(here, "twice");
  assert.equal(await mobula.get(twice.remote(4)), 8);
  const Account = mobula.typescriptClass<remote.Account, [owner: string]>(here, "Account");
  assert.equal(await mobula.get(Account.remote("Ann").deposit.remote(3)), 3);
});

test("tasks call each other, and release their CPUs while they wait", async () => {
  assert.equal(await mobula.get(remote.sumOfSquares.remote(10)), 285);
  const depth = size(2, 5); // Two waiting tasks would hold both CPUs.
  assert.equal(await mobula.get(remote.depth.remote(depth), { timeoutMs: 60_000 }), depth);
});

test(
  "tasks without retries fail only by their own fault",
  long("it runs 1,000 tasks, and replaces three workers"),
  async () => {
    const path = join(directory, "runs");
    const [stuck, crashing] = [900, [300, 600]];
    const note = remote.note.options({ maxRetries: 0 });
    const refs = Array.from({ length: 1000 }, (_, i) =>
      note.remote(path, i, i === stuck ? "is stuck" : crashing.includes(i) ? "crashes" : "returns"),
    );
    const runs = () => (existsSync(path) ? readFileSync(path, "utf8").split("\n").slice(0, -1).map(Number) : []);
    await eventually("the stuck task has started", () => runs().includes(stuck));
    for (const [i, ref] of refs.entries()) if (i === stuck) mobula.cancel(ref, { force: true });
    for (const [i, ref] of refs.entries()) {
      if (i === stuck || crashing.includes(i))
        await assert.rejects(mobula.get(ref), { code: i === stuck ? "CANCELLED" : "WORKER_CRASHED" });
      else assert.equal(await mobula.get(ref), i);
    }
    assert.deepEqual(
      runs().sort((a, b) => a - b),
      [...refs.keys()],
    );
  },
);

test("an actor keeps its state in a process of its own", async () => {
  const [ann, bob] = [remote.RemoteAccount.remote("Ann"), remote.RemoteAccount.remote("Bob")];
  ann.deposit.remote(10);
  bob.deposit.remote(1);
  assert.deepEqual(await mobula.get([ann.deposit.remote(5), bob.deposit.remote(1)]), [15, 2]);
  const [first, second] = await mobula.get([ann.pid.remote(), bob.pid.remote()]);
  assert.notEqual(first, second);
  mobula.kill(ann);
  await assert.rejects(mobula.get(ann.deposit.remote(1)), { code: "ACTOR_DIED" });
  await assert.rejects(mobula.get(remote.RemoteAccount.remote("").pid.remote()), { code: "ACTOR_DIED" });
});

test("an actor runs as many calls at a time as it is told to", async () => {
  const meeting = remote.Meeting.options({ maxConcurrency: 3 }).remote();
  const calls = [meeting.join.remote(3), meeting.join.remote(3), meeting.join.remote(3)] as const;
  assert.deepEqual(await mobula.get(calls, { timeoutMs: 60_000 }), [3, 3, 3]);
});

test("an error has its type, its stack and its causes", async () => {
  const error = await mobula.get(remote.fail.remote()).catch((error: unknown) => error);
  assert.ok(error instanceof mobula.TaskError);
  assert.equal(error.message, "RangeError: too far");
  assert.match(error.remoteStack, /^RangeError: too far\n.*remote\.js:\d+/);
  assert.doesNotMatch(error.remoteStack, /worker\/run\.js/);
  assert.ok(error.cause instanceof mobula.RemoteError);
  assert.equal(error.cause.name, "RangeError");
  assert.equal((error.cause.cause as Error).message, "the map ends here");
});

test("code that ends its process fails the task, and no other", async () => {
  const ends = remote.exit.options({ maxRetries: 0 }).remote();
  await assert.rejects(mobula.get(ends), { code: "WORKER_CRASHED", execution: "may have executed" });
  assert.equal(await mobula.get(remote.square.remote(2)), 4);
});

const written = (file: string) => (existsSync(file) ? readFileSync(file, "utf8") : "");

test("retryExceptions matches the name under which a class is registered", async () => {
  const path = join(directory, "registered");
  await assert.rejects(remote.overloaded.options({ retryExceptions: ["Overloaded"], retryDelayMs: 0 }).call(path));
  assert.equal(written(path).length, 4);
});

test("a crashed task is retried, and a task that throws is retried only on request", async () => {
  const attempts = async (name: string, outcome: string, options: mobula.TaskOptions) => {
    const path = join(directory, name);
    await assert.rejects(mobula.get(remote.attempt.options(options).remote(path, outcome) as mobula.Ref<unknown>));
    return written(path).length;
  };
  assert.equal(await attempts("crash", "crashes", { maxRetries: 1 }), 2);
  assert.equal(await attempts("error", "throws", {}), 1);
  assert.equal(await attempts("empty list", "throws", { retryExceptions: [], retryDelayMs: 0 }), 1);
  const classes = [Error] as unknown as string[]; // as JavaScript may pass them
  assert.equal(await attempts("classes", "throws", { retryExceptions: classes, retryDelayMs: 0 }), 4);
  assert.equal(await attempts("retried error", "throws", { retryExceptions: true, retryDelayMs: 0 }), 4);
  assert.equal(await attempts("backoff", "throws", { retryExceptions: true, retryDelayMs: 1, retryDelayMaxMs: 4 }), 4);
  const begun = performance.now();
  assert.equal(await attempts("delayed", "throws", { retryExceptions: true, maxRetries: 1, retryDelayMs: 2000 }), 2);
  assert.ok(performance.now() - begun >= 2000, "the retry waits for the given delay");
});

test("a task does not run if its argument has failed", async () => {
  const path = join(directory, "dependent");
  await assert.rejects(mobula.get(remote.attempt.remote(path, remote.fail.remote())), { execution: "not executed" });
  assert.equal(written(path), "");
});

test("a task changes only its own copy of a large argument", async () => {
  const numbers = await mobula.put(new Float64Array(1 << 18).fill(1));
  await mobula.get(remote.erase.remote(numbers));
  assert.equal(await mobula.get(remote.sum.remote(numbers)), 1 << 18);
});

test("by default an actor keeps no CPU, runs one call at a time, and dies with its process", async () => {
  const [probe, path] = [remote.Probe.remote(), join(directory, "default actor")];
  assert.deepEqual(await mobula.get([probe.pause.remote(50), probe.pause.remote(0)]), [1, 2]);
  assert.equal(await mobula.get(remote.square.options({ numCpus: 2 }).remote(2), { timeoutMs: 60_000 }), 4);
  await assert.rejects(mobula.get(probe.crash.remote(path)), { code: "ACTOR_DIED" });
  await assert.rejects(mobula.get(probe.pause.remote(0)), { code: "ACTOR_DIED" });
  assert.equal(written(path), "x");
});

test("a restarted actor has a new state, and repeats an interrupted call on request", async () => {
  const [probe, path] = [
    remote.Probe.options({ maxRestarts: 2, maxTaskRetries: 1 }).remote(),
    join(directory, "restarted actor"),
  ];
  await mobula.get(probe.pause.remote(0));
  await assert.rejects(mobula.get(probe.crash.remote(path)));
  assert.deepEqual([written(path), await mobula.get(probe.pause.remote(0))], ["xx", 1]);
  mobula.kill(probe);
});

test("an actor without a handle stops, and frees its CPUs for waiting work", async () => {
  const useAndDrop = () => mobula.get(remote.RemoteAccount.options({ numCpus: 2 }).remote("Ann").pid.remote());
  const pid = await useAndDrop();
  assert.equal(await mobula.get(remote.square.remote(2), { timeoutMs: 60_000 }), 4);
  await eventually("the actor's process has exited", () => !lives(pid));
});

test("a task that is cancelled is notified by its signal", async () => {
  for (const how of ["cancel", "signal"] as const) {
    const file = join(directory, how);
    const controller = new AbortController();
    const waits = remote.wait.options(how === "signal" ? { signal: controller.signal } : {}).remote(file);
    await eventually("the task runs", () => existsSync(file));
    if (how === "cancel") mobula.cancel(waits);
    controller.abort();
    await assert.rejects(mobula.get(waits), { code: "CANCELLED" });
    await eventually("the task was told", () => /^MobulaError: /.test(written(file)));
  }
});

test("a task whose deadline passes is notified by its signal", async () => {
  // The deadline includes the wait for a worker, so it grows until a task has started before it.
  for (let timeoutMs = 250; ; timeoutMs *= 2) {
    assert.ok(timeoutMs < 120_000, "no task has started before its deadline");
    const file = join(directory, `deadline ${timeoutMs}`);
    await assert.rejects(mobula.get(remote.wait.options({ timeoutMs }).remote(file)), { code: "DEADLINE_EXCEEDED" });
    if (!existsSync(file)) continue;
    await eventually("the task was told", () => /^MobulaError: /.test(written(file)));
    return;
  }
});

test("what cannot be called says what to do", async () => {
  const call = (module: string, name: string) => mobula.get(mobula.typescriptFunction(module, name).remote());
  await assert.rejects(call(here, "sqare"), {
    code: "NOT_FOUND",
    message: /neither exports nor registers sqare .* it has .*square/,
    hint: /^export the function/,
  });
  await assert.rejects(call(here, "notCallable"), {
    code: "NOT_FOUND",
    message: /exports notCallable, which is not a function/,
  });
  await assert.rejects(call("./nowhere.js", "f"), { code: "NOT_FOUND", message: /\.\/nowhere\.js cannot be imported/ });
  const inside = mobula.remote("inside", () => 1);
  assert.throws(() => new Function("mobula", "return mobula.remote('f', () => 1)")(mobula), {
    code: "INVALID_ARGUMENT",
    hint: /file/,
  });
  assert.ok(inside);
});

test("an actor keeps the refs that it has returned or yielded", async () => {
  const holder = remote.RefHolder.remote();
  assert.equal(await mobula.get(holder.read.remote()), 49);
  const holds = await mobula.get(holder.holds.remote());
  await mobula.get(holder.show.remote());
  for await (const item of holder.showEach.stream()) assert.ok(item);
  assert.deepEqual(await mobula.get([holder.holds.remote(), holder.read.remote()]), [holds, 49]);
});

test("workers end with their node", async () => {
  const ann = remote.RemoteAccount.remote("Ann");
  const worker = await mobula.get(ann.pid.remote());
  assert.ok(lives(worker));
  await mobula.shutdown();
  await eventually("the worker has ended", () => !lives(worker));
  assert.ok(ann, "its handle was kept");
  const cluster = await testNode();
  const next = await mobula.get(remote.pid.remote());
  process.kill(cluster.nodePid, "SIGKILL");
  await eventually("the worker has ended", () => !lives(next));
});
