<!-- The newest tasks that match. A node scans all its objects for this list, so it is loaded again only when the user asks. -->
<script lang="ts">
import type { ListTasksRequestJson, TaskInfoJson } from "../gen/mobula/v1/state_pb";
import { attempt, duration, flags, num, shortName, size, time, words } from "../lib/format";
import { hex } from "../lib/ids";
import { poll, useSource } from "../lib/query.svelte";
import { CLUSTER } from "../source/methods";
import Answer from "./Answer.svelte";
import Card from "./Card.svelte";
import Id from "./Id.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

const { title, filter, first = 10 }: { title: string; filter: ListTasksRequestJson; first?: number } = $props();
const source = useSource();
let round = $state(0);
const list = poll(
  () => ({ filter, round }),
  (_, signal) => source.call("ListTasks", { ...CLUSTER, ...filter, newestFirst: true, limit: 500 }, signal),
  { every: Number.POSITIVE_INFINITY },
);
const ids = $derived({
  job: hex(filter.jobId),
  actor: hex(filter.actorId),
  worker: hex(filter.workerId),
  parent: hex(filter.parentTaskId),
});
const command = $derived([
  "list",
  "tasks",
  "--newest",
  ...flags({ ...ids, state: words(filter.state), function: filter.function }),
]);
const note = source.live
  ? "Each node remembers its last 10,000 finished tasks, and older failures."
  : "A record keeps only the newest tasks and failures.";

/**
 * Returns the time from the submission to the start of the last attempt. It is not known for a task that has failed
 * without a start time.
 */
function waitTime(task: TaskInfoJson): number | undefined {
  const until =
    task.state === "TASK_STATE_WAITING" || task.state === "TASK_STATE_QUEUED" ? source.now() : num(task.begunUnixNs);
  return until ? until - num(task.submittedUnixNs) : undefined;
}

function runTime(task: TaskInfoJson): number | undefined {
  return task.begunUnixNs ? (num(task.endedUnixNs) || source.now()) - num(task.begunUnixNs) : undefined;
}
</script>

{#snippet link(task: TaskInfoJson)}<Id kind="task" id={task.taskId} />{/snippet}
{#snippet status(task: TaskInfoJson)}<Status of={task.infeasible ? "infeasible" : task.state} />{/snippet}
{#snippet attemptOf(task: TaskInfoJson)}{attempt(task)}{/snippet}
{#snippet worker(task: TaskInfoJson)}<Id kind="worker" id={task.workerId} label={task.pid} />{/snippet}
{#snippet node(task: TaskInfoJson)}<Id kind="node" id={task.nodeId} />{/snippet}

<Card {title} {note} {command}>
  {#snippet tools()}
    {#if source.live}<button class="plain busy" onclick={() => round++}>Refresh</button>{/if}
  {/snippet}
  <Answer of={list}>
    {#snippet children({ tasks, total })}
      <Table
        name="tasks"
        empty="No remembered task matches. The page of a job has exact counts, and keeps its failures."
        rows={tasks}
        {total}
        {first}
        columns={[
          { name: "Task", cell: link },
          { name: "Function", value: (task) => shortName(task.name || task.function) },
          { name: "State", value: (task) => task.state, cell: status },
          { name: "Submitted", value: (task) => num(task.submittedUnixNs), format: time },
          { name: "Wait time", value: waitTime, format: duration },
          { name: "Run time", value: runTime, format: duration },
          { name: "CPU time", value: (task) => task.use && num(task.use.cpuNs), format: duration },
          { name: "Peak memory", value: (task) => task.use && num(task.use.peakMemoryBytes), format: size },
          { name: "Attempt", value: (task) => task.attempt, cell: attemptOf },
          { name: "Worker", cell: worker },
          { name: "Node", cell: node },
          { name: "Error", value: (task) => task.error?.split("\n")[0]?.slice(0, 200), wide: true },
        ]}
      />
    {/snippet}
  </Answer>
</Card>
