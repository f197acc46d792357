<!-- One node: what is reserved on it, and what is really in use. -->
<script lang="ts">
import type { NodeUsageJson } from "../gen/mobula/v1/activity_pb";
import type { NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { amount, duration, num, plural, size, time } from "../lib/format";
import { isSilent, nodeName } from "../lib/problems";
import { useSource } from "../lib/query.svelte";
import { seriesColor } from "../lib/theme.svelte";
import { knownUtilizations, latest } from "../lib/usage";
import Action from "./Action.svelte";
import Id from "./Id.svelte";
import Meter from "./Meter.svelte";
import Status from "./Status.svelte";

const { node, usage, troubled }: { node: NodeInfoJson; usage: NodeUsageJson | undefined; troubled: NodeInfoJson[] } =
  $props();
const source = useSource();
const record = $derived(node.record ?? {});
const nodeId = $derived(record.ref?.nodeId ?? "");
// Every node has labels that repeat its id and its address.
const labels = $derived(
  (record.labels ?? [])
    .filter(({ name = "" }) => !/\/(node-id|address|role)$/.test(name))
    .map(({ name, value }) => `${name}=${value}`),
);
const tenths = (value: number) => `${Math.round(value * 10) / 10}`;
let force = $state(false);
let held = $state<string[]>([]);

const gauges = $derived.by(() => {
  const reserved = (node.resources ?? [])
    .filter(({ total }) => num(total) > 0)
    .map(({ name = "", total, free }) => ({
      name: `${name === "memory" ? "Memory" : name} reserved`,
      used: num(total) - num(free),
      total: num(total),
      format: (value: number) => amount(name, value),
      color: seriesColor(2),
    }));
  const color = seriesColor(0);
  const measured = usage && [
    { name: "CPU busy", used: latest(usage, "cpusUsed"), total: num(usage.cpus), format: tenths, color },
    {
      name: "Memory used",
      used: latest(usage, "memoryBytes"),
      total: num(usage.memoryCapacityBytes),
      format: size,
      color,
    },
    {
      name: "Object store",
      used: latest(usage, "storeBytes"),
      total: num(usage.storeCapacityBytes),
      format: size,
      color,
    },
  ];
  const busy = usage &&
    knownUtilizations(usage).includes(true) && [
      { name: "GPU busy", used: latest(usage, "gpusUsed"), total: num(usage.gpus), format: tenths, color },
    ];
  const gpus = usage?.gpuMemoryCapacityBytes && [
    {
      name: "GPU memory used",
      used: latest(usage, "gpuMemoryBytes"),
      total: num(usage.gpuMemoryCapacityBytes),
      format: size,
      color,
    },
  ];
  return [...reserved, ...(measured ?? []), ...(busy || []), ...(gpus || [])];
});

async function drain(): Promise<void> {
  held = (await source.call("Drain", { nodeId, force, reason: "a user of the dashboard asked for it" })).held ?? [];
}

const problems = $derived(
  troubled.find((other) => other.record?.ref?.nodeId === record.ref?.nodeId)?.problems?.slice(0, 3) ?? [],
);
const unreached = $derived(
  record.status === "NODE_STATUS_DEAD"
    ? []
    : troubled.filter((other) => other.problems?.some(({ peerId }) => peerId === record.ref?.nodeId)),
);
</script>

<article class="stack tight" aria-label="Node {nodeName(node)}">
  <header class="row">
    <b><Id kind="node" id={nodeId} /></b>
    <Status of={isSilent(node) ? "silent" : unreached.length ? "unreachable" : record.status} />
    {#if record.status !== "NODE_STATUS_DEAD"}
      <span class="push">
        <Action label="Drain" question="Drain node {nodeName(node)}?" run={drain}>
          <p>The node takes no new work, moves its actors and objects to other nodes, and shuts down when its tasks have finished.</p>
          <label><input type="checkbox" bind:checked={force} /> Shut it down now, whatever it still has</label>
        </Action>
      </span>
    {/if}
  </header>
  <p class="muted wrap">{[record.hostname, record.address, `pid ${record.pid}`, ...labels].filter(Boolean).join(" · ")}</p>
  {#if record.status === "NODE_STATUS_DEAD"}
    <p class="wrap">It has been dead since {time(record.endedUnixNs)}: {record.cause?.message || record.drainReason}</p>
  {:else}
    {#if isSilent(node)}<p class="warn">It has sent no heartbeat for {duration(node.heardNs)}.</p>{/if}
    {#if unreached[0]}<p class="warn">Node {nodeName(unreached[0])} cannot reach it at {record.address}.</p>{/if}
    {#each problems as problem (problem.message)}<p class="warn">It {problem.message}</p>{/each}
    {#if record.status === "NODE_STATUS_DRAINING" && held.length}<p class="warn">When the drain began, it still had {held.join(", ")}.</p>{/if}
    <dl>
      {#each gauges as { name, used, total, format, color }}
        <dt class="muted wrap">{name}</dt>
        <dd><Meter parts={[{ value: used, color }]} {total} label="{name}: {format(used)} of {format(total)}" /></dd>
        <dd class="figure">{format(used)} <span class="muted">of {format(total)}</span></dd>
      {/each}
    </dl>
    {#if latest(usage, "spilledBytes")}<p class="warn">▲ {size(latest(usage, "spilledBytes"))} of objects are spilled to disk.</p>{/if}
    {#if node.queued}<p class="muted">Its queue has {plural(node.queued, "task")}.</p>{/if}
  {/if}
</article>

<style>
  article {
    padding: 10px 12px;
    border: 1px solid var(--line);
    border-radius: 8px;
  }
  header {
    min-height: 28px;
  }
  dl {
    display: grid;
    grid-template-columns: fit-content(150px) 1fr auto;
    align-items: center;
    gap: 3px 10px;
  }
  .figure {
    text-align: right;
  }
</style>
