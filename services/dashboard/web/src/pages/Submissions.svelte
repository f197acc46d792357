<!-- The commands that were submitted to the cluster, from the Jobs API. -->
<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import Status from "../components/Status.svelte";
import Table from "../components/Table.svelte";
import { duration, time } from "../lib/format";
import { base64 } from "../lib/ids";
import { useSource } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import {
  lengthOf,
  pageOfSubmission,
  type Submission as Row,
  reasonOf,
  stateOf,
  submissionsQuery,
} from "../lib/submissions";
import Submission from "./Submission.svelte";

const source = useSource();
const list = submissionsQuery(2);
const id = $derived(route.param("id"));
</script>

{#snippet name(row: Row)}<a href={pageOfSubmission(row.submission_id)}>{row.submission_id}</a>{/snippet}
{#snippet log(row: Row)}<a href={pageOfSubmission(row.submission_id)}>Log</a>{/snippet}
{#snippet status(row: Row)}<span title={reasonOf(row.message)}><Status of={stateOf(row)} /></span>{/snippet}
{#snippet job(row: Row)}<Id kind="job" id={base64(row.job_id ?? "")} />{/snippet}
{#snippet command(row: Row)}<span class="mono">{row.entrypoint}</span>{#if row.status === "PENDING"}<div>{row.message}</div>{/if}{/snippet}

{#if id}
  <Answer of={list}>{#snippet children(rows)}<Submission {id} row={rows.find((row) => row.submission_id === id)} />{/snippet}</Answer>
{:else}
  <Heading title="Submissions" />
  <Card title="Submitted commands">
    <Answer of={list}>
      {#snippet children(rows)}
        <Table
          name="submissions"
          {rows}
          first={50}
          key={(row) => row.submission_id}
          empty="Nothing has been submitted. Use mobula submit to run a command on this cluster."
          columns={[
            { name: "Submission", value: (row) => row.submission_id, cell: name },
            { name: "State", value: (row) => row.status, cell: status },
            { name: "Exit code", value: (row) => row.driver_exit_code ?? undefined, format: String },
            { name: "Attempt", value: (row) => row.attempt, format: String, hidden: !rows.some((row) => row.earlier_attempts) },
            { name: "Job", cell: job },
            { name: "Output", cell: log },
            { name: "Submitted", value: (row) => row.start_time * 1e6, format: time },
            { name: "Duration", value: (row) => lengthOf(row, source.now()), format: duration },
            { name: "Command", value: (row) => row.entrypoint, cell: command, wide: true },
          ]}
        />
      {/snippet}
    </Answer>
  </Card>
{/if}
