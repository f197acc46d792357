<!-- A profile with the callers at the top. Each frame is a button that zooms to it. -->
<script lang="ts">
import type { StackJson } from "../gen/mobula/v1/inspect_pb";
import { type Frame, frameTree, layOut } from "../lib/flame";
import { duration, percent, shortName } from "../lib/format";
import { seriesColor } from "../lib/theme.svelte";

const ROW = 20;
const { stacks, highlight }: { stacks: StackJson[]; highlight: string } = $props();
const root = $derived(frameTree(stacks));
let focus = $derived(root);
let pointed = $state.raw<Frame>();
const boxes = $derived(layOut(focus));
const fileOf = (frame: Frame) => /\(([^()]*)\)$/.exec(frame.name)?.[1] ?? "";
const files = $derived([...new Set(layOut(root).map((box) => fileOf(box.frame)))]);
const label = (frame: Frame) => shortName(frame.name).replace(/\([^()]*\/([^()/]*)\)$/, "($1)");
const share = (frame: Frame) => `${duration(frame.ns)}, ${percent(frame.ns / root.ns)}`;
</script>

<p class="line"><b>{share(pointed ?? focus)}</b> in <code>{(pointed ?? focus).name}</code></p>
<div role="group" aria-label="Flame graph" style:height="{(Math.max(0, ...boxes.map((box) => box.depth)) + 1) * ROW}px">
  {#each boxes as { frame, depth, left, width } (frame)}
    <button
      class={{ dim: !frame.name.toLowerCase().includes(highlight.toLowerCase()), narrow: width < 0.02 }}
      style:--tint={seriesColor(Math.max(0, files.indexOf(fileOf(frame))))}
      style:left="{left * 100}%"
      style:width="{width * 100}%"
      style:top="{depth * ROW}px"
      aria-label="{label(frame)}: {share(frame)}"
      onclick={() => (focus = frame)}
      onpointerenter={() => (pointed = frame)}
      onpointerleave={() => (pointed = undefined)}
      onfocus={() => (pointed = frame)}>{label(frame)}</button
    >
  {/each}
</div>

<style>
  div {
    position: relative;
  }
  .line,
  button {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  button,
  button:hover:enabled {
    position: absolute;
    display: block;
    height: 19px;
    padding: 0 5px;
    border: 0;
    border-right: 1px solid var(--card);
    border-radius: 2px;
    background: color-mix(in srgb, var(--tint) 42%, var(--card));
    font-size: 11.5px;
    text-align: left;
    outline-offset: -2px;
  }
  button:hover:enabled {
    background: color-mix(in srgb, var(--tint) 62%, var(--card));
  }
  button.narrow,
  button.narrow:hover:enabled {
    padding: 0;
    color: transparent;
  }
  .dim {
    opacity: 0.3;
  }
</style>
