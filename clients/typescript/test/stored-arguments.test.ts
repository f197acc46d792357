import assert from "node:assert/strict";
import { test } from "node:test";

import { session } from "../src/calls.js";
import { Entry } from "../src/entry.js";
import * as mobula from "../src/index.js";
import { type StoredArgument, StoredArguments } from "../src/stored-arguments.js";
import type { Packed } from "../src/values/write.js";
import { testNode } from "./cluster.js";
import * as remote from "./remote.js";

const N = 250_000; // so many numbers do not fit in a call
const UNSAMPLED = 1001; // a position that the fingerprint does not read

/** Stored arguments whose writes finish when the test says so. */
class Fixture {
  readonly writes: ((isWritten: boolean) => void)[] = [];
  readonly #stored = new StoredArguments({
    put: (_copy, _uses, done) => new Entry(new Uint8Array(20), this.writes.push(done)),
    release: (entry) => entry.holds--,
  });

  call(data: Uint8Array, refs: Uint8Array[] = []): { argument: StoredArgument; finish: () => void } {
    const packed: Packed = { meta: Uint8Array.of(1), buffers: [data], refs };
    const argument = this.#stored.put(packed, []);
    const result = new Entry(new Uint8Array(20), 0);
    this.#stored.submitted(result, [argument]);
    argument.entry.holds--;
    return { argument, finish: () => this.#stored.finished(result) };
  }
}

const filled = (byte: number) => new Uint8Array(200_000).fill(byte);

test("pending calls share an equal argument until the last has finished", () => {
  const f = new Fixture();
  const [first, other, second] = [f.call(filled(1)), f.call(filled(2)), f.call(filled(1))];
  assert.equal(first.argument, second.argument);
  assert.notEqual(first.argument, other.argument);
  first.finish();
  assert.equal(first.argument.entry.holds, 1);
  second.finish();
  assert.equal(first.argument.entry.holds, 0);
  assert.notEqual(f.call(filled(1)).argument, first.argument);
});

test("an argument with a changed byte or another ref is stored again", () => {
  const f = new Fixture();
  const data = filled(1);
  f.call(data);
  data[UNSAMPLED] = 2;
  f.call(data);
  f.call(data, [new Uint8Array(20)]);
  f.call(data, [new Uint8Array(20).fill(1)]);
  assert.equal(f.writes.length, 4);
});

test("only an argument that repeats keeps its copy after the write", () => {
  const f = new Fixture();
  const first = f.call(filled(1));
  f.writes[0]?.(true);
  assert.equal(first.argument.copy, undefined);
  const second = f.call(filled(1));
  f.writes[1]?.(true);
  assert.equal(f.call(filled(1)).argument, second.argument);
});

test("a failed write is not shared, nor is one that the cancellation of another task could stop", () => {
  const f = new Fixture();
  const first = f.call(filled(1));
  first.argument.writing = { task: "another task" };
  const second = f.call(filled(1));
  assert.notEqual(second.argument, first.argument);
  f.writes[1]?.(false);
  assert.notEqual(f.call(filled(1)).argument, second.argument);
});

test("only the newest calls keep their arguments", () => {
  const f = new Fixture();
  const first = f.call(filled(1));
  for (let i = 0; i < 64; i++) f.call(filled(2));
  assert.equal(first.argument.entry.holds, 0);
});

test("calls share one object on a node, get their own values, and release the object", async (t) => {
  await testNode();
  const put = t.mock.method(session().storedArguments, "put");
  const numbers = new Float64Array(N).fill(1);
  const cancelled = remote.sum.options({ resources: { absent: 1 } }).remote(numbers);
  const refs = [remote.erase.remote(numbers), remote.sum.remote(numbers), remote.sum.remote(numbers)];
  numbers[UNSAMPLED] = 2;
  refs.push(remote.sum.remote(numbers));
  mobula.cancel(cancelled);
  await assert.rejects(mobula.get(cancelled), { code: "CANCELLED" });
  assert.deepEqual(await mobula.get(refs), [N, N, N, N + 1]);
  const entries = new Set(put.mock.calls.map(({ result }) => result?.entry));
  assert.deepEqual(
    [...entries].map((entry) => entry?.holds),
    [0, 0],
  );
  await mobula.shutdown();
});
