<!-- The requests to a job's deployments. Most of them are no tasks, so the job's progress does not count them. -->
<script lang="ts">
import { count, duration, figure } from "../lib/format";
import { type Deployment, fullName, pageOfDeployment, replicasOf, type Series, stateOf } from "../lib/serve";
import Card from "./Card.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

interface Row {
  deployment: Deployment;
  /** The seconds that one point covers. */
  step: number;
  /** Whether the status is up to date. */
  current: boolean;
}

const { rows, command }: { rows: Row[]; command: string[] } = $props();

function latency({ deployment }: Row, series: Series): number | undefined {
  const ms = deployment.traffic?.[series]?.findLast((value) => typeof value === "number");
  return ms ? ms * 1e6 : undefined;
}

const rate = ({ deployment, step }: Row) => (deployment.traffic?.requests?.at(-1) ?? 0) / step || undefined;
</script>

{#snippet name({ deployment }: Row)}<a href={pageOfDeployment(deployment)}>{fullName(deployment)}</a>{/snippet}
{#snippet health({ deployment, current }: Row)}<Status of={stateOf(deployment)} quiet={!current} />{/snippet}
{#snippet failed({ deployment: { total } }: Row)}<span class={total?.errors ? "bad" : "muted"}>{count(total?.errors)}</span>{/snippet}

<Card title="Requests" note="Over HTTP and from handles, since Serve's controller started" {command}>
  <Table
    name="requests"
    {rows}
    columns={[
      { name: "Deployment", value: (row) => fullName(row.deployment), cell: name, wraps: true },
      { name: "Route", value: (row) => row.deployment.route },
      { name: "State", value: (row) => stateOf(row.deployment), cell: health },
      { name: "Replicas", value: (row) => replicasOf(row.deployment), wide: true },
      { name: "Requests", value: (row) => row.deployment.total?.requests ?? 0, format: count },
      { name: "Failed", value: (row) => row.deployment.total?.errors ?? 0, format: count, cell: failed },
      { name: "Per second", value: rate, format: figure },
      { name: "Recent median", value: (row) => latency(row, "p50_ms"), format: duration },
      { name: "Recent 95%", value: (row) => latency(row, "p95_ms"), format: duration },
    ]}
  />
</Card>
