import assert from "node:assert/strict";
import { test } from "node:test";

import { splitAddresses } from "../src/driver.js";
import * as mobula from "../src/index.js";
import { add, Journals, type Node, nap, reaches, recordStates, restorable, startNodes } from "./service.js";

test("after a restart of its node, a driver has lost its refs and keeps its detached actors", async (t) => {
  const [node] = (await startNodes(t, 1)) as [Node];
  await mobula.init({ address: node.directory });
  const states = recordStates(t);
  const [created, alias, own] = [restorable.remote(), restorable.remote(), Journals.remote()];
  await mobula.get([created.echo.remote(1), alias.echo.remote(1)]);
  await mobula.kv.put("key", "value");
  const [stored, running] = [await mobula.put(1), nap.remote()];
  await node.kill();
  await assert.rejects(mobula.get(running), { code: "NODE_LOST", execution: "may have executed" });
  assert.throws(() => add.remote(1, 2), { code: "NODE_LOST", execution: "not executed" });
  await node.restart();
  await reaches("connected");
  assert.deepEqual(await mobula.get([created.echo.remote(1), alias.echo.remote(2), add.remote(1, 2)]), [1, 2, 3]);
  assert.ok(await mobula.kv.get("key"), "the anonymous namespace is kept");
  assert.equal((await mobula.wait([running])).ready[0], running);
  assert.throws(() => add.remote(stored, 2), { code: "NODE_LOST" });
  await assert.rejects(mobula.get(own.echo.remote(1)), { code: "ACTOR_DIED" });
  mobula.kill(alias);
  await assert.rejects(mobula.get(created.echo.remote(1)), { code: "ACTOR_DIED" });
  assert.deepEqual(states, ["reconnecting", "connected"]);

  await mobula.shutdown();
  await mobula.init({ address: node.directory, reconnect: false });
  await node.kill();
  await reaches("closed");
});

test("a list of addresses has addresses of one kind", () => {
  for (const list of ["/a,", "/a,local", "mobula://a,b", "/a,mobula://b"])
    assert.throws(() => splitAddresses(list), { code: "INVALID_ARGUMENT" });
});
