import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { testNode } from "./cluster.js";
import { eventually } from "./framework.js";
import * as remote from "./remote.js";

const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));

before(() => testNode());
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const got: T[] = [];
  for await (const item of items) got.push(item);
  return got;
}

test("what a function yields is read while it runs", async () => {
  assert.deepEqual(await all(remote.count.stream(5)), [1, 2, 3, 4, 5]);
  assert.deepEqual(await all(remote.count.stream(0)), []);
  const many = await all(remote.count.options({ backpressure: 3 }).stream(500));
  assert.deepEqual([many.length, many[499]], [500, 500]);
});

test("streams of Python and of actors are read likewise", async () => {
  const letters = mobula.pythonFunction<(n: number) => Iterable<string>>("functions", "letters");
  assert.deepEqual(await all(letters.stream(3)), ["a", "b", "c"]);
  const teller = mobula
    .typescriptClass<remote.Teller, []>(new URL("remote.js", import.meta.url).href, "Teller")
    .remote();
  assert.deepEqual(await all(teller.tell.stream("so", "it", "goes")), ["so", "it", "goes"]);
});

test("an error ends a stream after the items before it", async () => {
  const got: unknown[] = [];
  const reading = (async () => {
    for await (const item of remote.breaks.stream()) got.push(item);
  })();
  await assert.rejects(reading, { code: "TASK_FAILED", message: "Error: no more" });
  assert.deepEqual(got, ["one"]);
});

test("whoever leaves the loop early ends the task", async () => {
  const left = join(directory, "left");
  for await (const item of remote.count.stream(1e15, left)) if (item === 10) break;
  await eventually("the generator was left", () => existsSync(left));
});

test("items may be taken as refs, and passed on", async () => {
  const squares: mobula.Ref<number>[] = [];
  for await (const item of remote.count.stream(4).refs()) squares.push(remote.square.remote(item));
  assert.deepEqual(await mobula.get(squares), [1, 4, 9, 16]);
});

test("each of several results has a ref of its own", async () => {
  const [quotient, rest] = remote.divide.options({ numReturns: 2 }).remote(17, 5);
  assert.deepEqual([await mobula.get(rest), await mobula.get(remote.square.remote(quotient))], [2, 9]);
  await assert.rejects(
    mobula.get(remote.divide.options({ numReturns: 3 }).remote(17, 5)),
    /for 3 results.*a list of 2/,
  );
  await assert.rejects(mobula.get(remote.count.remote(3)), /yields: call it as a stream/);
});
