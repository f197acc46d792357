import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { GO_PROGRAM, lives, testNode } from "./cluster.js";
import { eventually } from "./framework.js";

interface Counter {
  add(by: number): number;
  pid(): number;
}
interface Account {
  Deposit(amount: number): number;
  Withdraw(amount: number): number;
}

const python = <F extends mobula.AnyFunction = (...args: unknown[]) => unknown>(name: string) =>
  mobula.pythonFunction<F>("functions", name);
const add = python<(a: number, b: number) => number>("add");
const same = python("same");
const sleep = python<(seconds: number) => null>("sleep");
const Counter = mobula.pythonClass<Counter, [start?: number]>("functions", "Counter");
const code = (wanted: mobula.ErrorCode) => (error: unknown) =>
  error instanceof mobula.MobulaError && error.code === wanted;
const scratch = mkdtempSync(join(tmpdir(), "mobula-test-"));

let cluster: mobula.Cluster;
before(async () => {
  cluster = await testNode();
});
after(async () => {
  await cluster[Symbol.asyncDispose]();
  assert.equal(lives(cluster.nodePid), false, "the node has ended with the session");
  rmSync(scratch, { recursive: true });
});

test("get of a list rejects when a later ref fails, although an earlier one never ends", async () => {
  const never = sleep.options({ numCpus: 0 }).remote(3600);
  const failing = python("add").remote(1, "text");
  const later = python("add").remote(1);
  for (const refs of [
    [never, failing],
    [never, failing],
  ])
    await assert.rejects(mobula.get(refs, { timeoutMs: 120_000 }), /unsupported operand/);
  await mobula.wait([later]);
  await assert.rejects(mobula.get([never, later, failing], { timeoutMs: 120_000 }), /missing 1 required/);
  mobula.cancel(never, { force: true });
});

test("a function of Python is called, and refs are arguments", async () => {
  const three = add.remote(1, 2);
  assert.equal(await mobula.get(add.remote(three, await mobula.put(4))), 7);
  const inside = python<(refs: mobula.Ref<number>[]) => number>("inside");
  assert.equal(
    await mobula.get(inside.remote([three, add.remote(three, 1)])),
    7,
    "the function gets refs that are inside a value by itself",
  );
});

test("values come back as they went", async () => {
  const values = [
    null,
    true,
    2 ** 40,
    2n ** 63n,
    -(2n ** 80n),
    1.5,
    Number.POSITIVE_INFINITY,
    "Grüße 🐟",
    new Uint8Array([1, 2]),
    { a: [{}], __proto: 1 },
  ];
  assert.deepEqual(await mobula.get(same.remote(values)), values);
  assert.deepEqual(await mobula.get(same.remote(new Float32Array([1, 2.5]))), new Float32Array([1, 2.5]));
  assert.equal(await mobula.get(python("describe").remote(new mobula.Float(1))), "float 1.0");
  const [ref] = (await mobula.get(same.remote([add.remote(1, 1)]))) as [mobula.Ref<number>];
  assert.equal(await mobula.get(ref), 2, "a ref inside a result can be got");
});

test("large values are read from shared memory, and refs to them are passed on", async () => {
  const ones = python<(count: number) => Float64Array>("ones").remote(1_000_000);
  const values = await mobula.get(ones);
  assert.equal(values.length, 1_000_000);
  assert.equal(values.at(-1), 1);
  assert.equal(await mobula.get(python<(values: Float64Array) => number>("total").remote(ones)), 1_000_000);
});

test("what cannot be sent is refused with its place, or its size", async () => {
  const many = Array.from({ length: 40 }, () => new Uint8Array(60_000));
  assert.throws(
    () => same.remote(...(many as [unknown])),
    (e) => code("BAD_VALUE")(e) && /2400\d\d\d bytes/.test(String(e)),
  );
  assert.throws(() => same.remote([{ f: () => 1 }]), /args\[0\]\[0\]\.f is a function/);
});

test("an exception is a TaskError with its causes", async () => {
  const error = await mobula.get(python("fail").remote("no")).catch((e: unknown) => e);
  assert.ok(error instanceof mobula.TaskError);
  assert.equal(error.code, "TASK_FAILED");
  assert.equal(error.execution, "executed and failed");
  assert.match(error.remoteStack, /functions\.py.*in fail/);
  const cause = error.cause as mobula.RemoteError;
  assert.deepEqual(
    [cause.name, cause.message, (cause.cause as Error).name],
    ["builtins.ValueError", "no", "builtins.KeyError"],
  );
  await assert.rejects(
    mobula.get(add.remote(python<() => number>("fail").options({ maxRetries: 0 }).remote(), 1)),
    mobula.MobulaError,
    "of an argument",
  );
});

