<!-- The state of an actor. One that died because nobody needed it does not look like a failure. -->
<script lang="ts">
import type { ActorRecordJson } from "../gen/mobula/v1/controlplane_pb";
import Status from "./Status.svelte";

const ORDERLY = ["CAUSE_KIND_EXITED", "CAUSE_KIND_JOB_ENDED", "CAUSE_KIND_OUT_OF_SCOPE"];

const { of }: { of: ActorRecordJson | undefined } = $props();
</script>

<Status of={of?.status} quiet={of?.status === "ACTOR_STATUS_DEAD" && ORDERLY.includes(of.cause?.kind ?? "")} />
