import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import * as mobula from "../src/index.js";
import { TESTS } from "./cluster.js";
import { eventually, long } from "./framework.js";
import { compete, RemoteWitness, WAYS } from "./speculation.js";

test("an attempt that loses cancels nothing that it has submitted", long("it starts two nodes"), async (t) => {
  process.chdir(TESTS);
  const cluster = await mobula.startCluster([{ numCpus: 1 }, { numCpus: 1 }]);
  t.after(() => cluster.stop());
  await mobula.init({ address: cluster.address });
  const witness = RemoteWitness.remote();
  // An extra attempt has little time for the start of its worker.
  for (const { id } of cluster.nodes)
    await compete.options({ speculativeAttempts: 0, scheduling: { nodeId: id } }).call(witness, "map", "");
  const verdicts: Record<string, string> = {};
  for (const way of Object.keys(WAYS) as (keyof typeof WAYS)[]) {
    const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const task = compete.options({ name: way }); // Each way gets its own budget.
    for (let i = 0; i < 3; i++) await task.call(witness, way, "");
    assert.equal(await task.call(witness, way, directory), "extra");
    const file = join(directory, "verdict");
    verdicts[way] = await eventually(`the verdict on ${way}`, () => existsSync(file) && readFileSync(file, "utf8"));
  }
  assert.deepEqual(verdicts, Object.fromEntries(Object.keys(WAYS).map((way) => [way, "running"])));
});
