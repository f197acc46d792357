<!-- The state of an actor. Every actor dies at some time, so only a crash or a lost node looks like a failure. -->
<script lang="ts">
import type { ActorRecordJson } from "../gen/mobula/v1/controlplane_pb";
import Status from "./Status.svelte";

const FAILURES = ["CAUSE_KIND_CRASHED", "CAUSE_KIND_CREATION_FAILED", "CAUSE_KIND_NODE_LOST"];

const { of }: { of: ActorRecordJson | undefined } = $props();
</script>

<Status of={of?.status} quiet={of?.status === "ACTOR_STATUS_DEAD" && !FAILURES.includes(of.cause?.kind ?? "")} />
