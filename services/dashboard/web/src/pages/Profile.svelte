<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Download from "../components/Download.svelte";
import FlameGraph from "../components/FlameGraph.svelte";
import Heading from "../components/Heading.svelte";
import IdFilters from "../components/IdFilters.svelte";
import JobFilter from "../components/JobFilter.svelte";
import SampleErrors from "../components/SampleErrors.svelte";
import Search from "../components/Search.svelte";
import Select from "../components/Select.svelte";
import Stacks from "../components/Stacks.svelte";
import type { SampleStacksRequestJson, StackJson } from "../gen/mobula/v1/inspect_pb";
import { download } from "../lib/download";
import { flags, num, plural, sum } from "../lib/format";
import { hex, idFields, short } from "../lib/ids";
import { poll, query, useSource } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import { CLUSTER } from "../source/methods";

const source = useSource();
const workers = query(
  "ListWorkers",
  () => ({ ...CLUSTER, state: "WORKER_STATE_BUSY" as const, ...idFields({ jobId: route.param("job") }) }),
  {
    every: 5,
  },
);
const seconds = $derived(Number(route.param("seconds")) || 5);
const workerOptions = $derived(
  (workers.data?.workers ?? []).map(
    (row) => [hex(row.workerId), `pid ${row.pid} ${short(hex(row.workerId))}`] as const,
  ),
);

/** Sampling slows the workers a little, so only a click starts it, and no address does. */
let asked = $state.raw<{ request: SampleStacksRequestJson; command: string[]; at: number }>();
const sample = poll(
  () => asked,
  ({ request }, signal) => source.call("SampleStacks", request, signal),
  { every: Number.POSITIVE_INFINITY },
);

function start(durationMs: number): void {
  const [job, worker, actor, task, name] = ["job", "worker", "actor", "task", "function"].map(route.param) as [
    string,
    string,
    string,
    string,
    string,
  ];
  asked = {
    request: {
      ...idFields({ jobId: job, workerId: worker, actorId: actor, taskId: task }),
      function: name,
      durationMs,
    },
    command: [
      "stack",
      task || actor || worker,
      ...flags({ job, function: name, duration: durationMs ? `${durationMs / 1000}s` : "" }),
    ],
    at: Date.now(),
  };
}

/** Saves the profile as folded stacks with microseconds, which speedscope and flamegraph.pl read. */
function save(profile: StackJson[]): void {
  download(
    "profile.folded",
    profile.map(({ frames = [], wallNs }) => `${frames.join(";")} ${Math.round(num(wallNs) / 1000)}\n`),
  );
}
</script>

<Heading title="Profile">
  <Search label="Function" param="function" />
  <JobFilter />
  <Select label="Worker" param="worker" options={[["", "All busy"], ...workerOptions]} />
  <IdFilters params={["actor", "task"]} />
  <Select label="For" param="seconds" options={[["1", "1 s"], ["", "5 s"], ["15", "15 s"], ["30", "30 s"]]} />
  <button class="primary" disabled={sample.loading} onclick={() => start(seconds * 1000)}>Record a profile</button>
  <button disabled={sample.loading} onclick={() => start(0)}>Show current stacks</button>
</Heading>

{#if !asked}
  <Card title="Flame graph" command={["stack", "--duration", `${seconds}s`]}>
    <p class="muted">Choose workers, and record a profile. It samples the stacks of Go and Python workers by wall-clock time, so waiting shows too.</p>
  </Card>
{:else if sample.loading}
  <Card title="Sampling" command={asked.command}>
    <p class="muted" aria-busy="true">{asked.request.durationMs ? `Recording for ${asked.request.durationMs / 1000} s…` : "Asking the workers…"}</p>
  </Card>
{:else if asked.request.durationMs}
  {const sampled = $derived(sample.data?.workers ?? [])}
  <Card title="Flame graph" note="{plural(sum(sampled, (row) => row.samples), 'sample')} of {plural(sampled.length, 'worker')}. Click a frame to zoom." command={asked.command}>
    {#snippet tools()}
      <Search label="Highlight" param="highlight" />
      <Download save={() => save(sample.data?.profile ?? [])} />
    {/snippet}
    <Answer of={sample}>
      {#snippet children(data)}
        <SampleErrors sample={data} />
        {#if data.profile?.length}
          <FlameGraph stacks={data.profile} highlight={route.param("highlight")} />
        {:else if data.workers?.length}
          <p class="muted">No matching task ran while the profile was recorded.</p>
        {/if}
      {/snippet}
    </Answer>
  </Card>
{:else}
  <Card title="Current stacks" note="Threads with equal stacks are shown once" command={asked.command}>
    <Answer of={sample}>{#snippet children(data)}<Stacks sample={data} />{/snippet}</Answer>
  </Card>
{/if}
