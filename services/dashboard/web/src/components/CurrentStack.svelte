<!-- What a task, an actor or a worker executes now. Sampling interrupts the worker, so it is not repeated unasked. -->
<script lang="ts">
import { hex } from "../lib/ids";
import { poll, useSource } from "../lib/query.svelte";
import { href } from "../lib/router.svelte";
import Answer from "./Answer.svelte";
import Card from "./Card.svelte";
import Stacks from "./Stacks.svelte";

const { kind, id }: { kind: "task" | "actor" | "worker"; id: string } = $props();
const source = useSource();
let round = $state(0);
const sample = poll(
  () => (source.live ? { id, round } : undefined),
  (_, signal) => source.call("SampleStacks", { [`${kind}Id`]: id }, signal),
  { every: Number.POSITIVE_INFINITY },
);
</script>

{#if source.live}
  <Card title="Current stack" command={["stack", hex(id)]}>
    {#snippet tools()}
      <button class="plain busy" onclick={() => round++}>Refresh</button>
      <a href={href("profile", { [kind]: hex(id) })}>Profile</a>
    {/snippet}
    <Answer of={sample}>{#snippet children(data)}<Stacks sample={data} />{/snippet}</Answer>
  </Card>
{/if}