test("what cannot be called or read says so", async () => {
  await assert.rejects(mobula.get(python("nothing").remote()), code("NOT_FOUND"));
  await assert.rejects(mobula.get(python("opaque").remote()), code("BAD_VALUE"));
  assert.throws(() => add.options({ numCpu: 1 } as mobula.TaskOptions), /there is no option numCpu/);
  await assert.rejects(
    mobula.get(add.options({ resources: { none: 1 }, timeoutMs: 200 }).remote(1, 2)),
    code("DEADLINE_EXCEEDED"),
  );
});

test("a wait ends by its time limit or its signal, and the task goes on", async () => {
  const file = join(scratch, "go on");
  const slow = python<(path: string) => null>("wait_for_file").remote(file);
  await assert.rejects(mobula.get(slow, { timeoutMs: 1 }), code("GET_TIMEOUT"));
  await assert.rejects(mobula.get([slow], { signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
  const quick = add.remote(1, 1);
  assert.deepEqual(await mobula.wait([slow, quick]), { ready: [quick], rest: [slow] });
  assert.deepEqual(await mobula.wait([slow], { timeoutMs: 1 }), { ready: [], rest: [slow] });
  writeFileSync(file, "");
  assert.equal(await mobula.get(slow), null);
});

test("a task is cancelled by its ref, and by its signal", async () => {
  const abort = new AbortController();
  const byRef = sleep.remote(60);
  const bySignal = sleep.options({ signal: abort.signal }).remote(60);
  mobula.cancel(byRef);
  abort.abort();
  await assert.rejects(mobula.get(byRef), code("CANCELLED"));
  await assert.rejects(mobula.get(bySignal), code("CANCELLED"));
  assert.throws(() => sleep.options({ signal: abort.signal }).remote(60), { name: "AbortError" });
});

test("an actor runs its calls in order, is found by its name, and ends", async () => {
  const counter = Counter.options({ name: "count" }).remote(10);
  const results = [1, 2, 3].map((n) => counter.add.remote(n));
  assert.deepEqual(await mobula.get(results), [11, 13, 16]);
  const found = await mobula.getActor<Counter>("count");
  assert.equal(await mobula.get(found.add.remote(1)), 17);
  assert.equal(typeof (await mobula.get(same.remote([counter]))), "object", "a handle goes through a value");
  await assert.rejects(mobula.getActor("nobody"), { code: "NOT_FOUND", reason: "" });
  const pid = await mobula.get(counter.pid.remote());
  mobula.kill(counter);
  await assert.rejects(mobula.get(found.add.remote(1)), {
    code: "ACTOR_DIED",
    reason: "ACTOR_KILLED",
    actorId: /^[0-9a-f]{32}$/,
    objectId: "",
  });
  await assert.rejects(mobula.get(same.remote(found.add.remote(1))), { code: "ACTOR_DIED", reason: "ARGUMENT_FAILED" });
  await eventually("the actor's process has ended", () => !lives(pid));
});

test("an actor of Go is called", async () => {
  const account = mobula
    .goActor<Account, [owner: string, balance: number]>(
      "github.com/mobula-dev/mobula/examples/actors.Account",
      GO_PROGRAM,
    )
    .remote("Ann", 100);
  assert.equal(await mobula.get(account.Deposit.remote(add.remote(20, 30))), 150);
  await assert.rejects(mobula.get(account.Withdraw.remote(1000)), mobula.TaskError);
});

test("calls beyond what the node takes wait here, and are refused when there are too many", async () => {
  const length = mobula.pythonFunction<(bytes: Uint8Array) => number>("builtins", "len");
  const payload = new Uint8Array(900 << 10);
  const refs: mobula.Ref<number>[] = [];
  assert.throws(() => {
    for (let i = 0; i < 1000; i++) refs.push(length.remote(payload));
  }, code("QUEUE_FULL"));
  assert.ok(refs.length > 64, `${refs.length} calls were taken`);
  for (const ref of refs.slice(10)) mobula.cancel(ref);
  await mobula.drain();
  assert.deepEqual(await mobula.get(refs.slice(0, 10)), new Array(10).fill(payload.length));
});

test("remote refuses a class, and names what takes one", () => {
  assert.throws(() => mobula.remote("Empty", class {} as never), {
    code: "INVALID_ARGUMENT",
    message: /mobula\.actor/,
  });
});
