<script lang="ts">
import Action from "../components/Action.svelte";
import ActorTable from "../components/ActorTable.svelte";
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Events from "../components/Events.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Failures from "../components/Failures.svelte";
import Functions from "../components/Functions.svelte";
import Graph from "../components/Graph.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import JobStatus from "../components/JobStatus.svelte";
import LibraryStatus from "../components/LibraryStatus.svelte";
import Log from "../components/Log.svelte";
import Notice from "../components/Notice.svelte";
import Problems from "../components/Problems.svelte";
import Requests from "../components/Requests.svelte";
import TaskStream from "../components/TaskStream.svelte";
import Waiting from "../components/Waiting.svelte";
import { count, duration, figure, language, num, shortText, time } from "../lib/format";
import { base64, short } from "../lib/ids";
import { currentRuns, pacedBy } from "../lib/libraries";
import { findProblems, jobName } from "../lib/problems";
import { query, useSource } from "../lib/query.svelte";
import { restartsQuery } from "../lib/restarts";
import { href } from "../lib/router.svelte";
import { deploymentsOf, isOutdated, serveDocument } from "../lib/serve";
import { pageOfSubmission } from "../lib/submissions";
import { seriesColor } from "../lib/theme.svelte";
import { CLUSTER } from "../source/methods";

const MOST_RUNS = 3;

const { id }: { id: string } = $props();
const source = useSource();
const jobId = $derived(base64(id));
const ofJob = () => ({ ...CLUSTER, jobId });

const jobs = query("ListJobs", () => ({ jobId }), { every: 2 });
const progress = query("GetProgress", ofJob);
const waiting = query("GetWaiting", ofJob);
const actors = query("ListActors", () => ({ ...ofJob(), newestFirst: true, limit: 200 }), { every: 3 });
const events = query("ListEvents", () => ({ ...ofJob(), limit: 100 }), { every: 3 });
const libraries = query("ListLibraries", () => ({ jobId }), { every: 2 });
// Serve's document belongs to the job that has started the controller, which may be another one.
const everyLibrary = query("ListLibraries", () => ({}), { every: 3 });
const troubles = query("ListEvents", () => ({ ...ofJob(), problemsOnly: true, limit: 200 }), { every: 3 });
const restarts = restartsQuery(() => jobId);

const statuses = $derived(libraries.data?.statuses ?? []);
const isPaced = $derived(pacedBy(statuses));
const info = $derived(jobs.data?.jobs?.find((row) => row.record?.jobId === jobId));
const record = $derived(info?.record);
const job = $derived(progress.data?.jobs?.[0]);
const title = $derived(jobName(info) || short(id));
const now = $derived(num(progress.data?.unixNs) || source.now());
const command = $derived(["summary", id]);
const problems = $derived(
  findProblems({
    now,
    since: 0,
    waiting: waiting.data,
    progress: progress.data,
    jobs: info && [info],
    events: troubles.data?.events,
    libraries: everyLibrary.data?.statuses,
    jobId,
    restarts: restarts.data,
  }),
);
const served = $derived(
  (everyLibrary.data?.statuses ?? []).flatMap((status) => {
    const current = Boolean(status.live) && !isOutdated(status, now);
    const step = serveDocument(status).step_s ?? 0;
    return step ? deploymentsOf(status, jobId).map((deployment) => ({ deployment, step, current })) : [];
  }),
);
const order = $derived(new Map(job?.functions?.map((row, index) => [row.function ?? "", index])));
const colorOf = (name: string) => seriesColor(order.get(name) ?? 9);
</script>

