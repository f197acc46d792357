import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { heldBy } from "../src/refs.js";
import { testNode } from "./cluster.js";
import * as remote from "./remote.js";

const LENGTH = 11_000;
const CACHED = Math.ceil((64 << 20) / (8 * LENGTH)); // the 763 values that fill the cache of copies
const COUNT = 500; // The puts and the results together must be more than the cache holds.

before(() => {
  process.env.MOBULA_JOB_BYTES = "1MiB";
  return testNode({ storeBytes: 16 << 20 });
});
after(() => mobula.shutdown());

test("a program keeps more small values than its budget and the store, and few copies of them", async () => {
  const puts: mobula.Ref<Float64Array>[] = [];
  for (let i = 0; i < COUNT; i++) puts.push(await mobula.put(new Float64Array(LENGTH).fill(i)));
  const results = puts.map((_, i) => remote.ones.remote(LENGTH + i));
  const copies = () => [...puts, ...results].filter((ref) => heldBy(ref).entry.value).length;
  assert.ok(copies() < 200);
  for (const [i, ref] of puts.entries()) assert.equal((await mobula.get(ref))[LENGTH - 1], i);
  for (const [i, ref] of results.entries()) assert.equal((await mobula.get(ref)).length, LENGTH + i);
  // Values within the job's budget are kept beside the cache.
  assert.ok(copies() < CACHED + 50, `${copies()} of ${2 * COUNT} values have a copy`);
  for (const ref of puts.slice(200, 210)) {
    assert.equal((await mobula.get(ref))[0], puts.indexOf(ref));
    await mobula.get(remote.sum.remote(ref));
  }
  let items = 0;
  for await (const _ of remote.blocks.stream(100, 8 * LENGTH)) items++;
  assert.equal(items, 100);
});
