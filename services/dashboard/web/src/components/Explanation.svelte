<!-- Why a task, an actor or an object is not ready, as a tree of what it waits for. -->
<script lang="ts">
import { shortName } from "../lib/format";
import { hex } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { CLUSTER } from "../source/methods";
import Answer from "./Answer.svelte";
import Card from "./Card.svelte";
import Id from "./Id.svelte";
import Prose from "./Prose.svelte";

const { id }: { id: string } = $props();
const explanation = query("Explain", () => ({ ...CLUSTER, id }), { every: 2 });
</script>

<Card title="Why it is not ready" command={["explain", hex(id)]}>
  <Answer of={explanation}>
    {#snippet children({ steps, text })}
      {#if steps?.length}
        <ul class="stack tight">
          {#each steps as step}
            <li class={["wrap", { nested: step.depth }]} style:margin-left="{Math.min(step.depth ?? 0, 16) * 20}px" aria-level={(step.depth ?? 0) + 1}>
              <Prose text={step.text} />
              {#if step.taskId && step.taskId !== id}<span class="more">→ <Id kind="task" id={step.taskId} label={shortName(step.function)} /></span>{/if}
            </li>
          {/each}
        </ul>
      {:else}
        <pre>{text}</pre>
      {/if}
    {/snippet}
  </Answer>
</Card>

<style>
  li {
    position: relative;
  }
  .nested::before {
    content: "";
    position: absolute;
    top: -3px;
    left: -14px;
    width: 9px;
    height: 13px;
    border: solid var(--muted);
    border-width: 0 0 1px 1px;
    border-bottom-left-radius: 4px;
  }
  .more {
    margin-left: 4px;
    color: var(--muted);
  }
</style>
