<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Events from "../components/Events.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import JobStatus from "../components/JobStatus.svelte";
import Problems from "../components/Problems.svelte";
import Progress from "../components/Progress.svelte";
import Select from "../components/Select.svelte";
import Share from "../components/Share.svelte";
import Table from "../components/Table.svelte";
import UsageCharts from "../components/UsageCharts.svelte";
import type { JobInfoJson } from "../gen/mobula/v1/state_pb";
import { count, duration, language, num, plural, time } from "../lib/format";
import { hex } from "../lib/ids";
import { completionOf, currentRuns, documentOf } from "../lib/libraries";
import { findProblems, isServeExit, jobName } from "../lib/problems";
import { query, useSource } from "../lib/query.svelte";
import { restartsQuery } from "../lib/restarts";
import { href, route, withFilters } from "../lib/router.svelte";
import { pageOfSubmission, submissionsQuery } from "../lib/submissions";
import { seriesColor } from "../lib/theme.svelte";
import { usageQuery } from "../lib/usage";
import { CLUSTER } from "../source/methods";
import { login } from "../source/session.svelte";

const HOUR_NS = 3600e9;

const source = useSource();
const progress = query("GetProgress", () => CLUSTER);
// Each replica that Serve stops leaves a failed call. Such calls may crowd a job's real failures out of the brief answer.
const crowded = query(
  "GetProgress",
  () => {
    const job = progress.data?.jobs?.find((row) => num(row.failuresOmitted) && row.failures?.some(isServeExit));
    return job && { ...CLUSTER, jobId: job.jobId ?? "" };
  },
  { every: 5 },
);
const waiting = query("GetWaiting", () => CLUSTER);
const hideInternal = $derived(!route.param("internal"));
const recent = query("ListJobs", () => ({ limit: 100, hideInternal }), { every: 2 });
// A service that has run for weeks may be older than all the recent jobs.
const running = query(
  "ListJobs",
  () => (num(recent.data?.total) > 100 ? { status: "JOB_STATUS_RUNNING" as const, hideInternal } : undefined),
  {
    every: 5,
  },
);
const nodes = query("ListNodes", () => ({}), { every: 2 });
const troubles = query("ListEvents", () => ({ ...CLUSTER, problemsOnly: true, limit: 200 }), { every: 3 });
const events = query("ListEvents", () => ({ ...CLUSTER, limit: 50 }), { every: 3 });
const libraries = query("ListLibraries", () => ({}), { every: 5 });
const restarts = restartsQuery();
const submissions = submissionsQuery(
  10,
  () => login.current.state === "in" && Boolean(login.current.session.submissions),
);
const usage = usageQuery(() => ({ byMinute: route.param("span") === "day" }));

const now = $derived(num(waiting.data?.unixNs) || source.now());
const isRunning = (job: JobInfoJson) => Number(job.record?.status === "JOB_STATUS_RUNNING");
const jobs = $derived(
  [
    ...new Map(
      [...(running.data?.jobs ?? []), ...(recent.data?.jobs ?? [])].map((job) => [job.record?.jobId, job]),
    ).values(),
  ].sort((a, b) => isRunning(b) - isRunning(a) || num(b.record?.startedUnixNs) - num(a.record?.startedUnixNs)),
);
const totals = $derived(new Map(progress.data?.jobs?.map((job) => [job.jobId, job.total ?? {}])));
const totalOf = (job: JobInfoJson) => totals.get(job.record?.jobId);
const problems = $derived(
  findProblems({
    now,
    since: now - HOUR_NS,
    waiting: waiting.data,
    progress: {
      jobs: (progress.data?.jobs ?? []).map((job) => crowded.data?.jobs?.find((row) => row.jobId === job.jobId) ?? job),
    },
    jobs,
    nodes: nodes.data?.nodes,
    events: troubles.data?.events,
    libraries: libraries.data?.statuses,
    restarts: restarts.data,
    submissions: submissions.data,
  }),
);
const checks = [progress, waiting, recent, nodes, troubles, libraries, restarts, submissions];
const alive = $derived(nodes.data?.nodes?.filter((node) => node.record?.status !== "NODE_STATUS_DEAD").length);
</script>

