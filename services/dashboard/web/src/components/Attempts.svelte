<!-- The attempts of a task that failed and were retried. -->
<script lang="ts">
import type { TaskAttemptJson } from "../gen/mobula/v1/activity_pb";
import { duration, num, time } from "../lib/format";
import Id from "./Id.svelte";
import Table from "./Table.svelte";

const { rows }: { rows: TaskAttemptJson[] } = $props();
</script>

{#snippet worker(row: TaskAttemptJson)}<Id kind="worker" id={row.workerId} label={row.pid} />{/snippet}
{#snippet node(row: TaskAttemptJson)}<Id kind="node" id={row.nodeId} />{/snippet}

<Table
  name="attempts"
  {rows}
  columns={[
    { name: "Failed at", value: (row) => num(row.endedUnixNs), format: time },
    { name: "Run time", value: (row) => (row.begunUnixNs ? num(row.endedUnixNs) - num(row.begunUnixNs) : undefined), format: duration },
    { name: "Worker", cell: worker },
    { name: "Node", cell: node },
    { name: "Error", value: (row) => row.error, wide: true },
  ]}
/>
