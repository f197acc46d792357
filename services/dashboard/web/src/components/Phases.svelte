<!-- Where the time of a task went: waiting for arguments, waiting in the queue, and running. -->
<script lang="ts">
import type { TaskInfoJson } from "../gen/mobula/v1/state_pb";
import { duration, num } from "../lib/format";
import { seriesColor } from "../lib/theme.svelte";

const { task, now }: { task: TaskInfoJson; now: number } = $props();
const from = $derived(num(task.submittedUnixNs));
const to = $derived(num(task.endedUnixNs) || now);
const phases = $derived.by(() => {
  const begun = num(task.begunUnixNs);
  // A task without refs among its arguments has no time at which they became ready.
  const ready =
    num(task.argsReadyUnixNs) || (task.state === "TASK_STATE_WAITING" || (!begun && task.endedUnixNs) ? 0 : from);
  return [
    { name: "Arguments", from, to: ready || to, color: seriesColor(9) },
    {
      name: num(task.attempt) > 1 ? "Queue and earlier attempts" : "Queue",
      from: ready,
      to: begun || to,
      color: seriesColor(1),
    },
    { name: "Run", from: begun, to, color: task.state === "TASK_STATE_FAILED" ? "var(--bad)" : seriesColor(0) },
  ];
});
const forgotten = $derived(
  !task.endedUnixNs && (task.state === "TASK_STATE_FINISHED" || task.state === "TASK_STATE_FAILED"),
);
const share = (ns: number) => `${Math.min(100, Math.max(0, (100 * ns) / (to - from || 1)))}%`;
</script>

{#if forgotten}
  <p class="muted">The node no longer remembers when this task ran.</p>
{:else}
  <dl>
    {#each phases as phase}
      <dt>{phase.name}</dt>
      <dd class="length">{phase.from ? duration(phase.to - phase.from) : "–"}</dd>
      <dd class="track" aria-hidden="true">
        {#if phase.from}<span style:left={share(phase.from - from)} style:width={share(phase.to - phase.from)} style:background={phase.color}></span>{/if}
      </dd>
    {/each}
  </dl>
{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: auto 80px 1fr;
    align-items: center;
    gap: 4px 14px;
  }
  .length {
    text-align: right;
  }
  .track {
    position: relative;
    height: 10px;
    border-radius: 3px;
    background: var(--inset);
  }
  span {
    position: absolute;
    inset-block: 0;
    min-width: 2px;
    border-radius: 3px;
  }
</style>
