// Finds the actors that have restarted. cmd/mobula/summaryproblems.go does the same for `mobula summary`.

import type { ActorRecordJson } from "../gen/mobula/v1/controlplane_pb";
import type { ActorInfoJson, ListActorsResponseJson } from "../gen/mobula/v1/state_pb";
import { CLUSTER } from "../source/methods";
import { num } from "./format";
import { poll, type Query, useSource } from "./query.svelte";

export interface Restart {
  actor: ActorRecordJson;
  /** Without the restarts that a drain has caused. */
  count: number;
  /** When the latest restart began, Unix time in nanoseconds. It is 0 if no node remembers that. */
  unixNs: number;
}

export interface Restarts {
  rows: Restart[];
  /** The number of live actors that were not checked. */
  unchecked: number;
}

/** The newest actors are checked in any state. If there are more, this many live ones are too. */
const NEWEST = 1000;
const LIVE = 10_000;
/** One poll asks for the times of at most this many restarts. Later polls ask for the others. */
const LOOKUPS = 20;

const keyOf = (actor: ActorRecordJson) => `${actor.actorId} ${actor.restarts}`;

/** Polls the restarted actors of a job, or of all jobs. */
export function restartsQuery(jobId: () => string | undefined = () => undefined): Query<Restarts> {
  const source = useSource();
  let live: { actors: ActorInfoJson[]; unchecked: number; at: number; job: string | undefined } | undefined;

  async function list(job: string | undefined, signal: AbortSignal): Promise<[ActorInfoJson[], number]> {
    const request = { ...CLUSTER, ...(job && { jobId: job }), newestFirst: true };
    const { actors = [], total } = await source.call("ListActors", { ...request, limit: NEWEST }, signal);
    if (num(total) <= actors.length || !source.live) return [actors, 0];
    // This list is expensive, so it is refreshed only once a minute.
    if (!live || live.job !== job || Date.now() - live.at > 60_000) {
      const rows: ActorInfoJson[] = [];
      let page: ListActorsResponseJson = {};
      do {
        const next = { limit: LIVE - rows.length, pageToken: page.nextPageToken ?? "" };
        page = await source.call("ListActors", { ...request, ...next, status: "ACTOR_STATUS_ALIVE" }, signal);
        rows.push(...(page.actors ?? []));
      } while (page.nextPageToken && rows.length < LIVE);
      live = { actors: rows, unchecked: Math.max(0, num(page.total) - rows.length), at: Date.now(), job };
    }
    return [
      [...new Map([...live.actors, ...actors].map((row) => [row.record?.actorId, row])).values()],
      live.unchecked,
    ];
  }

  /** An actor has the id of its constructor, which is submitted again for each restart. */
  async function timeOf(actor: ActorRecordJson, signal: AbortSignal): Promise<number> {
    const request = { ...CLUSTER, taskId: actor.actorId ?? "" };
    const { task } = await source.call("GetTask", request, signal).catch(() => ({ task: undefined }));
    return num(task?.attempt) > 1 ? num(task?.submittedUnixNs) : 0;
  }

  let times = new Map<string, number>();
  return poll(
    () => ({ job: jobId() }),
    async ({ job }, signal) => {
      const [all, unchecked] = await list(job, signal);
      const actors = all.flatMap(({ record }) => (record && num(record.restarts) > num(record.spared) ? [record] : []));
      const keys = new Set(actors.map(keyOf));
      times = new Map([...times].filter(([key]) => keys.has(key)));
      const missing = actors.filter((actor) => !times.has(keyOf(actor))).slice(0, LOOKUPS);
      await Promise.all(missing.map(async (actor) => times.set(keyOf(actor), await timeOf(actor, signal))));
      const rows = actors.map((actor) => ({
        actor,
        count: num(actor.restarts) - num(actor.spared),
        unixNs: times.get(keyOf(actor)) || num(actor.endedUnixNs),
      }));
      return { rows, unchecked };
    },
    { every: source.live ? 5 : Number.POSITIVE_INFINITY },
  );
}
