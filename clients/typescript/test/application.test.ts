import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { runInNewContext } from "node:vm";

import { inTypeScript } from "../src/hints.js";
import * as mobula from "../src/index.js";
import { pack, packPortable } from "../src/values/write.js";
import * as app from "./application.js";
import { lives, ownWorker, testNode } from "./cluster.js";
import { eventually } from "./framework.js";

const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
const written = (file: string) => (existsSync(file) ? readFileSync(file, "utf8") : "");
const causeOf = (call: Promise<unknown>) => call.then(assert.fail as () => never, (error: Error) => error.cause);

before(() => testNode({ numCpus: 1, logs: false }));
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

test("call returns a promise of the value, and rejects with every error", async () => {
  assert.equal(await app.double.call(app.double.remote(2)), 8);
  assert.deepEqual(await app.pair.options({ numReturns: 2 }).call(1), [1, "1"]);
  await assert.rejects(app.double.call(-1), mobula.TaskError);
  await assert.rejects(app.double.call(Symbol() as never), { code: "BAD_VALUE" });

  const source = mobula.stubs.typescriptModule(new URL("application.js", import.meta.url).href);
  assert.equal(
    await source.function<(n: number) => bigint>({ name: "double", gives: mobula.stubs.bigint }).call(2),
    4n,
  );
  assert.deepEqual(
    await source.several<(n: number) => unknown>({ name: "pair", results: [mobula.stubs.bigint, null] }).call(2),
    [2n, "2"],
  );
});

