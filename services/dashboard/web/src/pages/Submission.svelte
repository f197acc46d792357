<script lang="ts">
import Card from "../components/Card.svelte";
import Fact from "../components/Fact.svelte";
import Facts from "../components/Facts.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import Notice from "../components/Notice.svelte";
import Status from "../components/Status.svelte";
import SubmissionLog from "../components/SubmissionLog.svelte";
import Table from "../components/Table.svelte";
import { duration, time } from "../lib/format";
import { base64 } from "../lib/ids";
import { useSource } from "../lib/query.svelte";
import { type EarlierAttempt, lengthOf, reasonOf, type Submission, stateOf } from "../lib/submissions";

const { id, row }: { id: string; row: Submission | undefined } = $props();
const source = useSource();
</script>

{#snippet job(attempt: EarlierAttempt)}<Id kind="job" id={base64(attempt.job_id ?? "")} />{/snippet}
{#snippet node(attempt: EarlierAttempt)}<Id kind="node" id={base64(attempt.node_id ?? "")} />{/snippet}

<Heading kind="Submission" title={id}><Status of={row && stateOf(row)} /></Heading>
{#if row}
  <Facts>
    <Fact label="Job">{#if row.job_id}<Id kind="job" id={base64(row.job_id)} />{:else}No program has connected{/if}</Fact>
    {#if row.driver_node_id}<Fact label="Node"><Id kind="node" id={base64(row.driver_node_id)} /></Fact>{/if}
    <Fact label="Submitted" text={time(row.start_time * 1e6)} />
    <Fact label="Duration" text={duration(lengthOf(row, source.now()))} />
    <Fact label="Attempt" text={row.earlier_attempts && row.attempt} />
    <Fact label="Exit code" text={row.driver_exit_code?.toString()} />
    <Fact label="Command"><code>{row.entrypoint}</code></Fact>
  </Facts>
  {#if row.status === "FAILED" || row.status === "PENDING"}<Notice tone={row.status === "FAILED" ? "bad" : "warn"}>{reasonOf(row.message)}</Notice>{/if}
  {#if row.earlier_attempts}
    <Card title="Earlier attempts">
      <Table
        name="attempts"
        rows={row.earlier_attempts}
        columns={[
          { name: "Failed", value: (attempt) => (attempt.end_time ?? 0) * 1e6, format: time },
          { name: "Job", cell: job },
          { name: "Node", cell: node },
          { name: "Reason", value: (attempt) => reasonOf(attempt.message), wide: true },
        ]}
      />
    </Card>
  {/if}
  {#key `${id} ${row.start_time}`}<SubmissionLog {id} />{/key}
{:else}
  <Notice tone="warn">The cluster does not know this submission, or has forgotten it.</Notice>
{/if}
