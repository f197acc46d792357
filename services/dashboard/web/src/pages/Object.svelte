<script lang="ts">
import Answer from "../components/Answer.svelte";
import Explanation from "../components/Explanation.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import Notice from "../components/Notice.svelte";
import Status from "../components/Status.svelte";
import { plural, shortName, size } from "../lib/format";
import { base64, short } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { CLUSTER } from "../source/methods";

const { id }: { id: string } = $props();
const objectId = $derived(base64(id));
const taskId = $derived(base64(id.slice(0, 32)));
const answer = query("ListObjects", () => ({ ...CLUSTER, objectId }), { every: 5 });
const object = $derived(answer.data?.objects?.[0]);
const holders = $derived([
  ...(object?.holders ?? []).map((holder) =>
    holder.pid ? `${holder.worker ? "worker" : "driver"} ${holder.pid}` : "another node",
  ),
  ...(object?.internalHolds ? [plural(object.internalHolds, "task or value", "tasks or values")] : []),
]);
</script>

<Heading kind="Object" title={short(id)}><Status of={object?.state} /></Heading>

<Answer of={answer}>
  {#if object}
    <Facts>
      <Fact label="Id"><code>{id}</code></Fact>
      <Fact label="Job"><Id kind="job" id={object.jobId} /></Fact>
      {#if object.function}<Fact label="Produced by"><Id kind="task" id={taskId} label={shortName(object.function)} /></Fact>{/if}
      {#if object.nodeId}
        <Fact label="Size" text={size(object.sizeBytes)} />
        <Fact label="Stored">{object.onDisk ? "on the disk" : object.stored ? "in the object store" : "inline"} of <Id kind="node" id={object.nodeId} /></Fact>
      {/if}
      <Fact label="Held by" text={holders.join(", ")} />
      <Fact label="Call site" text={object.callSite} />
    </Facts>
    {#if object.state === "OBJECT_STATE_PENDING"}<Explanation id={objectId} />{/if}
  {:else}
    <Notice tone="busy">No node has this object. It is freed when its last ref is dropped. <Id kind="task" id={taskId} label="Go to its task." /></Notice>
  {/if}
</Answer>
