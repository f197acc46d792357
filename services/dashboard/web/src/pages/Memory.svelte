<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import JobFilter from "../components/JobFilter.svelte";
import Meter from "../components/Meter.svelte";
import Table, { type Column } from "../components/Table.svelte";
import type { MemoryGroupJson as Group } from "../gen/mobula/v1/inspect_pb";
import { count, flags, num, percent, shortName, shortSite, size } from "../lib/format";
import { idFields } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import { seriesColor } from "../lib/theme.svelte";

// The nodes visit every object for this answer, so it is asked for less often than others.
const memory = query("SummarizeMemory", () => ({ ...idFields({ jobId: route.param("job") }), limit: 500 }), {
  every: 5,
});
const all = $derived(num(memory.data?.total?.sizeBytes));
const command = $derived(["memory", ...flags({ job: route.param("job") })]);
const sizes: Column<Group>[] = [
  { name: "Size", value: (group) => num(group.sizeBytes), format: size },
  { name: "Objects", value: (group) => num(group.objects), format: count },
  { name: "In the store", value: (group) => num(group.storedBytes) - num(group.diskBytes), format: size },
  { name: "On disk", value: (group) => num(group.diskBytes), format: size },
  { name: "Pinned", value: (group) => num(group.pinnedBytes), format: size },
];
</script>

{#snippet site(group: Group)}<code title={group.callSite}>{shortSite(group.callSite) || "unknown"}</code>{/snippet}
{#snippet job(group: Group)}<Id kind="job" id={group.jobId} />{/snippet}
{#snippet node(group: Group)}<Id kind="node" id={group.nodeId} />{/snippet}
{#snippet holder(group: Group)}
  {#if group.holder === "node"}tasks, lineage and values
  {:else if group.holder === "peer"}another node
  {:else if group.workerId}worker <Id kind="worker" id={group.workerId} label={group.pid} />
  {:else}{group.holder} {group.pid}{/if}
{/snippet}
{#snippet share(group: Group)}
  <Meter
    total={all}
    label="{percent(num(group.sizeBytes) / (all || 1))} of all bytes"
    parts={[
      { value: num(group.sizeBytes) - num(group.diskBytes), color: seriesColor(0) },
      { value: num(group.diskBytes), color: seriesColor(1), look: "striped" },
    ]}
  />
{/snippet}

<Heading title="Memory"><JobFilter /></Heading>

<Answer of={memory}>
  {#snippet children({ total = {}, callSites, holders, truncated })}
    <Facts>
      <Fact label="Objects" text={count(total.objects)} />
      <Fact label="Size" text={size(total.sizeBytes)} />
      <Fact label="In the store" text={size(num(total.storedBytes) - num(total.diskBytes))} />
      <Fact label="On disk" text={size(total.diskBytes)} />
      <Fact label="Inline" text={size(num(total.sizeBytes) - num(total.storedBytes))} />
      <Fact label="Pinned by readers" text={size(total.pinnedBytes)} />
    </Facts>
    {#if truncated}<p class="muted">The lists have only the largest groups. The totals above are exact.</p>{/if}
    <Card title="By call site" note="Where the objects were put, or their tasks submitted" {command}>
      <Table
        name="call sites"
        empty="No object is held."
        rows={callSites}
        columns={[
          { name: "Call site", value: (group) => group.callSite, cell: site },
          { name: "Produced by", value: (group) => shortName(group.function) || "put" },
          { name: "Job", cell: job },
          { name: "Share", cell: share, wide: true },
          ...sizes,
        ]}
      />
    </Card>
    <Card title="By holder" note="An object with several holders counts for each" {command}>
      <Table
        name="holders"
        empty="No object is held."
        rows={holders}
        columns={[
          { name: "Holder", value: (group) => group.holder, cell: holder },
          { name: "Runs", value: (group) => shortSite(shortName(group.function)) },
          { name: "Job", cell: job },
          { name: "Node", cell: node },
          { name: "Share", cell: share, wide: true },
          ...sizes,
        ]}
      />
    </Card>
  {/snippet}
</Answer>
