import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { testNode } from "./cluster.js";
import * as remote from "./remote.js";

const TEMPLATES = 10_000; // A session registers at most so many, and then reuses their numbers.

before(() => testNode());
after(() => mobula.shutdown());

test("each call runs its own function after the numbers of the templates are reused", async () => {
  const first = remote.ones.options({});
  assert.equal((await first.call(3)).length, 3);

  // Each copy of a function has a template of its own. The earliest calls are still pending when theirs are replaced.
  const numbers = Array.from({ length: TEMPLATES + 100 }, (_, i) => i);
  const sums = numbers.map((i) => remote.sum.options({}).remote(Float64Array.of(i, 1)));
  const again = first.remote(4);

  assert.deepEqual(await mobula.get(again), new Float64Array(4).fill(1));
  assert.deepEqual(
    await mobula.get(sums),
    numbers.map((i) => i + 1),
  );
});
