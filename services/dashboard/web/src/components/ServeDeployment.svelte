<!-- The traffic and the replicas of one deployment. -->
<script lang="ts">
import { duration, figure, percent, plural, sum, time } from "../lib/format";
import { base64 } from "../lib/ids";
import { href } from "../lib/router.svelte";
import { type Deployment, fullName, type Replica, type Series, stateOf } from "../lib/serve";
import Card from "./Card.svelte";
import Chart from "./Chart.svelte";
import Id from "./Id.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

interface Props {
  deployment: Deployment;
  /** The seconds that one point covers. */
  step: number;
  /** The Unix time at which the last point ends. */
  until: number;
  live: boolean;
  /** Whether the length of the queues is measured. */
  queues: boolean;
}

const { deployment, step, until, live, queues }: Props = $props();
const series = (name: Series) => deployment.traffic?.[name] ?? [];
const times = $derived(series("requests").map((_, i, all) => until - (all.length - 1 - i) * step));
const rates = $derived(series("requests").map((requests) => (requests ?? 0) / step));
const shares = $derived(
  series("requests").map((requests, i) => (requests ? (series("errors")[i] ?? 0) / requests : null)),
);
const unlisted = $derived(
  sum(Object.values(deployment.replicas ?? {}), (n) => n) - (deployment.replica_list?.length ?? 0),
);
</script>

{#snippet actor(row: Replica)}
  <span class="mono">{#if row.actor}<Id kind="actor" id={base64(row.actor)} label={row.id} />{:else}{row.id}{/if}</span>
{/snippet}
{#snippet phase(row: Replica)}<Status of={row.state} quiet={!live} />{/snippet}
{#snippet node(row: Replica)}<Id kind="node" id={base64(row.node ?? "")} />{/snippet}
{#snippet log(row: Replica)}{#if row.actor}<a href={href("logs", { actor: row.actor })}>Log</a>{/if}{/snippet}

<Card title={fullName(deployment)}>
  {#snippet tools()}<Status of={stateOf(deployment)} quiet={!live} />{/snippet}
  {#if deployment.message && (deployment.status === "UNHEALTHY" || deployment.status === "DEPLOY_FAILED" || deployment.failed_update)}<pre class="bad">{deployment.message}</pre>{/if}
  {#if deployment.stuck}
    <p class="wrap"><span class="muted">Stuck since {time((deployment.stuck.time ?? 0) * 1e9)}:</span> <b class="bad">{deployment.stuck.message}</b>. The replica's page shows its stack.</p>
  {/if}
  {#if deployment.lost}
    <p class="wrap"><span class="muted">Lost {plural(deployment.lost.count, "replica")}, the latest at {time((deployment.lost.time ?? 0) * 1e9)}:</span> {deployment.lost.message}</p>
  {/if}
  {#if deployment.last_error}
    <p class="wrap"><span class="muted">Latest exception, at {time((deployment.last_error.time ?? 0) * 1e9)}:</span> <b class="bad">{deployment.last_error.summary}</b></p>
    {#if deployment.last_error.traceback}<pre>{deployment.last_error.traceback}</pre>{/if}
  {/if}
  {#if times.length > 1}
    <div>
      <Chart title="Requests per second" {times} format={figure} lines={[{ name: "finished", values: rates }]} />
      <Chart title="Errors" {times} format={percent} lines={[{ name: "of the requests", values: shares, ...(shares.some(Boolean) && { color: "bad" as const }) }]} />
      <Chart
        title="Latency"
        {times}
        format={(ms) => duration(ms * 1e6)}
        lines={[
          { name: "p50", values: series("p50_ms") },
          { name: "p95", values: series("p95_ms"), color: "second" },
          { name: "p99", values: series("p99_ms"), dashed: true },
        ]}
      />
      {#if queues}<Chart title="Queue length" {times} format={(n) => (Number.isInteger(n) ? figure(n) : "")} lines={[{ name: "waiting for a replica", values: series("queued") }]} />{/if}
    </div>
  {:else if times.length}
    <p class="muted">There are not enough samples for a chart yet.</p>
  {:else}
    <p class="muted">{deployment.last_minute ? "There are too many deployments for charts." : "No recent request has been counted."}</p>
  {/if}
  {#if deployment.replica_list?.length}
    <Table
      name="replicas"
      rows={deployment.replica_list}
      first={4}
      columns={[
        { name: "Replica", value: (row) => row.id, cell: actor, wraps: true },
        { name: "State", value: (row) => row.state, cell: phase },
        { name: "Node", value: (row) => row.node, cell: node },
        { name: "Output", cell: log, wide: true },
      ]}
    />
  {/if}
  {#if unlisted > 0}<p class="muted">The <a href={href("actors")}>list of actors</a> has {plural(unlisted, "more replica")}.</p>{/if}
</Card>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(280px, 1fr));
    gap: 12px 4px;
  }
</style>
