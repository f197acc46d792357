// The status document of Serve. docs/internals/protocol/workers.md describes it. Any program can publish one, so no
// field is certain.

import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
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

/** A deployment is failing if at least this share and this number of its requests have failed in the last minute. */
const FAILING_SHARE = 0.05;
const FAILING_COUNT = 3;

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

export function isFailing(deployment: Deployment): boolean {
  return (errorShare(deployment) ?? 0) >= FAILING_SHARE && (deployment.last_minute?.errors ?? 0) >= FAILING_COUNT;
}

/** Returns the state to show. Serve's own status depends only on health checks, and not on requests. */
export function stateOf(deployment: Deployment): string | undefined {
  return deployment.status === "HEALTHY" && isFailing(deployment) ? "failing" : deployment.status;
}

export function fullName({ application, name }: Deployment): string {
  return `${application}/${name}`;
}

export function pageOfDeployment(deployment: Deployment): string {
  return href("libraries", { library: "serve", deployment: fullName(deployment) });
}
