<!-- The tasks of a function or a job as one bar: finished, failed, running, and the rest. -->
<script lang="ts">
import type { FunctionProgressJson } from "../gen/mobula/v1/activity_pb";
import { count, num } from "../lib/format";
import Meter from "./Meter.svelte";

const { of, color }: { of: FunctionProgressJson; color: string } = $props();
</script>

<Meter
  total={num(of.submitted)}
  label="{count(of.finished)} finished, {count(of.failed)} failed and {count(of.running)} running, of {count(of.submitted)}"
  parts={[
    { value: num(of.finished), color },
    { value: num(of.failed), color: "var(--bad)", look: "striped" },
    { value: num(of.running), color, look: "faded" },
  ]}
/>
