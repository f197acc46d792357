<!-- The state of a job. A node learns of a driver's crash or exception, but not of every exit status. So no job is called a success. -->
<script lang="ts">
import type { JobRecordJson } from "../gen/mobula/v1/controlplane_pb";
import Status from "./Status.svelte";

const { of }: { of: JobRecordJson | undefined } = $props();
</script>

<Status of={of?.status === "JOB_STATUS_SUCCEEDED" ? "exited" : of?.status} />