test("a ref in JSON says what is missing, and is reported with its place", async () => {
  const warning = once(process, "warning");
  assert.match(JSON.stringify({ result: app.double.remote(1) }), /^{"result":"\[mobula\.Ref: await mobula\.get/);
  assert.match((await warning)[0].detail, /application\.test\.js/);
});

test("hints use the names of TypeScript's options", async () => {
  await assert.rejects(app.crash.call(), { hint: /its maxRetries is 0/ });
  await assert.rejects(app.hang.options({ timeoutMs: 1 }).call(join(directory, "late")), {
    hint: "raise the option timeoutMs",
  });
  await assert.rejects(app.double.options({ retryDelayMaxMs: 10 }).call(1), {
    message: /retryDelayMaxMs must be from retryDelayMs/,
  });
  const own = 'jobs.max_retries, "num_cpus", /tmp/working_dir and load_rows';
  assert.equal(
    inTypeScript(`set max_task_retries or time_limit. See ${own}`),
    `set maxTaskRetries or timeLimitMs. See ${own}`,
  );
});

test("values of another vm context are sent like those of this one", () => {
  const source =
    "({ map: new Map([['k', new Date(1)]]), bytes: new Uint8Array(2), numbers: new Float64Array(2), list: [{}] })";
  const [foreign, own] = [runInNewContext(source), new Function(`return ${source}`)()];
  assert.deepEqual(packPortable(foreign), packPortable(own));
  assert.deepEqual(pack([foreign, runInNewContext("new Set([/a/])")]), pack([own, new Set([/a/])]));
  assert.throws(() => pack(runInNewContext("new (class Point {})()")), { message: /is a Point/ });
});

test("an error keeps its registered class, when it is thrown and as a value", async () => {
  const cause = await causeOf(app.throwTooLong.call());
  assert.ok(cause instanceof app.TooLong && cause.cause instanceof app.TooLong);
  assert.deepEqual([cause.name, cause.message, cause.limit, cause.cause.limit], ["TooLong", "the limit is 3", 3, 2]);
  assert.equal(mobula.stubs.findError(await causeOf(app.passOn.call()), app.TooLong)?.limit, 3);
  const returned = await app.limitOf.call(new app.TooLong(1));
  assert.ok(returned instanceof app.TooLong && returned.limit === 2);
  assert.throws(() => mobula.registerError(Map as never), TypeError);
});

test("an AggregateError keeps its errors and its cause", async () => {
  for (const [count, why] of [[0], [1], [2], [0, "why"], [2, "why"]] as [number, string?][]) {
    const cause = await causeOf(app.throwSeveral.call(count, why));
    assert.ok(cause instanceof AggregateError);
    assert.deepEqual([cause.message, cause.errors.length], ["all have failed", count]);
    if (why) assert.equal((cause.cause as Error).message, why);
    assert.ok(cause.errors.every((error) => error instanceof app.TooLong && error.limit === 5));
  }
});

test("an AggregateError is also a RemoteError whose cause has the errors, as in version 0.2.0", async () => {
  const read = async (count: number, why?: string) => {
    const error = await causeOf(app.throwSeveral.call(count, why));
    assert.ok(error instanceof mobula.RemoteError);
    assert.equal(error.name, "AggregateError");
    assert.ok(!(error instanceof class extends mobula.RemoteError {}));
    return error.cause;
  };
  assert.equal(await read(0), undefined);
  assert.ok((await read(1)) instanceof app.TooLong);
  const several = await read(2);
  assert.ok(several instanceof AggregateError && !(several instanceof mobula.RemoteError));
  assert.equal(several.errors.length, 2);
  assert.equal(((await read(2, "why")) as AggregateError).errors.length, 2);
});

test("a received AggregateError can be thrown again or sent, and its errors are not repeated", async () => {
  const error = await causeOf(app.passSeveralOn.call(20)); // A second copy would exceed the 32 errors of a chain.
  assert.ok(error instanceof AggregateError && error.cause instanceof AggregateError);
  assert.deepEqual([error.errors.length, error.cause.errors.length], [20, 20]);
  assert.equal(await app.isAggregate.call(error), true);
});

test("a stray error does not fail the next task, and its worker is replaced", async () => {
  for (const kind of ["rejection", "exception"] as const) {
    const pid = await app.leaveStray.options(ownWorker(kind)).call(kind);
    assert.equal(await app.meetStray.options(ownWorker(kind)).call(), pid);
    await eventually("the worker has exited", () => !lives(pid));
  }
});

test("a stray rejection fails the running call that has caused it, and ends an actor only if its method does not return", async () => {
  const journal = app.Journal.remote(join(directory, "strays"));
  const pid = await journal.leaveStray.call("rejection");
  assert.equal(await journal.meetStray.call(), pid);
  assert.equal(await journal.add.call("alive"), "alive");
  const [cause] = await Promise.all([
    causeOf(app.ownStray.call()),
    assert.rejects(journal.ownStray.call(), { code: "ACTOR_DIED" }),
  ]);
  assert.ok(cause instanceof app.TooLong);
});

test("map gives each input with its value or error, and then the error of the iterator", async () => {
  async function* inputs() {
    yield* [1, -1, 0, 3];
    throw new Error("the listing has failed");
  }
  const seen: unknown[] = [];
  const read = async () => {
    for await (const outcome of mobula.map(inputs(), (n) =>
      n === 0 ? assert.fail("refused") : app.double.remote(n),
    )) {
      seen.push([outcome.input, outcome.ok ? outcome.value : (outcome.error as Error).message]);
    }
  };
  await assert.rejects(read(), /the listing has failed/);
  assert.equal(seen.join(" "), "1,2 -1,RangeError: negative 0,refused 3,6");
  assert.throws(() => mobula.map([], app.double.remote, { concurrency: 0 }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(mobula.map([1], app.double.call as never).next(), /must return a ref/);
});

test("map reads no more inputs than its limit, and leaving the loop cancels the calls and closes the iterator", async () => {
  const file = join(directory, "left");
  let [read, isClosed] = [0, false];
  function* endless() {
    try {
      for (;;) yield read++;
    } finally {
      isClosed = true;
    }
  }
  const submit = (n: number) => (n === 0 ? app.hang.options({ numCpus: 0 }).remote(file) : app.double.remote(n));
  for await (const { input } of mobula.map(endless(), submit, { concurrency: 2, ordered: false })) {
    assert.equal(read, input + 1);
    if (input < 3) continue;
    await eventually("the first call has started", () => written(file));
    break;
  }
  assert.deepEqual([read, isClosed], [4, true]);
  await eventually("the first call was cancelled", () => written(file) === "started cancelled");
});

test("a signal stops a map that waits for a call and for its next input", async () => {
  const [file, controller] = [join(directory, "aborted"), new AbortController()];
  async function* stalls() {
    yield file;
    await new Promise(() => {});
  }
  const next = mobula.map(stalls(), app.hang.remote, { signal: controller.signal }).next();
  await eventually("the call has started", () => written(file));
  controller.abort(new Error("enough"));
  await assert.rejects(next, /enough/);
  await eventually("the call was cancelled", () => written(file) === "started cancelled");
});

test("idle and busy actors are disposed of at shutdown", async () => {
  const files = [join(directory, "idle"), join(directory, "busy")] as const;
  const [idle, busy] = [app.Journal.remote(files[0]), app.Journal.remote(files[1])];
  await Promise.all([idle.add.call("a"), busy.add.call("b")]);
  busy.hang.remote();
  await eventually("the call has started", () => written(files[1]));
  await mobula.shutdown();
  await eventually("both are disposed of", () => files.map(written).join() === "a ,started b ");
  assert.ok(idle && busy, "their handles were kept");
});
