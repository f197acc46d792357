<!-- The rate and the lag of a stream, inside Facts. -->
<script lang="ts">
import { count, duration, figure, plural } from "../lib/format";
import type { StreamProgress } from "../lib/libraries";
import Fact from "./Fact.svelte";

const { stream, running }: { stream: StreamProgress; running: boolean } = $props();
</script>

<Fact label="Messages per second" text={running ? figure(stream.messages_per_s) : ""} />
<Fact label="Lag" text={plural(stream.lag, "message")} />
<Fact label="Committed" text={plural(stream.messages, "message")} />
<Fact label="Latest batch" text={typeof stream.batch_id === "number" ? count(stream.batch_id) : ""} />
<Fact label="Batch time" text={stream.batch_s ? duration(stream.batch_s * 1e9) : ""} />
<Fact label="Bad rows" text={stream.errored_rows ? count(stream.errored_rows) : ""} />
