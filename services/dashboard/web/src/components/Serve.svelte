<!-- The deployments of Serve: a table of all, and then a card for each. -->
<script lang="ts">
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { count, percent, plural, time } from "../lib/format";
import { hex } from "../lib/ids";
import { useSource } from "../lib/query.svelte";
import { route, withFilters } from "../lib/router.svelte";
import { firstLine } from "../lib/sentences";
import {
  type Deployment,
  errorRate,
  errorShare,
  fullName,
  isFailing,
  isOutdated,
  pageOfDeployment,
  replicasOf,
  serveDocument,
  stateOf,
} from "../lib/serve";
import Card from "./Card.svelte";
import Id from "./Id.svelte";
import Notice from "./Notice.svelte";
import ServeDeployment from "./ServeDeployment.svelte";
import Status from "./Status.svelte";
import Table from "./Table.svelte";

const MOST_CARDS = 8;

const { status }: { status: LibraryStatusJson } = $props();
const doc = $derived(serveDocument(status));
const source = useSource();
const outdated = $derived(doc.state === "RUNNING" && isOutdated(status, source.now()));
const current = $derived(Boolean(status.live) && !outdated);
const chosen = $derived(route.param("deployment"));
const shown = $derived(doc.deployments.filter((row) => !chosen || fullName(row) === chosen));

function messageOf(row: Deployment): string {
  return firstLine(
    row.message || (isFailing(row) ? (row.last_error?.summary ?? "Its replicas run, but requests fail.") : ""),
  );
}
</script>

{#snippet name(row: Deployment)}<a href={pageOfDeployment(row)}>{row.name}</a>{/snippet}
{#snippet health(row: Deployment)}<Status of={outdated ? "unknown" : stateOf(row)} quiet={!current} />{/snippet}
{#snippet errors(row: Deployment)}
  {#if row.last_minute?.requests}<span class={{ bad: isFailing(row) }}>{errorRate(row)}</span>{/if}
{/snippet}

<Card title="Serve" command={["list", "libraries", "--job", hex(status.jobId), "--json"]}>
  {#snippet tools()}<Status of={doc.state === "RUNNING" && !status.live ? "ended" : String(doc.state ?? "")} /><span class="muted">in job <Id kind="job" id={status.jobId} /></span>{/snippet}
  {#if outdated}<Notice tone="bad">The controller has published no status since {time(status.updatedUnixNs)}, so this page is out of date.</Notice>{/if}
  <Table
    name="deployments"
    rows={doc.deployments}
    columns={[
      { name: "Application", value: (row) => row.application },
      { name: "Route", value: (row) => row.route },
      { name: "Deployment", value: (row) => row.name, cell: name, wraps: true },
      { name: "State", value: stateOf, cell: health },
      { name: "Replicas", value: replicasOf },
      { name: "Requests in the last minute", value: (row) => row.last_minute?.requests ?? 0, format: count, hidden: !doc.step_s },
      { name: "Errors", value: errorShare, format: percent, cell: errors, hidden: !doc.step_s },
      { name: "Message", value: messageOf, wide: true },
    ]}
  />
  {#if doc.omitted}<p class="muted">The list leaves out {plural(doc.omitted, "deployment")}.</p>{/if}
  {#if doc.counted_by === "replicas"}<p class="muted">This is Ray's own Serve, so requests are counted in the replicas. Only Mobula's Serve shows queues, the time spent in them, and refused requests.</p>{/if}
  {#if chosen}<p><a href={withFilters({ deployment: "" })}>Show the charts of all deployments</a></p>{/if}
  {#if shown.length > MOST_CARDS}<p class="muted">The first {MOST_CARDS} deployments follow. A name in the table opens any other.</p>{/if}
</Card>
{#if doc.step_s}
  {#each shown.slice(0, MOST_CARDS) as deployment}
    <ServeDeployment {deployment} step={doc.step_s} until={doc.until ?? 0} live={current} queues={doc.counted_by !== "replicas"} />
  {/each}
{/if}
