<!-- How an actor was created. Its constructor is a task that has the actor's id. -->
<script lang="ts">
import { hex } from "../lib/ids";
import { query, useSource } from "../lib/query.svelte";
import { CLUSTER } from "../source/methods";
import Answer from "./Answer.svelte";
import Arguments from "./Arguments.svelte";
import Attempts from "./Attempts.svelte";
import Card from "./Card.svelte";
import ErrorDetail from "./ErrorDetail.svelte";
import Phases from "./Phases.svelte";

const { actorId }: { actorId: string } = $props();
const source = useSource();
const answer = query("GetTask", () => ({ ...CLUSTER, taskId: actorId }), { every: 2 });
// The expression depends on the answer, so that the present moves on with each poll.
const now = $derived(answer.data ? source.now() : 0);
</script>

<Card title="Constructor" note="Its phases and inputs" command={["task", hex(actorId)]}>
  <Answer of={answer}>
    {#snippet children({ task = {}, error, failedAttempts, inputs, inputsOmitted })}
      <Phases {task} {now} />
      {#if error}<ErrorDetail {error} />{/if}
      {#if failedAttempts?.length}<Attempts rows={failedAttempts} />{/if}
      {#if inputs}<Arguments name="inputs" rows={inputs} omitted={inputsOmitted} />{/if}
    {/snippet}
  </Answer>
</Card>
