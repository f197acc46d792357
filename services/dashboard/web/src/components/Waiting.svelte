<!-- The tasks that cannot run yet, grouped by their reason. -->
<script lang="ts">
import type { GetWaitingResponseJson, WaitingGroupJson } from "../gen/mobula/v1/activity_pb";
import { count, duration, num, plural, shortName } from "../lib/format";
import { WAIT_REASONS } from "../lib/waiting";
import Id from "./Id.svelte";
import Prose from "./Prose.svelte";
import Table from "./Table.svelte";

const { waiting }: { waiting: GetWaitingResponseJson } = $props();
const reasonOf = (group: WaitingGroupJson) => WAIT_REASONS[group.reason ?? "WAIT_REASON_UNSPECIFIED"] ?? "Other";
const rows = $derived([...Map.groupBy(waiting.groups ?? [], reasonOf).values()].flat());
</script>

{#snippet reason(group: WaitingGroupJson)}
  {#if group.reason === "WAIT_REASON_INFEASIBLE"}<b class="bad">✕ {reasonOf(group)}</b>{:else}{reasonOf(group)}{/if}
{/snippet}
{#snippet why(group: WaitingGroupJson)}<Prose text={group.detail} />{/snippet}
{#snippet name(group: WaitingGroupJson)}
  {#if group.taskId}<Id kind="task" id={group.taskId} label={shortName(group.function)} />{:else}{shortName(group.function) || "placement groups"}{/if}
{/snippet}

<Table
  name="groups of waiting tasks"
  empty="No task waits."
  {rows}
  columns={[
    { name: "Reason", value: reasonOf, cell: reason },
    { name: "Function", value: (group) => group.function, cell: name },
    { name: "Tasks", value: (group) => num(group.count), format: count },
    { name: "For", value: (group) => (group.sinceUnixNs ? num(waiting.unixNs) - num(group.sinceUnixNs) : undefined), format: duration },
    { name: "Why", cell: why, wide: true },
  ]}
/>
{#if num(waiting.tasksOmitted)}<p class="muted">The list leaves out {plural(waiting.tasksOmitted, "waiting task")}.</p>{/if}
