<script lang="ts">
import Failures from "../components/Failures.svelte";
import Heading from "../components/Heading.svelte";
import IdFilters from "../components/IdFilters.svelte";
import JobFilter from "../components/JobFilter.svelte";
import Search from "../components/Search.svelte";
import Select from "../components/Select.svelte";
import TaskList from "../components/TaskList.svelte";
import type { TaskStateJson } from "../gen/mobula/v1/state_pb";
import { idFields } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import { CLUSTER } from "../source/methods";

const STATES = ["waiting", "queued", "running", "blocked", "finished", "failed"];

const filter = $derived({
  ...idFields({ jobId: route.param("job"), parentTaskId: route.param("parent") }),
  ...(route.param("state") && { state: `TASK_STATE_${route.param("state").toUpperCase()}` as TaskStateJson }),
  function: route.param("function"),
});
// The groups count all failed tasks, including those that the list lacks.
const progress = query(
  "GetProgress",
  () =>
    filter.jobId && !filter.parentTaskId && route.param("state") === "failed"
      ? { ...CLUSTER, jobId: filter.jobId }
      : undefined,
  { every: 5 },
);
</script>

<Heading title="Tasks">
  <Search label="Function" param="function" width={220} />
  <Select label="State" param="state" options={[["", "All"], ...STATES.map((state) => [state, state] as const)]} />
  <JobFilter />
  <IdFilters params={["parent"]} />
</Heading>
{#each progress.data?.jobs ?? [] as job}<Failures {job} only={filter.function} folded />{/each}
<TaskList title="Newest tasks" {filter} first={50} />
