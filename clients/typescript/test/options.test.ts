import assert from "node:assert/strict";
import { existsSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { create } from "@bufbuild/protobuf";

import { WelcomeSchema } from "../src/gen/mobula/v1/session_pb.js";
import * as mobula from "../src/index.js";
import { jobPriority, jobSpeculativeAttempts } from "../src/job-options.js";
import { unappliedOption } from "../src/numbers.js";
import { encode } from "../src/options.js";
import { installPackage, testNode } from "./cluster.js";
import { eventually } from "./framework.js";
import * as remote from "./remote.js";

let cluster: mobula.Cluster;
const directory = realpathSync(mkdtempSync(join(tmpdir(), "mobula-test-")));

before(async () => {
  cluster = await testNode({ priority: -3 });
});
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

test("a task has the directory and the variables that it asks for", async () => {
  const { surroundings } = remote;
  assert.deepEqual(await mobula.get(surroundings.remote()), [process.cwd(), ""]);
  assert.deepEqual(await mobula.get(surroundings.options({ env: { COLOUR: "blue" } }).remote()), [
    process.cwd(),
    "blue",
  ]);
  // Workers import the package from where they start.
  if (process.env.MOBULA_TEST_REMOTE) installPackage(join(directory, "node_modules", "mobula"));
  const elsewhere = surroundings.options({ workingDir: directory, env: { COLOUR: "red" } });
  assert.deepEqual(await mobula.get(elsewhere.remote()), [directory, "red"]);
});

test("a task with a higher priority starts first", async () => {
  const gate = remote.wait.options({ numCpus: 2 }).remote(join(directory, "gate"));
  await eventually("the first task", () => existsSync(join(directory, "gate")));
  const endless = remote.wait.options({ numCpus: 2 }).remote(join(directory, "endless"));
  const urgent = remote.square.options({ numCpus: 2, priority: 5 }).remote(3);
  mobula.cancel(gate, { force: true });
  assert.equal(await mobula.get(urgent, { timeoutMs: 60_000 }), 9);
  mobula.cancel(endless, { force: true });
});

test("a priority is an integer from -9 to 9, and a job's default is MOBULA_PRIORITY", (t) => {
  for (const priority of [10, -10, 0.5])
    assert.throws(() => remote.square.options({ priority }), { code: "INVALID_ARGUMENT" });
  t.after(() => Reflect.deleteProperty(process.env, "MOBULA_PRIORITY"));
  process.env.MOBULA_PRIORITY = "-4";
  assert.deepEqual([jobPriority(undefined), jobPriority(0)], [-4, 0]);
  process.env.MOBULA_PRIORITY = "urgent";
  assert.throws(() => jobPriority(undefined), /MOBULA_PRIORITY must be/);
});

test("a job's default for extra attempts is MOBULA_SPECULATIVE_ATTEMPTS", (t) => {
  assert.equal(jobSpeculativeAttempts(), 0);
  t.after(() => Reflect.deleteProperty(process.env, "MOBULA_SPECULATIVE_ATTEMPTS"));
  process.env.MOBULA_SPECULATIVE_ATTEMPTS = "2";
  assert.equal(jobSpeculativeAttempts(), 2);
  process.env.MOBULA_SPECULATIVE_ATTEMPTS = "yes";
  assert.throws(() => jobSpeculativeAttempts(), /MOBULA_SPECULATIVE_ATTEMPTS must be/);
});

test("a task without retries refuses extra attempts", async () => {
  const square = remote.square.options({ speculativeAttempts: 1 });
  assert.equal(await mobula.get(square.remote(3)), 9);
  await assert.rejects(
    mobula.get(remote.square.options({ speculativeAttempts: 1, maxRetries: 0 }).remote(3)),
    /maxRetries is 0/,
  );
});

test("a number outside its range is refused at once, with the range", () => {
  for (const [options, message] of [
    [{ numCpus: -1 }, "the option numCpus must be a non-negative number"],
    [{ timeLimitMs: 0 }, "the option timeLimitMs must be positive and at most 365 days"],
    [{ retryDelayMs: -1e-9 }, "the option retryDelayMs must be from 0 to 365 days"],
  ] as const)
    assert.throws(() => remote.square.options(options), { code: "INVALID_ARGUMENT", message });
});

test("a count outside its range fails only the calls that have it", async () => {
  const [negative, fraction] = [remote.square.options({ maxRetries: -2 }), remote.square.options({ maxRetries: 1.5 })];
  const refusal = { code: "INVALID_ARGUMENT", message: /must be a non-negative integer, or -1 for no limit/ };
  await assert.rejects(mobula.get(negative.remote(3)), refusal);
  assert.throws(() => fraction.remote(3), refusal);
  assert.equal(await remote.square.call(3), 9);
});

test("a count may be null, a numeral, or 0 for the default", async () => {
  for (const options of [{ maxRetries: null }, { maxRetries: "2" }, { backpressure: 0 }, { timeLimitMs: 6e4 + 1e-9 }])
    assert.equal(await remote.square.options(options as never).call(3), 9);
});

test("an option is refused if the node would ignore it", () => {
  const earlier = create(WelcomeSchema, { timeOptions: true });
  assert.equal(unappliedOption(encode({ timeLimitMs: 1, priority: 0 }), earlier), undefined);
  assert.match(String(unappliedOption(encode({ retryDelayMaxMs: 1 }), earlier)), /ignore the option retryDelayMaxMs/);
});

test("work goes to the node that it names", async () => {
  const { square } = remote;
  assert.equal(await mobula.get(square.options({ scheduling: { nodeId: cluster.nodeId } }).remote(3)), 9);
  assert.equal(await mobula.get(square.options({ scheduling: "spread" }).remote(3)), 9);
  await assert.rejects(mobula.get(square.options({ scheduling: { nodeId: "0".repeat(32) } }).remote(3)), {
    execution: "not executed",
  });
  assert.throws(() => square.options({ scheduling: { nodeId: "here" } }), { code: "INVALID_ARGUMENT" });
});

test("a label selector that a node would misread gets one warning", (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const select = (zone: unknown) => remote.square.options({ labelSelector: { zone: zone as string } });
  for (const valid of ["a", "!a", "", "in(a, b)", "!in(a)", "exists()", "!exists()"]) select(valid);
  for (const misread of ["notin(a)", "notin(a)", "in(a", ["a", "b"]]) select(misread);
  const quoted = warn.mock.calls.map(
    (call) => /takes "(.*)" as a plain value of zone/.exec(String(call.arguments[0]))?.[1],
  );
  assert.deepEqual(quoted, ["notin(a)", "in(a", "a,b"]);
  assert.throws(() => remote.square.options({ labelSelector: "zone=a" as never }), { code: "INVALID_ARGUMENT" });
});

test("an actor is found by its name, and made once", async () => {
  const Named = remote.RemoteAccount.options({ name: "ann", getIfExists: true, lifetime: "detached" });
  const made = Named.remote("Ann");
  await mobula.get(made.deposit.remote(2));
  assert.equal(await mobula.get(Named.remote("Ann").deposit.remote(3)), 5);
  const found = await mobula.getActor<remote.Account>("ann");
  assert.equal(await mobula.get(found.deposit.remote(4)), 9);
  mobula.kill(found);
  await assert.rejects(mobula.getActor("nobody"), { code: "NOT_FOUND" });
});

test("a task over its memory limit fails with its peak and its limit", async () => {
  const memoryLimit = 200 << 20;
  await assert.rejects(mobula.get(remote.leak.options({ memoryLimit }).remote()), (error: mobula.MobulaError) => {
    if (process.env.MOBULA_PORTABLE) return error.message.includes("does not report the memory of a process");
    assert.deepEqual([error.code, error.memoryLimit], ["OUT_OF_MEMORY", memoryLimit]);
    return (error.peakMemory ?? 0) >= memoryLimit;
  });
  if (process.env.MOBULA_PORTABLE) return;
  const task = (await mobula.listTasks({ state: "failed" })).find(({ error }) => error.includes("memory limit"));
  assert.ok((task?.peakMemory ?? 0) >= memoryLimit, JSON.stringify(task));
});

test("a function that accepts an unknown option warns of it once", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const unknown: object = { timeout: 1, timeoutMs: undefined, unset: undefined };
  const actor = remote.Probe.options({ name: "probe" }).remote();
  const ref = await mobula.put(3, unknown);
  assert.equal(await mobula.get(ref, unknown), 3);
  assert.deepEqual(await mobula.get([ref], unknown), [3]);
  assert.deepEqual(await mobula.wait([ref], unknown), { ready: [ref], rest: [] });
  await mobula.drain(unknown);
  mobula.cancel(remote.square.remote(3), unknown);
  mobula.kill(await mobula.getActor("probe", unknown), unknown);
  mobula.kill(actor, { restart: false });
  await assert.rejects(mobula.replay(join(directory, "missing"), unknown), /missing/);
  const pinned = remote.square.options({ scheduling: { nodeId: cluster.nodeId, ...unknown } });
  assert.equal(await pinned.call(3), 9);
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments[0]),
    [
      "put has no option timeout: its options are signal, timeoutMs",
      "get has no option timeout: its options are signal, timeoutMs",
      "wait has no option timeout: its options are count, signal, timeoutMs",
      "drain has no option timeout: its options are signal, timeoutMs",
      "cancel has no option timeout: its options are force, recursive",
      "getActor has no option timeout: its options are namespace, signal, timeoutMs",
      "kill has no option timeout: its options are restart",
      "replay has no option timeout: its options are function, setup",
      "scheduling with a nodeId has no option timeout: its options are nodeId, soft",
    ],
  );
});
