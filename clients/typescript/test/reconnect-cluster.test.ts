import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { session } from "../src/calls.js";
import * as mobula from "../src/index.js";
import { installPackage } from "./cluster.js";
import { eventually, long } from "./framework.js";
import {
  add,
  type Counter,
  Counters,
  type Journal,
  Journals,
  type Node,
  reaches,
  recordStates,
  restorable,
  startNodes,
  TOKEN,
  underLoad,
} from "./service.js";

const LONG = process.env.MOBULA_PORTABLE
  ? { skip: "not on the portable back end: it serves one machine" }
  : long("it starts a cluster, and drains or kills its nodes");
const ROLES = ["third", "old", "new"];

// The workers of a remote driver import the package from the directory in which their node was started.
const home = mkdtempSync(join(tmpdir(), "mobula-test-"));
installPackage(join(home, "node_modules", "mobula"));
process.chdir(home);
process.setMaxListeners(100); // Each node has a listener for the exit.
process.once("exit", () => rmSync(home, { recursive: true, force: true }));

async function initRemotely(nodes: readonly Node[]): Promise<void> {
  Object.assign(process.env, { RAY_AUTH_TOKEN: TOKEN, NO_PROXY: "*" });
  await mobula.init({ address: nodes.map(({ remote }) => remote).join(), project: false, namespace: "shop" });
}

for (const [owner, ownerRole] of ROLES.entries()) {
  for (const [host, hostRole] of ROLES.entries()) {
    test(
      `a remote service moves while the ${ownerRole} node owns its actor and the ${hostRole} node runs it`,
      LONG,
      async (t) => {
        const nodes = (await startNodes(t, 3)) as [Node, Node, Node];
        const [head, old, next] = nodes;
        await mobula.init({ address: nodes[owner]?.directory ?? "", namespace: "shop" });
        const placed = restorable.options({ scheduling: { nodeId: nodes[host]?.id ?? "", soft: true } });
        await mobula.get(placed.remote().echo.remote(1));
        await mobula.shutdown();
        await initRemotely([old, next]);
        const states = recordStates(t);
        const journal = (owner + host) % 2 ? restorable.remote() : await mobula.getActor<Journal>("journal");
        await underLoad(journal, () => head.run("drain", old.id, "--timeout", "60s"));
        assert.deepEqual(states, ["draining", "connected"]);
      },
    );
  }
}

test("a service leaves a draining node without a failed or reordered call", LONG, async (t) => {
  const [head, member] = (await startNodes(t, 2)) as [Node, Node];
  await mobula.init({ address: `${head.directory}-missing, ${member.directory}, ${head.directory}` });
  const states = recordStates(t);
  await underLoad(restorable.remote(), () => head.run("drain", member.id, "--timeout", "60s"));
  assert.deepEqual(states, ["draining", "connected"]);
});

test("a drain ends although an actor on a third node has dropped a ref of the old session", LONG, async (t) => {
  const [head, old, next] = (await startNodes(t, 3)) as [Node, Node, Node];
  await mobula.init({ address: head.directory, namespace: "shop" });
  await mobula.get(Counters.options({ name: "counter", lifetime: "detached" }).remote().count.remote([]));
  await mobula.shutdown();
  await mobula.init({ address: `${old.directory},${next.directory}`, namespace: "shop" });
  const counter = await mobula.getActor<Counter>("counter");
  const refs = [await mobula.put("from before the drain")];
  await mobula.get(add.remote(1, 1)); // The node must know the ref before the drain begins.
  const passOn = async () => {
    await reaches("draining");
    refs[0] = await mobula.put("spans the move");
    await reaches("connected");
    assert.equal(await mobula.get(counter.count.remote(refs.splice(0))), 1);
  };
  await Promise.all([head.run("drain", old.id, "--timeout", "60s"), passOn()]);
  await old.exited();
});

test("a batch program stays on a draining node", LONG, async (t) => {
  const [head, member] = (await startNodes(t, 2)) as [Node, Node];
  await mobula.init({ address: `${member.directory},${head.directory}` });
  const [own, stored] = [Journals.remote(), await mobula.put(1)];
  await mobula.get(own.echo.remote(stored)); // The node must know both before the drain begins.
  await assert.rejects(head.run("drain", member.id, "--timeout", "3s"), /connected driver/);
  await reaches("draining");
  assert.equal(await mobula.get(own.echo.remote(add.remote(stored, 2))), 3);
  await mobula.shutdown();
  await member.exited();
});

test("a remote service keeps nothing of the sessions that it has lost", LONG, async (t) => {
  setFlagsFromString("--expose-gc");
  const [, ...members] = (await startNodes(t, 3)) as [Node, Node, Node];
  await initRemotely(members);
  const journal = restorable.remote();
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
