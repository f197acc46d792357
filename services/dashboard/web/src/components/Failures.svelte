<!-- The groups of failures of a job, or of its functions whose names contain a text. -->
<script lang="ts">
import type { JobProgressJson } from "../gen/mobula/v1/activity_pb";
import { num, plural } from "../lib/format";
import { hex } from "../lib/ids";
import { isConsequence } from "../lib/problems";
import Card from "./Card.svelte";
import Failure from "./Failure.svelte";

const { job, only = "", folded = false }: { job: JobProgressJson; only?: string; folded?: boolean } = $props();
const groups = $derived(
  (job.failures ?? [])
    .filter((g) => g.function?.includes(only))
    .sort((a, b) => Number(isConsequence(a)) - Number(isConsequence(b))),
);
</script>

{#if groups.length}
  <Card title="Failures" note="Grouped by type of error and line" command={["summary", hex(job.jobId)]}>
    <div class="divided">
      {#each groups as group, index (`${group.function} ${group.errorType} ${group.location} ${group.error?.taskId}`)}
        <Failure {group} first={!folded && index === 0 && !isConsequence(group)} />
      {/each}
    </div>
    {#if num(job.failuresOmitted)}<p class="muted">The job's groups leave out {plural(job.failuresOmitted, "failed task")}.</p>{/if}
  </Card>
{/if}
