import type { GetUsageResponseJson, GPUUsageJson, NodeUsageJson } from "../gen/mobula/v1/activity_pb";
import type { NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { CLUSTER } from "../source/methods";
import { num } from "./format";
import { poll, type Query, useSource } from "./query.svelte";

const SERIES = [
  "unixS",
  "cpusUsed",
  "cpusReserved",
  "gpusReserved",
  "memoryBytes",
  "storeBytes",
  "spilledBytes",
  "tasksPerSecond",
  "gpusUsed",
  "gpuMemoryBytes",
] as const;
export type Series = (typeof SERIES)[number];

/** A node keeps this many samples that are a second apart. */
const SAMPLES = 600;

/** The last samples are asked for again, because the clocks of nodes differ. */
const OVERLAP_S = 5;

/** Polls the use of the nodes. After the first answer it asks only for new samples. */
export function usageQuery(options: () => { byMinute?: boolean; workers?: boolean }): Query<GetUsageResponseJson> {
  const source = useSource();
  return poll(
    options,
    async (request, signal, previous: GetUsageResponseJson | undefined) => {
      const known = previous?.nodes ?? [];
      const newest = Math.min(...known.map((node) => latest(node, "unixS")));
      const after =
        known.length && newest && !request.byMinute ? { afterUnixNs: `${newest - OVERLAP_S}000000000` } : undefined;
      const answer = await source.call("GetUsage", { ...CLUSTER, ...request, ...after }, signal);
      if (!after) return answer;
      const before = new Map(known.map((node) => [node.nodeId, node]));
      // A node that has joined, or that was missing from the last answer, needs its whole history.
      if (answer.nodes?.some((node) => !before.has(node.nodeId)))
        return source.call("GetUsage", { ...CLUSTER, ...request }, signal);
      return { ...answer, nodes: (answer.nodes ?? []).map((node) => append(before.get(node.nodeId) ?? {}, node)) };
    },
    { every: source.live ? 2 : Number.POSITIVE_INFINITY },
  );
}

function append(older: NodeUsageJson, newer: NodeUsageJson): NodeUsageJson {
  const from = num(newer.unixS?.[0]) || Number.POSITIVE_INFINITY;
  const kept = (older.unixS ?? []).filter((time) => num(time) < from).length;
  const joined = { ...newer };
  for (const name of SERIES)
    joined[name] = [...(older[name] ?? []).slice(0, kept), ...(newer[name] ?? [])].slice(-SAMPLES);
  return joined;
}

export function latest(node: NodeUsageJson | undefined, series: Series): number {
  return num(node?.[series]?.at(-1));
}

/**
 * Nodes measure the CPUs and the memory of their whole machine. Of the nodes that share one, this keeps the node with
 * the most samples.
 */
export function oneForEachMachine(nodes: NodeUsageJson[], known: NodeInfoJson[]): NodeUsageJson[] {
  const hosts = new Map(known.map(({ record }) => [record?.ref?.nodeId, record?.hostname]));
  const machine = (node: NodeUsageJson) =>
    `${hosts.get(node.nodeId) ?? node.nodeId} ${node.cpus} ${node.memoryCapacityBytes}`;
  const byLength = nodes.toSorted((a, b) => num(a.unixS?.length) - num(b.unixS?.length));
  return [...new Map(byLength.map((node) => [machine(node), node])).values()];
}

function timesOf(nodes: NodeUsageJson[]): number[] {
  return [...new Set(nodes.flatMap((node) => (node.unixS ?? []).map(num)))].sort((a, b) => a - b);
}

/** Adds up the series of several nodes. A node that has missed a sample counts with its previous one. */
export function total(nodes: NodeUsageJson[], times = timesOf(nodes)): Record<Series, number[]> {
  const sums = Object.fromEntries(SERIES.map((name) => [name, times.map(() => 0)])) as Record<Series, number[]>;
  for (const node of nodes) {
    let sample = -1;
    times.forEach((time, at) => {
      while (node.unixS?.[sample + 1] !== undefined && num(node.unixS[sample + 1]) <= time) sample++;
      for (const name of SERIES) sums[name][at] = num(sums[name][at]) + num(node[name]?.[sample]);
    });
  }
  return { ...sums, unixS: times };
}

/** Reports whether a GPU's utilization is known. That of a GPU in MIG mode is not. */
export function hasUtilization(gpu: GPUUsageJson): boolean {
  return Boolean(gpu.uuid) && num(gpu.utilization) >= 0;
}

/** Returns whether the utilization of each GPU is known. An older node lists no GPUs, and has all figures or none. */
export function knownUtilizations(node: NodeUsageJson): boolean[] {
  return node.gpuDevices?.map(hasUtilization) ?? (node.gpus ? [Boolean(node.gpuMemoryCapacityBytes)] : []);
}
