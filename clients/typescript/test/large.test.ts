import assert from "node:assert/strict";
import { readdirSync, readlinkSync } from "node:fs";
import { test } from "node:test";

import * as mobula from "../src/index.js";
import { testNode } from "./cluster.js";
import { eventually, long, size } from "./framework.js";
import * as remote from "./remote.js";

const MB = size(2, 8); // the size of one value
const N = MB * 125_000; // its numbers

test("large values are arguments, results, items and puts, and go when nobody needs them", async () => {
  const cluster = await testNode({ storeBytes: (32 * MB) << 20 });
  const numbers = new Float64Array(N).fill(2);
  assert.equal(await mobula.get(remote.sum.remote(numbers)), 2 * N);
  const put = await mobula.put(numbers);
  assert.equal(await mobula.get(remote.sum.remote(put)), 2 * N);
  assert.deepEqual(await mobula.get(put), numbers);
  assert.equal(await mobula.get(mobula.pythonFunction("functions", "total").remote(put)), 2 * N);
  assert.equal(await mobula.get(remote.sum.remote(remote.ones.remote(N))), N);
  let sum = 0;
  for await (const block of remote.blocks.stream(20, 3 * N)) sum += block.length + (block[0] as number);
  assert.equal(sum, 20 * 3 * N + 190);
  for (let i = 0; i < 40; i++) await mobula.get(remote.sum.remote(numbers)); // more than the store holds
  const descriptors = `${process.env.MOBULA_TEST_PROC ?? "/proc"}/${cluster.nodePid}/fd`;
  const segments = () => readdirSync(descriptors).filter((fd) => isSegment(`${descriptors}/${fd}`)).length;
  await eventually("few segments are left", () => segments() < 10);
  await mobula.shutdown();
});

test(
  "calls to an actor keep their order behind a large argument",
  long("it starts a node and workers of its own"),
  async () => {
    await testNode();
    const account = remote.RemoteAccount.remote("Ann");
    const large = account.deposit.remote(new Uint8Array(5_000_000) as never);
    const small = account.deposit.remote(1);
    assert.match(String(await mobula.get(large)), /^0/);
    assert.match(String(await mobula.get(small)), /1$/);
    await mobula.shutdown();
  },
);

test("values that are larger than the store go to disk", async () => {
  await testNode({ storeBytes: 4 << 20 });
  const numbers = new Float64Array(1 << 20).fill(1);
  assert.deepEqual(await mobula.get(await mobula.put(numbers)), numbers);
  assert.equal(await mobula.get(remote.sum.remote(numbers)), numbers.length);
  assert.equal(await mobula.get(remote.sum.remote(remote.ones.remote(numbers.length))), numbers.length);
  await mobula.shutdown();
});

test("a value holds more refs than fit in a frame", long("it puts 60,000 values"), async () => {
  await testNode();
  const refs: mobula.Ref<number>[] = [];
  for (let i = 0; i < 60_000; i++) refs.push(await mobula.put(i));
  const last = (await mobula.get(await mobula.put(refs))).at(-1);
  assert.equal(last && (await mobula.get(last)), 59_999);
  await mobula.shutdown();
});

function isSegment(path: string): boolean {
  try {
    return /^\/memfd:mobula-|\/mobula-[^/]+ \(deleted\)$/.test(readlinkSync(path));
  } catch {
    return false; // it was closed meanwhile
  }
}
