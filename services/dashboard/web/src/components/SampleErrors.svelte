<!-- Says which workers gave no stacks, and why. -->
<script lang="ts">
import type { SampleStacksResponseJson } from "../gen/mobula/v1/inspect_pb";
import Id from "./Id.svelte";

const { sample }: { sample: SampleStacksResponseJson } = $props();
</script>

{#if !sample.workers?.length}<p class="muted">No busy worker matches.</p>{/if}
{#each (sample.workers ?? []).filter((worker) => worker.error) as worker}
  <p class="warn wrap">▲ <Id kind="worker" id={worker.workerId} label="pid {worker.pid}" />: {worker.error}</p>
{/each}
{#if sample.truncated}<p class="muted">Some workers or stacks were left out because of a limit. Narrow the selection to see them.</p>{/if}
