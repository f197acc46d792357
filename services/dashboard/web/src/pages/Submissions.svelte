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
import { poll, useSource } from "../lib/query.svelte";
import { api } from "../source/session.svelte";

/** The fields of the Jobs API's details that this page shows. Times are in Unix milliseconds. */
interface Row {
  submission_id: string | null;
  job_id: string | null;
  status: string;
  message: string;
  entrypoint: string;
  start_time: number;
  end_time: number | null;
  driver_exit_code: number | null;
}

const source = useSource();
const list = poll(
  () => "jobs",
  async (path, signal) => (await api<Row[]>(path, undefined, signal)).filter((row) => row.submission_id !== null).reverse(),
  { every: 2 },
);

function length(row: Row): number {
  return Math.max(0, (row.end_time === null ? source.now() : row.end_time * 1e6) - row.start_time * 1e6);
}
</script>

{#snippet status(row: Row)}<span title={row.message}><Status of={row.status === "SUCCEEDED" ? "finished" : row.status} /></span>{/snippet}
{#snippet job(row: Row)}<Id kind="job" id={base64(row.job_id ?? "")} />{/snippet}
{#snippet command(row: Row)}<span class="mono">{row.entrypoint}</span>{#if row.status === "PENDING"}<div>{row.message}</div>{/if}{/snippet}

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
          { name: "Submission", value: (row) => row.submission_id ?? "" },
          { name: "State", value: (row) => row.status, cell: status },
          { name: "Exit code", value: (row) => row.driver_exit_code ?? undefined, format: String },
          { name: "Job", cell: job },
          { name: "Submitted", value: (row) => row.start_time * 1e6, format: time },
          { name: "Duration", value: length, format: duration },
          { name: "Command", value: (row) => row.entrypoint, cell: command, wide: true },
        ]}
      />
    {/snippet}
  </Answer>
</Card>
