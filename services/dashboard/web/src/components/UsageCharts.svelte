<!-- The use of some nodes over time, added up. -->
<script lang="ts">
import type { NodeUsageJson } from "../gen/mobula/v1/activity_pb";
import type { NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { figure, size, sum } from "../lib/format";
import { total } from "../lib/usage";
import Chart from "./Chart.svelte";

const { nodes, known = [] }: { nodes: NodeUsageJson[]; known: NodeInfoJson[] | undefined } = $props();
const hosts = $derived(nodes.flatMap((node) => known.find((row) => row.record?.ref?.nodeId === node.nodeId)?.record?.hostname ?? []));
const series = $derived(total(nodes));
const times = $derived(series.unixS);
const gpus = $derived(sum(nodes, (node) => node.gpus));
const tenths = (value: number) => figure(Math.round(value * 10) / 10);
</script>

{#if times.length < 2}
  <p class="muted">There are not enough samples for a chart yet.</p>
{:else}
  <div>
    <Chart title="Tasks per second" {times} format={tenths} lines={[{ name: "finished", values: series.tasksPerSecond }]} />
    <Chart
      title="CPUs"
      {times}
      format={tenths}
      limit={sum(nodes, (node) => node.cpus)}
      lines={[{ name: "busy", values: series.cpusUsed }, { name: "reserved", values: series.cpusReserved, dashed: true }]}
    />
    {#if gpus}<Chart title="GPUs" {times} format={tenths} limit={gpus} lines={[{ name: "reserved", values: series.gpusReserved }]} />{/if}
    <Chart title="Memory" {times} format={size} limit={sum(nodes, (node) => node.memoryCapacityBytes)} lines={[{ name: "used", values: series.memoryBytes }]} />
    <Chart
      title="Object store"
      {times}
      format={size}
      limit={sum(nodes, (node) => node.storeCapacityBytes)}
      lines={[{ name: "used", values: series.storeBytes }, { name: "on disk", values: series.spilledBytes, dashed: true }]}
    />
  </div>
  {#if new Set(hosts).size < hosts.length}<p class="muted">Some nodes share a machine, whose CPUs and memory count once for each of them.</p>{/if}
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(215px, 1fr));
    gap: 12px 4px;
  }
</style>
