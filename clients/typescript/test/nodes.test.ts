import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { TESTS } from "./cluster.js";
import { eventually } from "./framework.js";
import { ones, sum } from "./remote.js";
import { Meter, parentPid, parentPidIn, RemoteGates } from "./stateful.js";

const { get, kv, metrics } = mobula;
let cluster: mobula.TestCluster;
let head: mobula.TestNode;
let member: mobula.TestNode;

before(async () => {
  process.chdir(TESTS);
  cluster = await mobula.startCluster([{ metricsPort: 0 }]);
  [head, member] = [
    cluster.nodes[0] as mobula.TestNode,
    await cluster.addNode({ resources: { disk: 2 }, labels: { zone: "b" } }),
  ];
  await mobula.init({ address: cluster.address });
});
after(() => cluster.stop());

/** Reads a value until it satisfies a condition, for at most a minute. */
async function until<T>(read: () => Promise<T>, isSo: (value: T) => boolean): Promise<T> {
  let value!: T;
  const look = async () => {
    value = await read();
    return isSo(value);
  };
  await eventually(() => `${isSo} for ${JSON.stringify(value)}`, look);
  return value;
}

test("tasks run in the bundle that they name, until the group is removed", async () => {
  const group = await mobula.placementGroup([{ numCpus: 1 }, { numCpus: 1, resources: { disk: 1 } }], {
    strategy: "strictSpread",
    name: "pair",
  });
  assert.deepEqual(group.nodeIds, [head.id, member.id]);
  assert.deepEqual(await mobula.getPlacementGroup("pair"), group);
  assert.deepEqual(
    (await mobula.listPlacementGroups()).filter(({ id }) => id === group.id),
    [{ ...group, name: "pair", state: "created" }],
  );
  const { total } = await until(mobula.clusterResources, ({ available }) => available.disk === 1);
  assert.equal(total.disk, 2);
  const inBundle = (bundle: number) => parentPid.options({ scheduling: { placementGroup: group, bundle } }).remote();
  const [first, second] = await get([inBundle(0), inBundle(1)]);
  assert.notEqual(first, second);
  assert.equal(await get(parentPidIn.options({ numCpus: 0 }).remote(group, 1)), second);
  await assert.rejects(get(inBundle(2)), { code: "INVALID_ARGUMENT" });
  await group[Symbol.asyncDispose]();
  await assert.rejects(get(inBundle(0)), { code: "PLACEMENT_GROUP_REMOVED" });
  await assert.rejects(mobula.getPlacementGroup("pair"), { code: "NOT_FOUND" });
});

test("bundles choose their nodes by label", async () => {
  const inZone = (zone: string) => ({ numCpus: 0.5, labelSelector: { zone } });
  const group = await mobula.placementGroup([inZone("b"), inZone("!b")]);
  assert.deepEqual(group.nodeIds, [member.id, head.id]);
  await mobula.removePlacementGroup(group);
});

test("bundles choose the head by its role, and a node by its address", async () => {
  const bundle = (name: string, value: string) => ({ numCpus: 0.1, labelSelector: { [`mobula.dev/${name}`]: value } });
  const bundles = [bundle("role", "member"), bundle("role", "!member"), bundle("address", "127.0.0.1")];
  const group = await mobula.placementGroup(bundles, { timeoutMs: 60_000 });
  assert.deepEqual(group.nodeIds.slice(0, 2), [member.id, head.id]);
  await mobula.removePlacementGroup(group);
});

test("a group that is not reserved in time is removed", async () => {
  await assert.rejects(mobula.placementGroup([{ numCpus: 64 }], { name: "huge", timeoutMs: 20 }), {
    code: "GET_TIMEOUT",
  });
  await assert.rejects(mobula.getPlacementGroup("huge"), { code: "NOT_FOUND" });
});

test("lists have the actors and tasks of every node", async () => {
  const nodes = await mobula.listNodes();
  assert.deepEqual(nodes.map(({ id }) => id).sort(), [head.id, member.id].sort());
  const row = nodes.find(({ id }) => id === member.id);
  assert.deepEqual([row?.state, row?.labels.zone, row?.resources.CPU, row?.resources.disk], ["alive", "b", 1, 2]);

  const gates = RemoteGates.options({ name: "gates", labelSelector: { zone: "b" } }).remote();
  gates.pass.remote("never");
  const actors = await until(
    () => mobula.listActors({ state: "alive" }),
    (rows) => rows.length > 0,
  );
  assert.deepEqual(
    actors.map(({ name, nodeId }) => [name, nodeId]),
    [["gates", member.id]],
  );
  const running = await until(
    () => mobula.listTasks({ state: "running" }),
    (rows) => rows.some((task) => task.function.endsWith("#Gates.pass")),
  );
  assert.deepEqual([running.at(-1)?.actorId, running.at(-1)?.nodeId], [actors[0]?.id, member.id]);
  mobula.kill(gates);
});

