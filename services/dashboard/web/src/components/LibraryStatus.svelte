<!-- The status document of a Tune experiment, a Train run or a Data execution. -->
<script lang="ts">
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { count, plural, time } from "../lib/format";
import { hex } from "../lib/ids";
import { completionOf, documentOf, remaining, show } from "../lib/libraries";
import { href } from "../lib/router.svelte";
import { seriesColor } from "../lib/theme.svelte";
import Card from "./Card.svelte";
import Fact from "./Fact.svelte";
import Facts from "./Facts.svelte";
import Id from "./Id.svelte";
import MetricCharts from "./MetricCharts.svelte";
import Operators from "./Operators.svelte";
import Share from "./Share.svelte";
import Status from "./Status.svelte";
import StreamFacts from "./StreamFacts.svelte";
import Trials from "./Trials.svelte";

const TITLES: Record<string, string> = { tune: "Tune", train: "Train", data: "Data" };

const { status }: { status: LibraryStatusJson } = $props();
const library = $derived(TITLES[status.library ?? ""] ?? status.library);
const doc = $derived(documentOf(status));
const running = $derived(Boolean(status.live) && doc.state === "RUNNING");
const tally = (counts: Record<string, number> | undefined) =>
  Object.entries(counts ?? {}).map(([state, n]) => `${count(n)} ${state.toLowerCase()}`);
</script>

<Card title={`${library}: ${doc.name ?? status.key}`} command={["list", "libraries", "--job", hex(status.jobId), "--json"]}>
  {#snippet tools()}<Status of={doc.state === "RUNNING" && !status.live ? "ended" : String(doc.state ?? "")} />{/snippet}
  <Facts>
    {#if typeof completionOf(doc).share === "number"}<Fact label={doc.total ? `Done of ${plural(doc.total, "trial")}` : "Done"}><Share of={completionOf(doc)} /></Fact>{/if}
    {#if doc.stream}<StreamFacts stream={doc.stream} {running} />{/if}
    <Fact label="Remaining" text={running ? remaining(doc.remaining_s) : ""} />
    <Fact label="Job"><Id kind="job" id={status.jobId} /></Fact>
    <Fact label="Started" text={time((doc.started ?? 0) * 1e9)} />
    <Fact label="Updated" text={time(status.updatedUnixNs)} />
    <Fact label="Goal" text={doc.metric && `${doc.mode === "max" ? "highest" : "lowest"} ${doc.metric}`} />
    <Fact label="Trials" text={tally(doc.counts).join(", ")} />
    <Fact label="Workers" text={doc.workers} />
    <Fact label="Reports" text={doc.reports} />
    <Fact label="Failures" text={doc.failures} />
    {#each Object.entries(doc.metrics ?? {}) as [name, value] (name)}<Fact label={name} text={show(value)} />{/each}
    <Fact label="Results" text={doc.path} />
    <Fact label="Checkpoint" text={doc.checkpoint} />
  </Facts>
  {#if doc.error}<pre class="bad">{doc.error}</pre>{/if}
  {#if doc.trials}<Trials {doc} job={hex(status.jobId)} />{/if}
  {#if doc.curves}<MetricCharts step="report" runs={[{ name: String(doc.name), color: seriesColor(0), curves: doc.curves }]} />{/if}
  {#if doc.actors?.length}
    <p class="row"><span class="muted">Logs</span>{#each doc.actors as actor, rank}<a href={href("logs", { actor })}>rank {rank}</a>{/each}</p>
  {/if}
  {#if doc.operators}<Operators operators={doc.operators} {running} />{/if}
  {#if doc.omitted}<p class="muted">The list leaves out {plural(doc.omitted, "row")}.</p>{/if}
</Card>
