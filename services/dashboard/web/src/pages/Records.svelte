<!-- The jobs of which the server has a record in its history directory. -->
<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Heading from "../components/Heading.svelte";
import JobStatus from "../components/JobStatus.svelte";
import Status from "../components/Status.svelte";
import Table from "../components/Table.svelte";
import { duration, num, size, time } from "../lib/format";
import { short } from "../lib/ids";
import { jobName } from "../lib/problems";
import { poll } from "../lib/query.svelte";
import { href } from "../lib/router.svelte";
import type { RecordList } from "../source/recorded";
import { api } from "../source/session.svelte";

type Row = NonNullable<RecordList["records"]>[number];

const list = poll(
  () => "records",
  (path, signal) => api<RecordList>(path, undefined, signal),
  { every: 5 },
);

function length({ info, updatedUnixMs }: Row): number | undefined {
  return info?.record && (num(info.record.endedUnixNs) || updatedUnixMs * 1e6) - num(info.record.startedUnixNs);
}
</script>

{#snippet name(row: Row)}<a href={href("", { record: row.job })}>{jobName(row.info) || "unknown"}</a>{/snippet}
{#snippet id(row: Row)}<a class="mono" href={href("", { record: row.job })} title={row.job}>{short(row.job)}</a>{/snippet}
{#snippet status(row: Row)}{#if row.complete}<JobStatus of={row.info?.record} />{:else}<Status of="incomplete" />{/if}{/snippet}
{#snippet report(row: Row)}<a href="api/report/{encodeURIComponent(row.job)}" download>Save report</a>{/snippet}

<Heading title="Records" />
<Card title="Recorded jobs">
  {#if list.data && list.error}<p class="bad" role="alert">{list.error.message} The list may be out of date.</p>{/if}
  <Answer of={list}>
    {#snippet children({ records, total })}
      <Table
        name="records"
        rows={records ?? []}
        {total}
        first={50}
        columns={[
          { name: "Program", value: (row) => jobName(row.info), cell: name },
          { name: "Job", cell: id },
          { name: "State", value: (row) => row.info?.record?.status, cell: status },
          { name: "Started", value: (row) => num(row.info?.record?.startedUnixNs), format: time },
          { name: "Duration", value: length, format: duration },
          { name: "Size", value: (row) => row.sizeBytes, format: size },
          { name: "Damage", value: (row) => row.problem, wide: true },
          { name: "Report", cell: report },
        ]}
      />
    {/snippet}
  </Answer>
</Card>
