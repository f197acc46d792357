<!-- When a job's tasks ran, with a row for each lane of a worker. The window of time is kept in the address. -->
<script lang="ts">
import type { TaskSpanJson } from "../gen/mobula/v1/activity_pb";
import { prepare } from "../lib/canvas";
import { count, duration, flags, num, percent, plural, shortName } from "../lib/format";
import { hex } from "../lib/ids";
import { poll, useSource } from "../lib/query.svelte";
import { route, setFilters } from "../lib/router.svelte";
import { Stream } from "../lib/stream";
import { CLUSTER } from "../source/methods";
import Answer from "./Answer.svelte";
import Card from "./Card.svelte";
import { pageOf } from "./Id.svelte";
import Select from "./Select.svelte";

const { jobId, colorOf }: { jobId: string; colorOf: (name: string) => string } = $props();
const source = useSource();
const zoom = $derived({
  from: Number(route.param("from")) || 0,
  to: Number(route.param("to")) || 0,
  last: Number(route.param("last")) || 0,
});
const zoomed = $derived(zoom.from > 0 && zoom.to > zoom.from);
const whole = (unixNs: number) => BigInt(Math.round(unixNs)).toString();

const answer = poll(
  () => ({ jobId, ...zoom }),
  ({ from, to, last }, signal) => {
    const window = { fromUnixNs: whole(from || (last ? source.now() - last * 1e9 : 0)), toUnixNs: whole(to) };
    return source.call("GetTaskStream", { ...CLUSTER, jobId, pixels: 1200, ...window }, signal);
  },
  { every: source.live ? 1 : Number.POSITIVE_INFINITY },
);

let width = $state(0);
let canvas = $state<HTMLCanvasElement>();
let pointed = $state.raw<{ lane: number; span: TaskSpanJson }>();
let drag = $state<{ from: number; to: number }>();
const stream = $derived(
  new Stream(
    answer.data?.lanes ?? [],
    zoomed ? zoom.from : num(answer.data?.fromUnixNs),
    zoomed ? zoom.to : num(answer.data?.toUnixNs),
    width,
  ),
);

$effect(() => {
  const context = canvas && width > stream.gutter && prepare(canvas, width, stream.height);
  if (context) stream.draw(context, colorOf);
});

function point(lane: number, span: TaskSpanJson | undefined): void {
  pointed = span && { lane, span };
}

function zoomTo(from: number, to: number): void {
  pointed = undefined;
  if (to - from >= 10_000) setFilters({ from: whole(from), to: whole(to), last: "" });
}

function open(): void {
  if (pointed?.span.taskId) location.hash = pageOf("task", pointed.span.taskId);
}

function move(event: PointerEvent): void {
  const lane = Math.floor(event.offsetY / stream.row);
  if (drag) drag.to = event.offsetX;
  else point(lane, stream.nearest(lane, event.offsetX, 4));
}

function press(event: PointerEvent): void {
  if (event.button !== 0) return;
  move(event);
  canvas?.setPointerCapture(event.pointerId);
  drag = { from: event.offsetX, to: event.offsetX };
}

function release(): void {
  if (!drag) return;
  const [left, right] = [Math.min(drag.from, drag.to), Math.max(drag.from, drag.to)];
  drag = undefined;
  if (right - left > 5) zoomTo(stream.timeAt(left), stream.timeAt(right));
  else open();
}

