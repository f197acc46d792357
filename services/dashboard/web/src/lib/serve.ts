// The status document of Serve. docs/internals/protocol/workers.md describes it. Any program can publish one, so no
// field is certain.

import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { count, num, percent } from "./format";
import { hex } from "./ids";
import { href } from "./router.svelte";

export interface Replica {
  id?: string;
  state?: string;
  actor?: string;
  node?: string;
}

export type Series = "requests" | "errors" | "queued" | "p50_ms" | "p95_ms" | "p99_ms";

export interface Deployment {
  application?: string;
  route?: string;
  name?: string;
  status?: string;
  message?: string;
  target_replicas?: number;
  replicas?: Record<string, number>;
  replica_list?: Replica[];
  last_minute?: { requests?: number; errors?: number };
  total?: { requests?: number; errors?: number; failed_at?: number };
  /** The job of its newest replica, in hexadecimal. */
  job?: string;
  stuck?: { count?: number; replica?: string; message?: string; time?: number };
  lost?: { count?: number; message?: string; time?: number };
  failed_update?: { message?: string; time?: number; job?: string };
  last_error?: { time?: number; summary?: string; traceback?: string };
  traffic?: Partial<Record<Series, (number | null)[]>>;
}

export interface ServeDocument {
  state?: string;
  omitted?: number;
  step_s?: number;
  /** "replicas" for Ray's own Serve, whose queues are not measured. */
  counted_by?: string;
  until?: number;
  deployments: Deployment[];
}

/** A running controller changes its document every five seconds. */
const OUTDATED_NS = 30e9;

export function serveDocument(status: LibraryStatusJson): ServeDocument {
  try {
    const doc = JSON.parse(status.json ?? "");
    return { ...doc, deployments: doc.deployments.filter(Boolean) };
  } catch {
    return { deployments: [] };
  }
}

export function errorShare({ last_minute }: Deployment): number | undefined {
  return last_minute?.requests ? (last_minute.errors ?? 0) / last_minute.requests : undefined;
}

/** Formats the share of errors. A few errors are never shown as 0%. */
export function errorRate(deployment: Deployment): string {
  const share = errorShare(deployment) ?? 0;
  return share > 0 && share < 0.001 ? "<0.1%" : percent(share);
}

export function isFailing(deployment: Deployment): boolean {
  return (deployment.last_minute?.errors ?? 0) > 0;
}

/** Reports whether a controller that is still connected has stopped publishing. */
export function isOutdated(status: LibraryStatusJson, now: number): boolean {
  return Boolean(status.live) && now - num(status.updatedUnixNs) > OUTDATED_NS;
}

/** Returns the state to show. Serve's own status does not depend on requests, or on replicas that are only stuck. */
export function stateOf(deployment: Deployment): string | undefined {
  const { status } = deployment;
  if (status === "UNHEALTHY" || status === "DEPLOY_FAILED") return status;
  if (deployment.stuck) return "stuck";
  if (status === "HEALTHY" && deployment.failed_update) return "rolled back";
  return isFailing(deployment) ? "failing" : status;
}

/** Says how many replicas work. */
export function replicasOf({ replicas, target_replicas, stuck }: Deployment): string {
  if (target_replicas === undefined) return "";
  const working = `${count(num(replicas?.RUNNING) - num(stuck?.count))} of ${count(target_replicas)}`;
  return stuck ? `${working}, ${count(stuck.count)} stuck` : working;
}

/** Returns all deployments, or those of a job. The job that has started Serve's controller has all of them. */
export function deploymentsOf(status: LibraryStatusJson, jobId?: string): Deployment[] {
  if (status.library !== "serve") return [];
  const { deployments } = serveDocument(status);
  if (!jobId || status.jobId === jobId) return deployments;
  return deployments.filter((row) => [row.job, row.failed_update?.job].includes(hex(jobId)));
}

export function fullName({ application, name }: Deployment): string {
  return name ? `${application}/${name}` : String(application);
}

export function pageOfDeployment(deployment: Deployment): string {
  return href("libraries", { library: "serve", deployment: fullName(deployment) });
}
