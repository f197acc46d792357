<!-- The use of some nodes over time, added up. -->
<script lang="ts">
import type { NodeUsageJson } from "../gen/mobula/v1/activity_pb";
import type { NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { figure, size, sum } from "../lib/format";
import { knownUtilizations, oneForEachMachine, total } from "../lib/usage";
import Chart from "./Chart.svelte";

const { nodes, known = [] }: { nodes: NodeUsageJson[]; known: NodeInfoJson[] | undefined } = $props();
const machines = $derived(oneForEachMachine(nodes, known));
const series = $derived(total(nodes));
const times = $derived(series.unixS);
const measured = $derived(total(machines, times));
const gpus = $derived(sum(nodes, (node) => node.gpus));
const gpuMemory = $derived(sum(nodes, (node) => node.gpuMemoryCapacityBytes));
const utilizations = $derived(nodes.flatMap(knownUtilizations));
const tenths = (value: number) => figure(Math.round(value * 10) / 10);
</script>

{#if times.length < 2}
  <p class="muted">There are not enough samples for a chart yet.</p>
{:else}
  <div class={{ six: gpuMemory }}>
    <Chart title="Tasks per second" {times} format={tenths} lines={[{ name: "finished", values: series.tasksPerSecond }]} />
    <Chart
      title="CPUs"
      {times}
      format={tenths}
      limit={sum(nodes, (node) => node.cpusOffered ?? node.cpus)}
      lines={[{ name: "busy", values: measured.cpusUsed }, { name: "reserved", values: series.cpusReserved, dashed: true }]}
    />
    {#if utilizations.includes(true)}
      <Chart
        title="GPUs"
        {times}
        format={tenths}
        limit={gpus}
        lines={[{ name: "busy", values: series.gpusUsed }, { name: "reserved", values: series.gpusReserved, dashed: true }]}
      />
    {:else if gpus}
      <Chart title="GPUs" {times} format={tenths} limit={gpus} lines={[{ name: "reserved", values: series.gpusReserved }]} />
    {/if}
    {#if gpuMemory}
      <Chart title="GPU memory" {times} format={size} limit={gpuMemory} lines={[{ name: "used", values: series.gpuMemoryBytes }]} />
    {/if}
    <Chart
      title="Machine memory"
      {times}
      format={size}
      limit={sum(machines, (node) => node.memoryCapacityBytes)}
      lines={[{ name: "used", values: measured.memoryBytes }]}
    />
    <Chart
      title="Object store"
      {times}
      format={size}
      limit={sum(nodes, (node) => node.storeCapacityBytes)}
      lines={[{ name: "used", values: series.storeBytes }, { name: "on disk", values: series.spilledBytes, dashed: true }]}
    />
  </div>
  {#if utilizations.includes(true) && utilizations.includes(false)}
    <p class="muted">Some GPUs do not report their load, and therefore do not count as busy.</p>
  {/if}
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(215px, 1fr));
    gap: 12px 4px;
  }
  .six {
    grid-template-columns: repeat(auto-fit, minmax(max(215px, 30%), 1fr));
  }
</style>
