<!-- The current stacks of workers. Threads with equal stacks are shown once. -->
<script lang="ts">
import type { SampleStacksResponseJson } from "../gen/mobula/v1/inspect_pb";
import { plural, shortName } from "../lib/format";
import Id from "./Id.svelte";
import SampleErrors from "./SampleErrors.svelte";

const { sample }: { sample: SampleStacksResponseJson } = $props();
const threads = $derived(
  (sample.workers ?? []).flatMap((worker) => (worker.stacks ?? []).map((stack) => ({ worker, stack }))),
);
const groups = $derived(
  [...Map.groupBy(threads, ({ stack }) => (stack.frames ?? []).join("\n"))].sort(
    ([, a], [, b]) => Number(Boolean(b[0]?.stack.taskId)) - Number(Boolean(a[0]?.stack.taskId)) || b.length - a.length,
  ),
);
</script>

<SampleErrors {sample} />
<div class="divided">
  {#each groups as [frames, same], index (frames)}
    <details open={index < 3 && (index === 0 || Boolean(same[0]?.stack.taskId))}>
      <summary><b>{shortName(same[0]?.stack.function) || same[0]?.stack.thread}</b> <span class="muted">{plural(same.length, "thread")}</span></summary>
      <div class="stack tight">
        <pre>{frames}</pre>
        <p class="row muted">
          {#each same.slice(0, 8) as { worker, stack }}
            <span><Id kind="worker" id={worker.workerId} label="pid {worker.pid}" /> <Id kind="task" id={stack.taskId} /></span>
          {/each}
          {#if same.length > 8}and {same.length - 8} more{/if}
        </p>
      </div>
    </details>
  {/each}
</div>

<style>
  pre {
    margin-top: 6px;
  }
</style>
