<!-- What the cluster's autoscaler is doing, and why. -->
<script lang="ts">
import type { AutoscalerStatusJson, DemandOutlookJson } from "../gen/mobula/v1/activity_pb";
import { count, duration, num, time } from "../lib/format";
import Card from "./Card.svelte";
import Table from "./Table.svelte";

const { of, now }: { of: AutoscalerStatusJson; now: number } = $props();
</script>

{#snippet outlook(demand: DemandOutlookJson)}
  {#if demand.blocked}<b class="bad">✕</b>{/if}
  {demand.outlook}
{/snippet}

<Card title="Autoscaler" note={`${of.provider} provider`} command={["status"]}>
  {#if of.state !== "STATE_RUNNING"}
    <p class="warn">
      ▲ The autoscaler {of.state === "STATE_STOPPED" ? "has been stopped" : "has not reported"} for {duration(now - num(of.updatedUnixNs))}, so no node
      is added or removed.
    </p>
  {:else}
    {#each of.problems ?? [] as problem, index (index)}<p class="warn">▲ {problem}</p>{/each}
    <Table
      name="node groups"
      rows={of.groups}
      columns={[
        { name: "Group", value: (group) => group.name },
        { name: "Running", value: (group) => num(group.running), format: count },
        { name: "Idle", value: (group) => num(group.idle), format: count },
        { name: "Starting", value: (group) => num(group.starting), format: count },
        { name: "Leaving", value: (group) => num(group.leaving), format: count },
        { name: "Min", value: (group) => num(group.min), format: count },
        { name: "Max", value: (group) => num(group.max), format: count },
        { name: "Each node has", value: (group) => group.resources, wide: true },
      ]}
    />
    {#if of.demands?.length}
      <Table
        name="outlooks"
        rows={of.demands}
        columns={[
          { name: "Demand", value: (demand) => demand.demand },
          { name: "What happens", cell: outlook, wide: true },
        ]}
      />
    {/if}
  {/if}
  {#if of.actions?.length}
    <Table
      name="actions"
      rows={of.actions}
      first={5}
      columns={[
        { name: "Time", value: (action) => num(action.unixNs), format: time },
        { name: "Action", value: (action) => action.text, wide: true },
      ]}
    />
  {/if}
</Card>
