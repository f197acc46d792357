<!-- The objects that a task had as arguments, or the tasks that had its results as arguments. -->
<script lang="ts">
import type { TaskArgumentJson } from "../gen/mobula/v1/activity_pb";
import { num, shortName, size } from "../lib/format";
import Id from "./Id.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

const {
  name,
  rows,
  omitted = 0,
}: { name: "inputs" | "consumers"; rows: TaskArgumentJson[]; omitted: number | undefined } = $props();
</script>

{#snippet object(row: TaskArgumentJson)}<Id kind="object" id={row.objectId} />{/snippet}
{#snippet other(row: TaskArgumentJson)}<Id kind="task" id={row.taskId} label={shortName(row.function)} />{/snippet}
{#snippet bytes(row: TaskArgumentJson)}{#if row.pending}<Status of="pending" />{:else}{size(row.sizeBytes)}{/if}{/snippet}

<Table
  {name}
  {rows}
  total={rows.length + omitted}
  columns={[
    { name: "Object", cell: object },
    { name: name === "inputs" ? "Produced by" : "Used by", value: (row) => row.function, cell: other, wide: true },
    { name: "Size", value: (row) => num(row.sizeBytes), format: size, cell: bytes },
  ]}
/>
