<!-- Which function's results were arguments of which function. -->
<script lang="ts">
import { graphlib, layout } from "@dagrejs/dagre";

import type { FunctionProgressJson, JobProgressJson } from "../gen/mobula/v1/activity_pb";
import { count, num, plural, shortName, size } from "../lib/format";
import { hex } from "../lib/ids";
import { href } from "../lib/router.svelte";
import Progress from "./Progress.svelte";

/** More edges than these cannot be read, and their layout takes seconds. */
const MOST_EDGES = 80;
const BOX = { width: 164, height: 54 };

const {
  job,
  colorOf,
  isPaced,
}: { job: JobProgressJson; colorOf: (name: string) => string; isPaced: (row: FunctionProgressJson) => boolean } =
  $props();
const arrow = $props.id();
const edges = $derived((job.edges ?? []).slice(0, MOST_EDGES));
const between = $derived(edges.filter((edge) => edge.producer !== edge.consumer));
// The layout depends only on this text, so it stays in place while the counts change.
const shape = $derived(JSON.stringify(edges.map((edge) => [edge.producer ?? "", edge.consumer ?? ""]).sort()));

const placed = $derived.by(() => {
  const pairs: [string, string][] = JSON.parse(shape);
  const names = [...new Set(pairs.flat())];
  // Dagre keeps nodes in plain objects, so it gets numbers instead of the user's names.
  const id = (name: string) => String(names.indexOf(name));
  const graph = new graphlib.Graph().setGraph({ rankdir: "LR", nodesep: 14, ranksep: 28, marginx: 2, marginy: 2 });
  for (const name of names) graph.setNode(id(name), { ...BOX });
  for (const [from, to] of pairs)
    if (from !== to) graph.setEdge(id(from), id(to), { width: 50, height: 14, labelpos: "c" });
  layout(graph);
  return {
    width: graph.graph().width ?? 0,
    height: graph.graph().height ?? 0,
    boxes: names.map((name) => ({
      name,
      x: graph.node(id(name)).x - BOX.width / 2,
      y: graph.node(id(name)).y - BOX.height / 2,
    })),
    route: (from = "", to = ""): { x: number; y: number; points: { x: number; y: number }[] } =>
      graph.edge(id(from), id(to)),
  };
});
</script>

<div class="scroll">
  <div class="graph" style:width="{placed.width}px" style:height="{placed.height}px">
    <svg width={placed.width} height={placed.height} role="img" aria-label={between.map((e) => `${e.producer || "other values"} to ${e.consumer}`).join(", ")}>
      <marker id={arrow} viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="auto"><path d="M0 0L8 4L0 8z" /></marker>
      {#each between as edge}
        {const { points, x, y } = $derived(placed.route(edge.producer, edge.consumer))}
        <polyline points={points.map((point) => `${point.x},${point.y}`).join(" ")} marker-end="url(#{arrow})" />
        <text {x} y={y - 5}>{size(edge.sizeBytes)}<title>{plural(edge.count, "argument")}</title></text>
      {/each}
    </svg>
    {#each placed.boxes as { name, x, y } (name)}
      {const progress = $derived(job.functions?.find((row) => row.function === name))}
      {const recursive = $derived(edges.some((edge) => edge.producer === name && edge.consumer === name))}
      <div class="box" style:left="{x}px" style:top="{y}px" style:width="{BOX.width}px" style:height="{BOX.height}px">
        {#if name}
          <a href={href("tasks", { job: hex(job.jobId), function: name })} title={name}>{shortName(name)}</a>
        {:else}
          <span>Other values</span><small class="muted">put, or from another node</small>
        {/if}
        {#if progress}
          {#if !isPaced(progress)}<Progress of={progress} color={colorOf(name)} />{/if}
          <small class="muted">{count(progress.finished)} {isPaced(progress) ? "finished" : `of ${count(progress.submitted)}`}{recursive ? " · ↻ feeds itself" : ""}</small>
        {/if}
      </div>
    {/each}
  </div>
</div>
{#if edges.length < (job.edges?.length ?? 0)}<p class="muted">Showing the {edges.length} most frequent of {count(job.edges?.length)} edges.</p>{/if}
{#if num(job.argumentsOmitted)}<p class="muted">The graph leaves out {plural(job.argumentsOmitted, "argument")}.</p>{/if}

<style>
  .scroll {
    max-height: 480px;
    overflow: auto;
  }
  .graph {
    position: relative;
  }
  svg {
    display: block;
    fill: var(--muted);
  }
  polyline {
    fill: none;
    stroke: var(--muted);
    stroke-linejoin: round;
  }
  text {
    font-size: 11px;
    text-anchor: middle;
    stroke: var(--card);
    stroke-width: 4px;
    paint-order: stroke;
  }
  .box {
    position: absolute;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: center;
    gap: 2px;
    padding: 0 9px;
    border: 1px solid var(--line);
    border-radius: 6px;
    background: var(--card);
  }
  a,
  small {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
</style>
