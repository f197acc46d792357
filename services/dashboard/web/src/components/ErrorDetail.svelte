<!-- An error with its stack, its hint and its causes. -->
<script lang="ts">
import type { ErrorValueJson } from "../gen/mobula/v1/value_pb";
import ErrorDetail from "./ErrorDetail.svelte";
import Id from "./Id.svelte";

const { error }: { error: ErrorValueJson } = $props();
const stack = $derived(error.stack?.trimEnd() ?? "");
// Python prints the causes into the stack, and Go does not.
const causes = $derived((error.chain ?? []).slice(1).filter((link) => !stack.includes(link.message ?? "")));
</script>

{#if !stack.includes(error.message?.trim() ?? "")}<p class="message">{error.message}</p>{/if}
{#if stack}<pre>{stack}</pre>{/if}
{#each causes as link}<p class="message"><span class="muted">Caused by</span> <code>{link.typeName}</code>: {link.message}</p>{/each}
{#if error.hint}<p class="wrap"><b>Hint:</b> {error.hint}</p>{/if}
{#if error.actorId}<p>The actor is <Id kind="actor" id={error.actorId} />.</p>{/if}
{#if error.cause}
  <div class="stack tight cause">
    <p class="muted">Caused by {#if error.cause.taskId}task <Id kind="task" id={error.cause.taskId} />{/if}</p>
    <ErrorDetail error={error.cause} />
  </div>
{/if}

<style>
  .message {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  .message,
  pre {
    max-height: 320px;
    overflow: auto;
  }
  .cause {
    padding-left: 12px;
    border-left: 2px solid var(--line);
  }
</style>
