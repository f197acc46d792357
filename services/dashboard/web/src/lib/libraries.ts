// The status documents of Tune, Train and Data. docs/internals/protocol/workers.md describes them. Any program can
// publish one, so no field is certain.

import type { FunctionProgressJson } from "../gen/mobula/v1/activity_pb";
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { duration } from "./format";

/** cmd/mobula/summaryserve.go has the same list. */
const REPLICA_CONTROL =
  /^[^./]+:[^./]+(\.(__ray_ready__|activity|answered|autoscaling_stats|build|check_health|configure|deliver|is_busy|ping|ping_as|stop|take|watchdog))?$/;

export type Values = Record<string, unknown>;

/** Pairs of an iteration and a value, by metric. */
export type Curves = Record<string, [number, number | null][]>;

export interface Trial {
  id?: string;
  name?: string;
  status?: string;
  iterations?: number;
  config?: Values;
  metrics?: Values;
  curves?: Curves;
  error?: string;
  log?: string;
  actor?: string;
}

export interface Completion {
  /** From 0 to 1. It is absent if the total is unknown. */
  share?: number | undefined;
  estimated?: boolean | undefined;
  remaining_s?: number | undefined;
}

export interface Operator extends Completion {
  name?: string;
  rows?: number;
  total_rows?: number;
  rows_per_s?: number;
  bytes?: number;
  blocks?: number;
  running?: number;
}

export interface StreamProgress {
  batch_id?: number | null;
  messages?: number;
  messages_per_s?: number;
  lag?: number;
  batch_s?: number;
  errored_rows?: number;
}

export interface LibraryDocument extends Completion {
  name?: string;
  state?: string;
  started?: number;
  omitted?: number;
  path?: string;
  error?: string;
  metric?: string;
  mode?: string;
  total?: number;
  counts?: Record<string, number>;
  trials?: Trial[];
  workers?: number;
  actors?: string[];
  failures?: number;
  reports?: number;
  metrics?: Values;
  curves?: Curves;
  checkpoint?: string;
  operators?: Operator[];
  stream?: StreamProgress;
}

/** The trials of a search end with it, also if it was killed before it could say so. */
function withoutRunningTrials(doc: LibraryDocument): LibraryDocument {
  const { RUNNING, ...counts } = doc.counts ?? {};
  if (!RUNNING || !Array.isArray(doc.trials)) return doc;
  const trials = doc.trials.map((trial) => (trial?.status === "RUNNING" ? { ...trial, status: "ENDED" } : trial));
  return { ...doc, counts: { ...counts, ENDED: RUNNING }, trials };
}

export function documentOf(status: LibraryStatusJson): LibraryDocument {
  try {
    const doc: LibraryDocument = JSON.parse(status.json ?? "") ?? {};
    return status.live && doc.state === "RUNNING" ? doc : withoutRunningTrials(doc);
  } catch {
    return { error: "The status document is not valid JSON." };
  }
}

export function isRunning(status: LibraryStatusJson): boolean {
  return Boolean(status.live) && documentOf(status).state === "RUNNING";
}

/** Returns how far a run is. For a search, that is the share of its trials that have finished or failed. */
export function completionOf(doc: LibraryDocument): Completion {
  return doc.total
    ? { share: Math.min(1, ((doc.counts?.TERMINATED ?? 0) + (doc.counts?.ERROR ?? 0)) / doc.total) }
    : doc;
}

/** Returns the runs of one job that are going on, the oldest first. If there are none, it returns the last run. */
export function currentRuns(statuses: LibraryStatusJson[]): LibraryStatusJson[] {
  const runs = statuses.filter((status) => status.library !== "serve");
  const running = runs.filter(isRunning).sort((a, b) => (documentOf(a).started ?? 0) - (documentOf(b).started ?? 0));
  return running.length ? running : runs.slice(0, 1);
}

/**
 * Returns a test for the functions whose tasks a library submits a few at a time. Their finished share says nothing
 * about the remaining work.
 */
export function pacedBy(statuses: LibraryStatusJson[]): (row: FunctionProgressJson) => boolean {
  const stages = statuses
    .flatMap((status) => documentOf(status).operators ?? [])
    .map((stage) => String(stage?.name).slice(0, 60));
  return (row) =>
    statuses.length > 0 &&
    (row.kind !== "TEMPLATE_KIND_FUNCTION" ||
      isInternal(row) ||
      stages.some((stage) => row.function?.startsWith(stage)));
}

/** Reports whether a function is a library's own, and not one that the user's program calls. */
export function isInternal(row: { function?: string }): boolean {
  return /^(mobula|ray)\.[\w.<>]+$/.test(row.function ?? "") || isReplicaControl(row);
}

/** Reports whether a function is one by which Serve controls a replica. Its name begins with "application:". */
export function isReplicaControl(row: { function?: string }): boolean {
  return REPLICA_CONTROL.test(row.function ?? "");
}

export function remaining(seconds: number | undefined): string {
  return typeof seconds === "number" ? `~${duration(Math.ceil(seconds) * 1e9)}` : "";
}

export function digits(value: number): string {
  return String(Number.isInteger(value) ? value : Number(value.toPrecision(4)));
}

export function show(value: unknown): string {
  return typeof value === "number" ? digits(value) : typeof value === "string" ? value : (JSON.stringify(value) ?? "");
}