<Heading kind="Job" {title}>
  <JobStatus of={record} />
  <span class="push"></span>
  {#if statuses.length || served.length}<a href={href("libraries", statuses.length ? { job: id } : { library: "serve" })}>Libraries</a>{/if}
  <a href={href("tasks", { job: id })}>Tasks</a>
  <a href={href("logs", { job: id })}>Logs</a>
  <a href={href("memory", { job: id })}>Memory</a>
  {#if source.live}
    <a href={href("profile", { job: id })}>Profile</a>
    <a class="button" href="api/report/{id}" download title="mobula report {id}">Save report</a>
  {/if}
  {#if record?.status === "JOB_STATUS_RUNNING"}
    <Action label="Stop job" question="Stop the job {title}?" run={() => source.call("Stop", { jobId })}>
      <p>Its tasks are cancelled, its actors are killed, and its program gets an error. Its detached actors stay.</p>
    </Action>
  {/if}
</Heading>

{#if jobs.data && progress.data && !info && !job}
  <Notice tone="warn">The cluster does not know the job <code>{id}</code>, or has forgotten it.</Notice>
{:else}
  <Facts>
    <Fact label="Id"><code>{id}</code></Fact>
    {#if info?.submissionId}
      <Fact label="Submission">{#if source.live}<a href={pageOfSubmission(info.submissionId)}>{info.submissionId}</a>{:else}{info.submissionId}{/if}</Fact>
    {/if}
    <Fact label="Started" text={time(record?.startedUnixNs)} />
    <Fact label="Duration" text={record && duration((num(record.endedUnixNs) || now) - num(record.startedUnixNs))} />
    <Fact label="Finished tasks" text={job && count(job.total?.finished) + (statuses.length ? "" : ` of ${count(job.total?.submitted)}`)} />
    <Fact label="Per second" text={job?.total?.perSecond ? figure(job.total.perSecond) : ""} />
    {#if record}<Fact label="Driver">{language(record.language)}{record.pid ? `, pid ${record.pid}` : ""} on <Id kind="node" id={record.node?.nodeId} /></Fact>{/if}
    {#if job?.entrypoint}<Fact label="Command"><code title={job.entrypoint}>{shortText(job.entrypoint)}</code></Fact>{/if}
    <Fact label="Stopped because" text={record?.status === "JOB_STATUS_STOPPED" ? record.cause?.message : ""} />
  </Facts>

  {#if problems.length}<Card title="Problems"><Problems {problems} {now} /></Card>{/if}

  {#if served.length}<Requests rows={served} {command} />{/if}

  {#each currentRuns(statuses).slice(0, MOST_RUNS) as status}<LibraryStatus {status} />{/each}

  <Card title="Progress" note="Of the tasks that were submitted so far" {command}>
    <Answer of={progress}>
      {#if job}<Functions {job} {colorOf} {isPaced} />{:else}<p class="muted">No node has counts of this job. It has submitted no task, or they were forgotten.</p>{/if}
    </Answer>
  </Card>

  <TaskStream {jobId} {colorOf} />

  {#if job}<Failures {job} />{/if}

  {#if record?.status === "JOB_STATUS_RUNNING" || waiting.data?.groups?.length}
    <Card title="Waiting" note="Grouped by reason" {command}>
      <Answer of={waiting}>{#snippet children(data)}<Waiting waiting={data} />{/snippet}</Answer>
    </Card>
  {/if}

  {#if job?.edges?.length}
    <Card title="Graph" note="Which function's results are arguments of which" {command}><Graph {job} {colorOf} {isPaced} /></Card>
  {/if}

  {#if actors.data?.actors?.length}
    <Card title="Actors" command={["list", "actors", "--job", id]}>
      <Answer of={actors}>{#snippet children(list)}<ActorTable {list} />{/snippet}</Answer>
    </Card>
  {/if}

  <Log search={{ jobId }} empty="No worker has printed a line. The driver prints to {info?.submissionId ? 'the log of its submission' : 'its own terminal'}." />

  <Card title="Events" command={["list", "events", "--job", id]}>
    <Answer of={events}>{#snippet children(list)}<Events {list} />{/snippet}</Answer>
  </Card>
{/if}
