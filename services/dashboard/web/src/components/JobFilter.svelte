<!-- Chooses a job. A record has only one, so it offers no choice. -->
<script lang="ts">
import { hex, short } from "../lib/ids";
import { jobName } from "../lib/problems";
import { query, useSource } from "../lib/query.svelte";
import Select from "./Select.svelte";

const source = useSource();
const jobs = query("ListJobs", () => ({ limit: 100, hideInternal: true }), { every: 10 });
const options = $derived(
  (jobs.data?.jobs ?? []).map(
    (job) => [hex(job.record?.jobId), `${jobName(job)} ${short(hex(job.record?.jobId))}`] as const,
  ),
);
</script>

{#if source.live}<Select label="Job" param="job" options={[["", "All"], ...options]} />{/if}
