<script lang="ts">
import Action from "../components/Action.svelte";
import ActorStatus from "../components/ActorStatus.svelte";
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Constructor from "../components/Constructor.svelte";
import CurrentStack from "../components/CurrentStack.svelte";
import Explanation from "../components/Explanation.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import Log from "../components/Log.svelte";
import Notice from "../components/Notice.svelte";
import TaskList from "../components/TaskList.svelte";
import Use from "../components/Use.svelte";
import { count, duration, labels, num, resources, shortName, size, time } from "../lib/format";
import { base64, short } from "../lib/ids";
import { query, useSource } from "../lib/query.svelte";
import { CLUSTER } from "../source/methods";

const { id }: { id: string } = $props();
const source = useSource();
const actorId = $derived(base64(id));
const answer = query("ListActors", () => ({ ...CLUSTER, actorId }));
const actor = $derived(answer.data?.actors?.[0]);
const record = $derived(actor?.record);
const title = $derived(shortName(record?.class) || short(id));
const checkpoint = $derived.by(() => {
  if (!num(actor?.checkpointBytes)) return "";
  const saved = num(actor?.checkpointUnixNs);
  const seconds = Math.max(1, Math.floor((source.now() - saved) / 1e9));
  return size(actor?.checkpointBytes) + (saved ? `, saved ${duration(seconds * 1e9)} ago` : "");
});
let allowRestart = $state(false);
</script>

<Heading kind="Actor" {title}>
  <ActorStatus of={record} />
  <span class="push"></span>
  {#if record && record.status !== "ACTOR_STATUS_DEAD"}
    <Action label="Kill actor" question="Kill this actor of {title}?" run={() => source.call("Stop", { actorId, allowRestart })}>
      <p>The actor loses its state, and its unfinished calls fail.</p>
      {#if record.maxRestarts}<label><input type="checkbox" bind:checked={allowRestart} /> Restart it if it has restarts left</label>{/if}
    </Action>
  {/if}
</Heading>

<Answer of={answer}>
  {#if actor && record}
    <Facts>
      <Fact label="Id"><code>{id}</code></Fact>
      <Fact label="Name" text={record.name} />
      <Fact label="Job"><Id kind="job" id={record.jobId} />{record.detached ? " (detached)" : ""}</Fact>
      {#if record.workerId}<Fact label="Worker"><Id kind="worker" id={record.workerId} label={record.pid && `pid ${record.pid}`} /></Fact>{/if}
      {#if record.node?.nodeId}<Fact label="Node"><Id kind="node" id={record.node.nodeId} /></Fact>{/if}
      {#if actor.placementGroupId}<Fact label="Placement group"><Id kind="group" id={actor.placementGroupId} /></Fact>{/if}
      <Fact label="Calls" text="{count(actor.runningCalls)} running, {count(actor.waitingCalls)} waiting" />
      <Fact label="Restarts" text="{count(record.restarts)} of {record.maxRestarts === -1 ? 'any number' : count(record.maxRestarts)}" />
      <Fact label="Durable" text={actor.durable ? "yes" : "no"} />
      <Fact label="Checkpoint" text={checkpoint} />
      <Fact label="Created" text={time(record.createdUnixNs)} />
      <Fact label="Died" text={time(record.endedUnixNs)} />
      <Fact label="Resources" text={resources(actor.resources)} />
      <Use of={actor.use} />
      <Fact label="Call site" text={actor.callSite} />
      <Fact label="Labels" text={labels(actor.labels)} />
      {#if actor.runtimeEnv}<Fact label="Runtime environment"><code>{actor.runtimeEnv}</code></Fact>{/if}
    </Facts>
    {#if record.cause?.message}
      <Card title={record.status === "ACTOR_STATUS_DEAD" ? "Cause of death" : "Cause of the last restart"}><pre>{record.cause.message}</pre></Card>
    {/if}
    {#if record.status === "ACTOR_STATUS_PENDING" || record.status === "ACTOR_STATUS_RESTARTING"}<Explanation id={actorId} />{/if}
    <Constructor {actorId} />
    {#if record.status !== "ACTOR_STATUS_DEAD"}{#key record.workerId}<CurrentStack kind="actor" id={actorId} />{/key}{/if}
    <TaskList title="Calls" filter={{ actorId }} />
    <Log search={{ actorId }} empty="The actor has printed nothing." />
  {:else}
    <Notice tone="warn">The actor <code>{id}</code> is not known, or has been forgotten.</Notice>
  {/if}
</Answer>
