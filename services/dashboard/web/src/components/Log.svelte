<!-- The newest lines that match a search. It follows the log until the user turns that off. -->
<script lang="ts">
import { tick } from "svelte";

import type { SearchLogsRequestJson, SearchLogsResponseJson } from "../gen/mobula/v1/inspect_pb";
import { count, flags, shortName, time, timeOfDay } from "../lib/format";
import { hex } from "../lib/ids";
import { downloadSearch, plainText } from "../lib/logs";
import { poll, useSource } from "../lib/query.svelte";
import Answer from "./Answer.svelte";
import Card from "./Card.svelte";
import Download from "./Download.svelte";
import Id from "./Id.svelte";

interface Props {
  search: SearchLogsRequestJson;
  /** The most lines to keep. */
  limit?: number;
  height?: string;
  empty?: string;
}

const { search, limit = 200, height = "260px", empty = "No worker has printed a line." }: Props = $props();
const source = useSource();
let follow = $state(true);
let box = $state<HTMLElement>();

/** In the result, `more` says that older lines were left out. */
async function load(
  request: SearchLogsRequestJson,
  signal: AbortSignal,
  previous?: SearchLogsResponseJson,
): Promise<SearchLogsResponseJson> {
  if (previous && !follow) return previous;
  if (previous?.cursor) {
    const next = await source.call("SearchLogs", { ...request, limit, cursor: previous.cursor }, signal);
    const lines = next.lines ? [...(previous.lines ?? []), ...next.lines] : (previous.lines ?? []);
    // If more has been printed than one answer holds, the view jumps to the newest lines instead of falling behind.
    if (!next.more)
      return { ...next, lines: lines.slice(-limit), more: Boolean(previous.more) || lines.length > limit };
  }
  return source.call("SearchLogs", { ...request, limit, tail: true }, signal);
}

const log = poll(() => search, load, { every: source.live ? 1 : Number.POSITIVE_INFINITY });

// The view stays at the newest line, unless the user has scrolled up.
$effect.pre(() => {
  void log.data;
  if (!box || box.scrollHeight - box.scrollTop - box.clientHeight < 24)
    tick().then(() => box?.scrollTo(0, box.scrollHeight));
});

const command = $derived.by(() => {
  const stream = search.stream && (search.stream === "LOG_STREAM_ERR" ? "err" : "out");
  const ids = {
    job: hex(search.jobId),
    actor: hex(search.actorId),
    task: hex(search.taskId),
    worker: hex(search.workerId),
    node: hex(search.nodeId),
  };
  // Without any of these, the command would list files. An empty --grep matches all lines.
  const selects = search.text || search.function || ids.job || ids.actor || ids.task || ids.worker;
  return [
    "logs",
    ...(selects ? [] : ["--grep="]),
    ...flags({ grep: search.text, function: search.function, stream, ...ids }),
  ];
});
</script>

<Card title="Log" {command}>
  {#snippet tools()}
    {#if source.live}<label><input type="checkbox" bind:checked={follow} /> Follow</label>{/if}
    <Download save={() => downloadSearch(source, search)} />
  {/snippet}
  <Answer of={log}>
    {#snippet children({ lines = [], more })}
      {#if lines.length === 0}
        <p class="muted">{more ? "No recent line matches. Older lines were not searched." : empty}</p>
      {:else}
        <!-- svelte-ignore a11y_no_noninteractive_tabindex -- The keyboard must be able to scroll it. -->
        <div class="mono lines" role="log" aria-live="off" aria-label="Lines" tabindex="0" style:max-height={height} bind:this={box}>
          {#each lines as line (line)}
            <time class="muted" title={time(line.unixNs)}>{timeOfDay(line.unixNs)}</time>
            <span><Id kind="worker" id={line.workerId} label={line.pid} /></span>
            <span class="name">{#if line.taskId}<Id kind="task" id={line.taskId} label={shortName(line.function)} />{:else}{shortName(line.function)}{/if}</span>
            <span class="warn">{line.stream === "LOG_STREAM_ERR" ? "err" : ""}</span>
            <span class="text">{plainText(line)}</span>
          {/each}
        </div>
        {#if more}<p class="muted">Showing the newest {count(lines.length)} lines.{source.live ? " The download has the older ones too." : ""}</p>{/if}
      {/if}
    {/snippet}
  </Answer>
</Card>

<style>
  .lines {
    display: grid;
    grid-template-columns: auto auto fit-content(160px) auto minmax(0, 1fr);
    gap: 1px 10px;
    padding: 8px 10px;
    overflow: auto;
    border-radius: 6px;
    background: var(--inset);
  }
  .name {
    overflow-x: clip;
    min-width: 0;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .text {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