test("a list of several pages is complete, and a limit cuts it", async () => {
  const labels = Object.fromEntries(Array.from({ length: 40 }, (_, i) => [`label${i}`, "x".repeat(250)]));
  const refs = Array.from({ length: 120 }, () =>
    parentPid.options({ name: "paged", labels, scheduling: { nodeId: head.id } }).remote(),
  );
  await get(refs);
  const ids = (await mobula.listTasks()).filter(({ name }) => name === "paged").map(({ id }) => id);
  assert.deepEqual(ids.sort(), refs.map(({ id }) => id.slice(0, 32)).sort());
  assert.equal((await mobula.listTasks({ limit: 100, allJobs: true })).length, 100);
});

test("a key is written only if it has the expected version", async () => {
  const version = await kv.put("k", new Uint8Array([0, 255]), { ifVersion: 0 });
  await assert.rejects(kv.put("k", "again", { ifVersion: 0 }), { code: "ALREADY_EXISTS" });
  await assert.rejects(kv.put("k", "stale", { ifVersion: version + 1 }), { code: "ALREADY_EXISTS" });
  assert.deepEqual(await kv.get("k"), { value: Buffer.from([0, 255]), version });
  assert.equal(await kv.get("k", { namespace: "other" }), undefined);
  await kv.put("k", Buffer.alloc(1_000_000));
  assert.equal((await kv.get("k"))?.value.length, 1_000_000);
  assert.deepEqual([await kv.delete("k"), await kv.delete("k")], [true, false]);
});

test("the node sums counters over processes, and drops the gauges of a process that was killed", async () => {
  const scrape = async () => (await fetch(`http://127.0.0.1:${head.metricsPort}/metrics`)).text();
  const meter = Meter.options({ scheduling: { nodeId: head.id } }).remote();
  await get(meter.record.remote());
  metrics.counter("orders", { tags: ["shop"] }).add(1, { shop: "north" });
  const total = /^ray_orders_total\{.*shop="north".*\} 3$/m;
  const page = await until(scrape, (text) => total.test(text));
  for (const line of [
    /^ray_stock\{.*\} 5$/m,
    /^ray_weight_bucket\{.*le="1(\.0)?".*\} 1$/m,
    /^ray_weight_count.* 3$/m,
    /^ray_weight_sum.* 11\.5$/m,
  ]) {
    assert.match(page, line);
  }
  mobula.kill(meter);
  assert.match(await until(scrape, (text) => !text.includes("ray_stock")), total);
});

test("options that cannot be honoured are refused", async () => {
  const refused: (() => unknown)[] = [
    () => mobula.placementGroup([]),
    () => mobula.placementGroup([{}]),
    () => mobula.placementGroup([{ CPU: 1 } as never]),
    () => mobula.placementGroup([{ numCpus: 1 }], { strategy: "PACK" as never }),
    () =>
      parentPid.options({
        scheduling: { placementGroup: { id: head.id, nodeIds: [] }, captureChildTasks: true } as never,
      }),
    () => get(parentPid.options({ concurrencyGroup: "io" } as never).remote()),
    () => mobula.listTasks({ state: "RUNNING" as never }),
    () => mobula.listActors({ limit: 0 }),
    () => kv.put("k", "v", { ttl: 1 } as never),
    () => kv.put("k", Buffer.alloc(2 << 20)),
    () => kv.delete("state", { namespace: "mobula.dev/serve" }),
    () => metrics.counter("two words"),
    () => [metrics.counter("twice"), metrics.gauge("twice")],
    () => metrics.gauge("tagged", { tags: ["a"] }).set(1, { b: "x" } as never),
    () => metrics.histogram("unsorted", [2, 1]),
    () => mobula.actorPool([]),
    () => cluster.addNode({ cpus: 1 } as never),
  ];
  for (const call of refused) await assert.rejects(async () => call(), { code: "INVALID_ARGUMENT" }, String(call));
});

test("spread tasks run on every node, although the first node is idle", async () => {
  const [spread, parents] = [parentPid.options({ scheduling: "spread", numCpus: 0.1 }), new Set<number>()];
  await eventually("two nodes have run a task", async () => parents.add(await get(spread.remote())).size === 2);
});

test("a result that is lost with its node is reconstructed if its task has retries", async () => {
  const resources = { spare: 1 };
  const lost = await cluster.addNode({ resources });
  const [retried, once] = [
    ones.options({ resources }).remote(1 << 18),
    ones.options({ resources, maxRetries: 0 }).remote(1 << 18),
  ];
  await get([sum.options({ resources }).remote(retried), sum.options({ resources }).remote(once)]);
  await lost.kill();
  await cluster.addNode({ resources });
  assert.equal(await get(sum.remote(retried)), 1 << 18);
  await assert.rejects(get(once), { code: "OBJECT_LOST" });
});

test("killing a node fails the calls of its actors, and stopping the cluster disconnects the program", async () => {
  const gates = RemoteGates.options({ resources: { disk: 1 } }).remote();
  await get(gates.echo.remote(1));
  await member.kill();
  await assert.rejects(get(gates.pass.remote("never")), { code: /^ACTOR_(DIED|UNAVAILABLE)$/ });
  await cluster.stop();
  assert.throws(() => parentPid.remote(), { code: "SESSION_CLOSED" });
  await assert.rejects(mobula.init({ address: cluster.address }), { code: "UNAVAILABLE" });
  await assert.rejects(mobula.init({ address: cluster.address, metricsPort: 0 }), { code: "INVALID_ARGUMENT" });
});
