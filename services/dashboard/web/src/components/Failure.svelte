<!-- A group of failed tasks. It opens to the stack and the last lines of its first task. -->
<script lang="ts">
import type { FailureGroupJson } from "../gen/mobula/v1/activity_pb";
import { count, shortName, shortSite, time } from "../lib/format";
import { plainText } from "../lib/logs";
import { headline, isConsequence } from "../lib/problems";
import { query } from "../lib/query.svelte";
import ErrorDetail from "./ErrorDetail.svelte";
import Id from "./Id.svelte";

const { group, first }: { group: FailureGroupJson; first: boolean } = $props();
// svelte-ignore state_referenced_locally -- After the first rendering, only the user opens and closes a group.
let open = $state(first);
const taskId = $derived(group.error?.taskId);
const printed = query(
  "SearchLogs",
  () => (open && taskId && !group.fromArgument ? { taskId, tail: true, limit: 10 } : undefined),
  { every: 5 },
);
</script>

<details bind:open>
  <summary>
    <b class={isConsequence(group) ? "muted" : "bad"}>{count(group.count)} ×</b>
    <b title={group.function}>{shortName(group.function)}</b>
    {group.fromArgument ? "did not run, because an argument had failed" : headline(group)}
    {#if group.otherMessages}<span class="warn">and other messages</span>{/if}
    {#if group.location && !group.fromArgument}<code class="muted" title={group.location}>{shortSite(group.location)}</code>{/if}
  </summary>
  {#if open}
    <div class="stack tight">
      {#if group.error}<ErrorDetail error={group.error} />{/if}
      {#if group.otherMessages}
        <h3>Some of the other messages</h3>
        <pre>{group.otherMessages.join("\n")}</pre>
      {/if}
      {#if printed.data?.lines?.length}
        <h3>Last lines</h3>
        <pre>{printed.data.lines.map(plainText).join("\n")}</pre>
      {/if}
      <p class="muted">
        The first was task <Id kind="task" id={taskId} /> at {time(group.firstUnixNs)}{#if group.nodeId}{" "}on node
          <Id kind="node" id={group.nodeId} />{/if}. The latest failed at {time(group.lastUnixNs)}.
      </p>
    </div>
  {/if}
</details>

<style>
  div {
    padding: 6px 0 0 14px;
  }
</style>
