<!-- The status document of a Tune experiment, a Train run or a Data execution. -->
<script lang="ts" module>
type Values = Record<string, unknown>;

interface Trial {
  id?: string;
  status?: string;
  iterations?: number;
  config?: Values;
  metrics?: Values;
  error?: string;
}

/** docs/internals/protocol/workers.md describes these documents. Any program can publish one, so no field is certain. */
interface Document {
  name?: string;
  state?: string;
  started?: number;
  omitted?: number;
  path?: string;
  error?: string;
  metric?: string;
  mode?: string;
  counts?: Record<string, number>;
  trials?: Trial[];
  workers?: number;
  failures?: number;
  reports?: number;
  metrics?: Values;
  checkpoint?: string;
  operators?: { name?: string; rows?: number; bytes?: number; blocks?: number; running?: number }[];
}

const TITLES: Record<string, string> = { tune: "Tune", train: "Train", data: "Data" };
const MOST_COLUMNS = 5;
</script>

<script lang="ts">
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { count, plural, size, time } from "../lib/format";
import { hex } from "../lib/ids";
import Card from "./Card.svelte";
import Fact from "./Fact.svelte";
import Facts from "./Facts.svelte";
import Id from "./Id.svelte";
import Status from "./Status.svelte";
import Table, { type Column } from "./Table.svelte";

const { status }: { status: LibraryStatusJson } = $props();
const library = $derived(TITLES[status.library ?? ""] ?? status.library);
const doc = $derived.by((): Document => {
  try {
    return JSON.parse(status.json ?? "") ?? {};
  } catch {
    return { error: "The status document is not valid JSON." };
  }
});

const digits = (value: number) => String(Number.isInteger(value) ? value : Number(value.toPrecision(4)));
const show = (value: unknown) => (typeof value === "number" ? digits(value) : typeof value === "string" ? value : (JSON.stringify(value) ?? ""));
const pairs = (values: Values | undefined) => Object.entries(values ?? {}).map(([name, value]) => `${name}=${show(value)}`);
const tally = (counts: Record<string, number> | undefined) => Object.entries(counts ?? {}).map(([state, n]) => `${count(n)} ${state.toLowerCase()}`);
const score = (trial: Trial, name = doc.metric ?? "") => (typeof trial.metrics?.[name] === "number" ? trial.metrics[name] : undefined);

const metrics = $derived([...new Set([doc.metric ?? [], (doc.trials ?? []).flatMap((trial) => Object.keys(trial.metrics ?? {}))].flat())].filter((name) => name && (name === doc.metric || !/^(config\/|time_this_iter_s$)/.test(name))));
const metricColumns = $derived(
  metrics.slice(0, MOST_COLUMNS).map((name): Column<Trial> => ({ name: `${name} `, value: (trial) => score(trial, name), format: digits })),
);
// The best trial comes first, and those without a result come last.
const trials = $derived(
  doc.trials?.toSorted((a, b) => {
    const [x, y] = [score(a), score(b)];
    return x === undefined || y === undefined ? Number(x === undefined) - Number(y === undefined) : doc.mode === "max" ? y - x : x - y;
  }),
);
</script>

{#snippet stateOf(row: { status?: string })}<Status of={row.status} />{/snippet}

<Card title={`${library}: ${doc.name ?? status.key}`} command={["list", "libraries", "--job", hex(status.jobId), "--json"]}>
  {#snippet tools()}<Status of={doc.state === "RUNNING" && !status.live ? "ended" : String(doc.state ?? "")} />{/snippet}
  <Facts>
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
  {#if trials}
    <Table
      name="trials"
      rows={trials}
      columns={[
        { name: "Trial", value: (trial) => trial.id },
        { name: "State", value: (trial) => trial.status, cell: stateOf },
        { name: "Iterations", value: (trial) => trial.iterations, format: count },
        ...metricColumns,
        { name: "Configuration", value: (trial) => [pairs(trial.config).join(", "), trial.error].filter(Boolean).join(" ✕ "), wide: true },
      ]}
    />
    {#if metrics.length > MOST_COLUMNS}<p class="muted">Showing {MOST_COLUMNS} of {metrics.length} metrics.</p>{/if}
  {/if}
  {#if doc.operators}
    <Table
      name="operators"
      rows={doc.operators}
      columns={[
        { name: "Operator", value: (row) => row.name, wide: true },
        { name: "Running tasks", value: (row) => row.running, format: count },
        { name: "Blocks", value: (row) => row.blocks, format: count },
        { name: "Rows", value: (row) => row.rows, format: count },
        { name: "Size", value: (row) => row.bytes, format: size },
      ]}
    />
  {/if}
  {#if doc.omitted}<p class="muted">The list leaves out {plural(doc.omitted, "row")}.</p>{/if}
</Card>
