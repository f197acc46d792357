<!-- Events, the newest first. Equal events that follow each other share a row. -->
<script lang="ts">
import type { EventInfoJson, ListEventsResponseJson } from "../gen/mobula/v1/state_pb";
import { count, num, time, words } from "../lib/format";
import Id, { type Kind } from "./Id.svelte";
import Prose from "./Prose.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

type Row = EventInfoJson & { others: number };

const { list }: { list: ListEventsResponseJson } = $props();
const rows = $derived.by(() => {
  const folded: Row[] = [];
  for (const event of list.events ?? []) {
    const last = folded.at(-1);
    if (last && last.source === "EVENT_SOURCE_WORKER" && last.message === event.message && last.jobId === event.jobId)
      last.others++;
    else folded.push({ ...event, others: 0 });
  }
  return folded;
});
</script>

{#snippet when(event: Row)}{time(event.unixNs)}{/snippet}
{#snippet level(event: Row)}<Status of={event.severity} />{/snippet}
{#snippet subject(event: Row)}
  {#if event.source}{words(event.source)} <Id kind={words(event.source) as Kind} id={event.id} />{/if}
  {#if event.others}<span class="muted">and {count(event.others)} more</span>{/if}
{/snippet}
{#snippet message(event: Row)}<span style:white-space="pre-line"><Prose text={event.message} /></span>{/snippet}

<Table
  name="events"
  {rows}
  total={num(list.total) - (list.events?.length ?? 0) + rows.length}
  first={6}
  columns={[
    { name: "Time", value: (event) => num(event.unixNs), cell: when },
    { name: "Level", value: (event) => event.severity, cell: level },
    { name: "About", cell: subject },
    { name: "What happened", cell: message, wide: true },
  ]}
/>
