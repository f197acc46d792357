<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Download from "../components/Download.svelte";
import Heading from "../components/Heading.svelte";
import Id from "../components/Id.svelte";
import IdFilters from "../components/IdFilters.svelte";
import JobFilter from "../components/JobFilter.svelte";
import Log from "../components/Log.svelte";
import Search from "../components/Search.svelte";
import Select from "../components/Select.svelte";
import Table from "../components/Table.svelte";
import type { LogFileJson, LogStreamJson } from "../gen/mobula/v1/state_pb";
import { num, size, time } from "../lib/format";
import { hex, idFields } from "../lib/ids";
import { downloadFile } from "../lib/logs";
import { nodeName } from "../lib/problems";
import { query, useSource } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import { CLUSTER } from "../source/methods";

const source = useSource();
const nodes = query("ListNodes", () => ({}), { every: 10 });
// The search covers the files of workers. This pattern selects the others.
const files = query("ListLogs", () => (source.live ? { ...CLUSTER, glob: "[nr]*" } : undefined), { every: 10 });
const search = $derived({
  ...idFields({
    jobId: route.param("job"),
    nodeId: route.param("node"),
    actorId: route.param("actor"),
    taskId: route.param("task"),
  }),
  ...(route.param("stream") && { stream: `LOG_STREAM_${route.param("stream").toUpperCase()}` as LogStreamJson }),
  text: route.param("text"),
  function: route.param("function"),
});
const nodeOptions = $derived(
  (nodes.data?.nodes ?? []).map(
    (node) => [hex(node.record?.ref?.nodeId), `${nodeName(node)} ${node.record?.hostname}`] as const,
  ),
);
</script>

{#snippet node(file: LogFileJson)}<Id kind="node" id={file.nodeId} />{/snippet}
{#snippet save(file: LogFileJson)}<Download save={() => downloadFile(source, file)} />{/snippet}

<Heading title="Logs">
  <Search label="Search all nodes" param="text" width={260} />
  <Search label="Function or class" param="function" />
  <JobFilter />
  <Select label="Node" param="node" options={[["", "All"], ...nodeOptions]} />
  <Select label="Stream" param="stream" options={[["", "Both"], ["out", "stdout"], ["err", "stderr"]]} />
  <IdFilters params={["actor", "task"]} />
</Heading>

<Log {search} limit={1000} height="max(240px, 100vh - 300px)" empty="No line matches." />

{#if source.live}
  <Card title="Logs of nodes and runtime environments" command={["logs"]}>
    <Answer of={files}>
      {#snippet children(list)}
        <Table
          name="files"
          rows={list.files}
          columns={[
            { name: "File", value: (file) => file.name },
            { name: "Node", cell: node },
            { name: "Size", value: (file) => num(file.sizeBytes), format: size },
            { name: "Written", value: (file) => num(file.modifiedUnixNs), format: time },
            { name: "Save", cell: save, wide: true },
          ]}
        />
      {/snippet}
    </Answer>
  </Card>
{/if}
