<!-- How much of a library's work is done. The percentage is rounded down, so that 100% means all. -->
<script lang="ts">
import type { Completion } from "../lib/libraries";
import { seriesColor } from "../lib/theme.svelte";
import Meter from "./Meter.svelte";

const { of }: { of: Completion } = $props();
// The small addition keeps 0.29 from becoming 28.999….
const percent = $derived(`${Math.floor((of.share ?? 0) * 100 + 1e-9)}%`);
</script>

{#if typeof of.share === "number"}
  <div>
    <Meter total={1} label="{of.estimated ? 'an estimated ' : ''}{percent} done" parts={[{ value: of.share, color: seriesColor(0) }]} />
    <span>{of.estimated ? "~" : ""}{percent}</span>
  </div>
{:else}
  <span class="muted">total unknown</span>
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: 1fr 50px;
    align-items: center;
    min-width: 140px;
    text-align: right;
  }
</style>
