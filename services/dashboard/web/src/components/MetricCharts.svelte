<!-- A chart for each metric of some trials, or of one Train run. -->
<script lang="ts">
import MetricChart, { type Run } from "./MetricChart.svelte";

const MOST_CHARTS = 4;

const { runs, step }: { runs: Run[]; step: string } = $props();
const metrics = $derived([...new Set(runs.flatMap((run) => Object.keys(run.curves ?? {})))].slice(0, MOST_CHARTS));
</script>

{#if metrics.length}
  <div>{#each metrics as metric (metric)}<MetricChart {metric} {runs} {step} />{/each}</div>
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(260px, 1fr));
    gap: 12px;
  }
</style>
