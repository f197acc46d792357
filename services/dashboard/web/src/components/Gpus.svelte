<!-- The load of each GPU, and the work to which it is assigned. It shows nothing if no node has a GPU. -->
<script lang="ts">
import type { GPUUsageJson, NodeUsageJson } from "../gen/mobula/v1/activity_pb";
import { num, percent, size } from "../lib/format";
import { hasUtilization } from "../lib/usage";
import Card from "./Card.svelte";
import Id from "./Id.svelte";
import Running from "./Running.svelte";
import Table from "./Table.svelte";

type Row = GPUUsageJson & { nodeId: string | undefined };

const { nodes }: { nodes: NodeUsageJson[] } = $props();
const rows = $derived(nodes.flatMap(({ nodeId, gpuDevices = [] }) => gpuDevices.map((gpu) => ({ ...gpu, nodeId }))));
const hasMemory = (gpu: Row) => num(gpu.memoryCapacityBytes) > 0;
const measured = (of: "utilization" | "memoryBytes" | "memoryCapacityBytes") => (gpu: Row) =>
  (of === "utilization" ? hasUtilization : hasMemory)(gpu) ? num(gpu[of]) : undefined;
</script>

{#snippet node(gpu: Row)}<Id kind="node" id={gpu.nodeId} />{/snippet}
{#snippet holders(gpu: Row)}{#if gpu.holders}<Running work={gpu.holders} />{:else}<span class="muted">nothing</span>{/if}{/snippet}

{#if rows.length}
  <Card title="GPUs" note={rows.every((gpu) => hasUtilization(gpu) && hasMemory(gpu)) ? "" : "The load is shown where nvidia-smi reports it."} command={["usage"]}>
    <Table
      name="GPUs"
      {rows}
      first={16}
      columns={[
        { name: "Node", cell: node },
        { name: "GPU", value: (gpu) => num(gpu.index), format: String },
        { name: "Busy", value: measured("utilization"), format: percent },
        { name: "Memory", value: measured("memoryBytes"), format: size },
        { name: "Of", value: measured("memoryCapacityBytes"), format: size },
        { name: "Assigned to", cell: holders, wide: true },
      ]}
    />
  </Card>
{/if}
