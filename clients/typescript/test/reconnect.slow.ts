import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { session } from "../src/calls.js";
import * as mobula from "../src/index.js";
import { eventually } from "./framework.js";
import { add, durable, type Journal, Journals, type Node, reaches, recordStates, startNodes, underLoad } from "./service.js";

const ROLES = ["third", "old", "new"];

async function initRemotely(head: Node, nodes: readonly Node[]): Promise<void> {
  const [token] = (await head.run("api-token", "create", "--role", "submit")).split("\n");
  Object.assign(process.env, { RAY_AUTH_TOKEN: token, NO_PROXY: "*" });
  await mobula.init({ address: nodes.map(({ remote }) => remote).join(), project: false, namespace: "shop" });
}

for (const [owner, ownerRole] of ROLES.entries()) {
  for (const [host, hostRole] of ROLES.entries()) {
    test(`a remote service moves while the ${ownerRole} node owns its actor and the ${hostRole} node runs it`, async (t) => {
      const nodes = (await startNodes(t, 3)) as [Node, Node, Node];
      const [head, old, next] = nodes;
      await mobula.init({ address: nodes[owner]?.directory ?? "", namespace: "shop" });
      const placed = durable.options({ scheduling: { nodeId: nodes[host]?.id ?? "", soft: true } });
      await mobula.get(placed.remote().echo.remote(1));
      await mobula.shutdown();
      await initRemotely(head, [old, next]);
      const states = recordStates(t);
      const journal = (owner + host) % 2 ? durable.remote() : await mobula.getActor<Journal>("journal");
      await underLoad(journal, () => head.run("drain", old.id, "--timeout", "60s"));
      assert.deepEqual(states, ["draining", "connected"]);
    });
  }
}

test("a batch program stays on a draining node", async (t) => {
  const [head, member] = (await startNodes(t, 2)) as [Node, Node];
  await mobula.init({ address: `${member.directory},${head.directory}` });
  const [own, stored] = [Journals.remote(), await mobula.put(1)];
  await assert.rejects(head.run("drain", member.id, "--timeout", "3s"), /connected driver/);
  assert.equal(mobula.connectionState(), "draining");
  assert.equal(await mobula.get(own.echo.remote(add.remote(stored, 2))), 3);
  await mobula.shutdown();
  await member.exited();
});

test("a remote service keeps nothing of the sessions that it has lost", async (t) => {
  setFlagsFromString("--expose-gc");
  const [head, ...members] = (await startNodes(t, 3)) as [Node, Node, Node];
  await initRemotely(head, members);
  const journal = durable.remote();
  const descriptors = () => readdirSync("/dev/fd").length;
  const lost: WeakRef<object>[] = [];
  let baseline = 0;
  for (let round = 0; round < 12; round++) {
    assert.equal(await mobula.get(journal.echo.remote(add.remote(round, 1))), round + 1);
    await mobula.kv.put("round", String(round)); // The control plane then also has the actor.
    if (round === 1) baseline = descriptors();
    if (round > 0) lost.push(new WeakRef(session())); // The handle refers to the first session.
    const [node, job, start] = [members[round % 2] as Node, session().welcome.jobId, performance.now()];
    await node.kill();
    await eventually("there is a new job", () => session().welcome.jobId !== job);
    t.diagnostic(`a new session after ${Math.round(performance.now() - start)} ms`);
    await node.restart();
  }
  await reaches("connected");
  await mobula.get(journal.echo.remote(add.remote(1, 1)));
  await eventually("the descriptors are closed", () => descriptors() <= baseline);
  await eventually("the lost sessions are collected", async () => {
    runInNewContext("gc")();
    await sleep(0);
    return lost.every((one) => !one.deref());
  });
});
