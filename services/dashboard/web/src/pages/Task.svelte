<script lang="ts">
import Action from "../components/Action.svelte";
import Answer from "../components/Answer.svelte";
import Arguments from "../components/Arguments.svelte";
import Attempts from "../components/Attempts.svelte";
import Card from "../components/Card.svelte";
import CurrentStack from "../components/CurrentStack.svelte";
import ErrorDetail from "../components/ErrorDetail.svelte";
import Explanation from "../components/Explanation.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import Log from "../components/Log.svelte";
import Phases from "../components/Phases.svelte";
import Status from "../components/Status.svelte";
import Use from "../components/Use.svelte";
import { attempt, labels, language, resources, shortName, time } from "../lib/format";
import { base64, short } from "../lib/ids";
import { query, useSource } from "../lib/query.svelte";
import { href } from "../lib/router.svelte";
import { CLUSTER } from "../source/methods";

const { id }: { id: string } = $props();
const source = useSource();
const taskId = $derived(base64(id));
const answer = query("GetTask", () => ({ ...CLUSTER, taskId }));
const task = $derived(answer.data?.task);
const title = $derived(shortName(task?.name || task?.function) || short(id));
const unfinished = $derived(task && task.state !== "TASK_STATE_FINISHED" && task.state !== "TASK_STATE_FAILED");
// The expression depends on the answer, so that the present moves on with each poll.
const now = $derived(answer.data ? source.now() : 0);
const command = $derived(["task", id]);
let force = $state(false);
</script>

<Heading kind="Task" {title}>
  <Status of={task?.infeasible ? "infeasible" : task?.state} />
  <span class="push"></span>
  <a href={href("tasks", { parent: id })}>Tasks that it submitted</a>
  {#if unfinished}
    <Action label="Cancel task" question="Cancel this task of {title}?" run={() => source.call("Stop", { taskId, force })}>
      <p>The task and the tasks that it has submitted are cancelled. Whoever waits for its result gets an error.</p>
      {#if !task?.actorId}<label><input type="checkbox" bind:checked={force} /> Kill its worker too</label>{/if}
    </Action>
  {/if}
</Heading>

<Answer of={answer}>
  {#snippet children({ task = {}, error, failedAttempts, inputs, inputsOmitted, consumers, consumersOmitted })}
    <Facts>
      <Fact label="Id"><code>{id}</code></Fact>
      <Fact label="Job"><Id kind="job" id={task.jobId} /></Fact>
      {#if task.parentTaskId}<Fact label="Submitted by"><Id kind="task" id={task.parentTaskId} /></Fact>{/if}
      {#if task.actorId}<Fact label="Actor"><Id kind="actor" id={task.actorId} /></Fact>{/if}
      {#if task.workerId}<Fact label="Worker"><Id kind="worker" id={task.workerId} label={task.pid && `pid ${task.pid}`} /></Fact>{/if}
      {#if task.nodeId}<Fact label="Node"><Id kind="node" id={task.nodeId} /></Fact>{/if}
      {#if task.placementGroupId}<Fact label="Placement group"><Id kind="group" id={task.placementGroupId} /></Fact>{/if}
      <Fact label="Submitted" text={time(task.submittedUnixNs)} />
      <Fact label="Attempt" text={attempt(task)} />
      <Fact label="Resources" text={resources(task.resources)} />
      <Use of={task.use} />
      <Fact label="Function" text={`${task.function} (${language(task.language)})`} />
      <Fact label="Call site" text={task.callSite} />
      <Fact label="Labels" text={labels(task.labels)} />
      {#if task.runtimeEnv}<Fact label="Runtime environment"><code>{task.runtimeEnv}</code></Fact>{/if}
    </Facts>

    {#if error || task.error}<Card title="Error" {command}><ErrorDetail error={error ?? { message: task.error ?? "" }} /></Card>{/if}
    {#if unfinished}<Explanation id={taskId} />{/if}
    <Card title="Phases" {command}><Phases {task} {now} /></Card>
    {#if task.state === "TASK_STATE_RUNNING" || task.state === "TASK_STATE_BLOCKED"}<CurrentStack kind="task" id={taskId} />{/if}

    {#if failedAttempts?.length}<Card title="Failed attempts" {command}><Attempts rows={failedAttempts} /></Card>{/if}

    {#if inputs || consumers}
      <div class="columns">
        {#if inputs}<Card title="Inputs" {command}><Arguments name="inputs" rows={inputs} omitted={inputsOmitted} /></Card>{/if}
        {#if consumers}<Card title="Consumers" {command}><Arguments name="consumers" rows={consumers} omitted={consumersOmitted} /></Card>{/if}
      </div>
    {/if}

    {#if task.language === "LANGUAGE_GO" && task.workerId}
      <p class="muted">A Go worker does not say which task prints a line, so this log has all lines of the worker.</p>
      <Log search={{ workerId: task.workerId }} />
    {:else}
      <Log search={{ taskId }} empty="The task has printed nothing." />
    {/if}
  {/snippet}
</Answer>