{#snippet name(job: JobInfoJson)}<Id kind="job" id={job.record?.jobId} label={jobName(job)} />{/snippet}
{#snippet id(job: JobInfoJson)}<Id kind="job" id={job.record?.jobId} />{/snippet}
{#snippet submission({ submissionId }: JobInfoJson)}{#if submissionId}<a href={pageOfSubmission(submissionId)}>{submissionId}</a>{/if}{/snippet}
{#snippet status(job: JobInfoJson)}<JobStatus of={job.record} />{/snippet}
{#snippet bar(job: JobInfoJson)}
  {const total = $derived(totalOf(job))}
  {const run = $derived(currentRuns((libraries.data?.statuses ?? []).filter((status) => status.jobId === job.record?.jobId)).map(documentOf)[0])}
  {#if run && run.state !== "FINISHED"}<Share of={completionOf(run)} />{:else if total}<Progress of={total} color={seriesColor(0)} />{/if}
{/snippet}
{#snippet failed(job: JobInfoJson)}
  {const total = $derived(totalOf(job))}
  {#if total?.failed}
    <a class="bad" href={href("tasks", { job: hex(job.record?.jobId), state: "failed" })}>{count(total.failed)}</a>
  {:else if total}<span class="muted">0</span>{/if}
{/snippet}

<Heading title="Overview">
  {#if alive !== undefined}
    <p class="muted"><a href={href("nodes")}>{plural(alive, "node")}</a> · {plural(jobs.filter(isRunning).length, "running job")}</p>
  {/if}
</Heading>

<Card title="Problems" note="Now, and in the last hour" command={["summary", "--all"]}>
  <Answer of={waiting}>
    {#if problems.length}
      <Problems {problems} {now} />
    {:else if checks.some((check) => check.error)}
      <p class="warn">▲ Some checks got no answer, so there may be problems that are not shown.</p>
    {:else if checks.some((check) => check.loading)}
      <p class="muted" aria-busy="true">Loading…</p>
    {:else}
      <p><span class="good">✓</span> Nothing is stuck, and nothing has failed.</p>
    {/if}
  </Answer>
</Card>

<Card title="Jobs" command={["list", "jobs", !hideInternal && "--internal"]}>
  {#snippet tools()}
    {#if !hideInternal}
      <a href={withFilters({ internal: "" })}>Hide Mobula's own jobs</a>
    {:else if recent.data?.hidden}
      <a href={withFilters({ internal: "shown" })}>Show Mobula's own jobs ({count(recent.data.hidden)})</a>
    {/if}
  {/snippet}
  <Answer of={recent}>
    {#snippet children({ total })}
      <Table
        name="jobs"
        empty="No job has run yet. Start a program with MOBULA_ADDRESS set to this node."
        rows={jobs}
        {total}
        first={8}
        key={(job) => job.record?.jobId}
        columns={[
          { name: "Program", value: jobName, cell: name },
          { name: "Job", cell: id },
          { name: "Submission", value: (job) => job.submissionId, cell: submission, hidden: !jobs.some((job) => job.submissionId) },
          { name: "Language", value: (job) => language(job.record?.language) },
          { name: "State", value: (job) => job.record?.status, cell: status },
          { name: "Progress", cell: bar, wide: true },
          { name: "Finished", value: (job) => totalOf(job) && num(totalOf(job)?.finished), format: count },
          { name: "Failed", value: (job) => num(totalOf(job)?.failed), format: count, cell: failed },
          { name: "Tasks", value: (job) => totalOf(job) && num(totalOf(job)?.submitted), format: count },
          { name: "Started", value: (job) => num(job.record?.startedUnixNs), format: time },
          { name: "Duration", value: (job) => (num(job.record?.endedUnixNs) || now) - num(job.record?.startedUnixNs), format: duration },
        ]}
      />
    {/snippet}
  </Answer>
</Card>

<Card title="Use of the cluster" command={["usage", route.param("span") === "day" && "--day"]}>
  {#snippet tools()}<Select label="Time" param="span" options={[["", "Last 10 minutes"], ["day", "Last day"]]} />{/snippet}
  <Answer of={usage}>{#snippet children(data)}<UsageCharts known={nodes.data?.nodes} nodes={data.nodes ?? []} />{/snippet}</Answer>
</Card>

<Card title="Events" command={["list", "events"]}>
  <Answer of={events}>{#snippet children(list)}<Events {list} />{/snippet}</Answer>
</Card>