function key(event: KeyboardEvent): void {
  const lane = pointed?.lane ?? 0;
  const begun = num(pointed?.span.begunUnixNs);
  const [left, length] = pointed ? stream.extent(pointed.span) : [0, 0];
  const step = (by: number) => {
    const next = Math.min(Math.max(pointed ? lane + by : 0, 0), stream.lanes.length - 1);
    point(next, stream.nearest(next, left + length / 2, Number.POSITIVE_INFINITY) ?? pointed?.span);
  };
  const scale = (by: number) => {
    const middle = pointed ? stream.timeAt(left + length / 2) : (stream.from + stream.to) / 2;
    zoomTo(middle - ((stream.to - stream.from) * by) / 2, middle + ((stream.to - stream.from) * by) / 2);
  };
  const action = {
    ArrowRight: () => point(lane, stream.spans(lane).find((span) => num(span.begunUnixNs) > begun) ?? pointed?.span),
    ArrowLeft: () => point(lane, stream.spans(lane).findLast((span) => num(span.begunUnixNs) < begun) ?? pointed?.span),
    ArrowDown: () => step(1),
    ArrowUp: () => step(-1),
    Enter: open,
    "+": () => scale(0.25),
    "-": () => scale(4),
    Escape: () => setFilters({ from: "", to: "" }),
  }[event.key];
  if (!action || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  action();
}

function describe(span: TaskSpanJson): string {
  if (num(span.count) <= 1)
    return `${span.running ? "Running for" : span.failed ? "Failed after" : "Ran for"} ${duration(span.lengthNs)}`;
  const busy = percent(Math.min(1, num(span.busyNs) / (num(span.lengthNs) || 1)));
  return `${count(span.count)} tasks in ${duration(span.lengthNs)}, ${busy} busy${span.failed ? `, ${count(span.failed)} failed` : ""}`;
}
</script>

<Card title="Task stream" note="Drag to zoom, and click a bar for its task." command={["task-stream", hex(jobId), ...flags({ last: zoom.last ? `${zoom.last}s` : "" })]}>
  {#snippet tools()}
    {#if zoomed}
      <button class="plain busy" onclick={() => setFilters({ from: "", to: "" })}>Show the whole job</button>
    {:else if source.live}
      <Select label="Time" param="last" options={[["", "Whole job"], ["600", "Last 10 minutes"], ["60", "Last minute"], ["10", "Last 10 seconds"]]} />
    {/if}
  {/snippet}
  <Answer of={answer}>
    {#snippet children(data)}
      {#if stream.lanes.length === 0}
        <p class="muted">No task ran in this time.</p>
      {:else}
        <div class="picture" bind:clientWidth={width}>
          <canvas
            bind:this={canvas}
            style:height="{stream.height}px"
            style:cursor={pointed ? "pointer" : "crosshair"}
            tabindex="0"
            aria-label="Task stream with {plural(stream.lanes.length, 'lane')}. The arrow keys select a task, Enter opens it, and plus and minus zoom."
            onpointermove={move}
            onpointerdown={press}
            onpointerup={release}
            onpointercancel={() => (drag = undefined)}
            onpointerleave={() => (pointed = undefined)}
            onblur={() => (pointed = undefined)}
            onkeydown={key}
          ></canvas>
          {#if drag}
            <div class="drag" style:left="{Math.min(drag.from, drag.to)}px" style:width="{Math.abs(drag.to - drag.from)}px"></div>
          {:else if pointed}
            {const [left, length] = $derived(stream.extent(pointed.span))}
            {const top = $derived(pointed.lane * stream.row)}
            <div class="ring" style:left="{left}px" style:width="{length}px" style:top="{top}px" style:height="{stream.row}px"></div>
            <div class="tooltip" role="status" style:left="{Math.max(0, Math.min(left, width - 260))}px" style:top="{top + stream.row + 4}px">
              <b>{shortName(pointed.span.function)}</b>
              <p>{describe(pointed.span)}</p>
              <p class="muted">pid {stream.lanes[pointed.lane]?.pid}</p>
            </div>
          {/if}
        </div>
      {/if}
      {#if num(data.tasksOmitted)}<p class="muted">The picture leaves out {plural(data.tasksOmitted, "attempt")}. The counts include them.</p>{/if}
    {/snippet}
  </Answer>
</Card>

<style>
  .picture {
    position: relative;
  }
  canvas {
    display: block;
    width: 100%;
    touch-action: pan-y;
  }
  .drag,
  .ring {
    position: absolute;
    pointer-events: none;
  }
  .drag {
    inset-block: 0;
    background: color-mix(in srgb, var(--accent) 22%, transparent);
  }
  .ring {
    outline: 1.5px solid var(--text);
  }
</style>
