// The problems of a cluster or a job, as sentences.

import type { FailureGroupJson, GetProgressResponseJson, GetWaitingResponseJson } from "../gen/mobula/v1/activity_pb";
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import type { EventInfoJson, JobInfoJson, NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { count, duration, num, plural, resources, shortName, shortSite, shortText, sum, words } from "./format";
import { hex, short } from "./ids";
import { isReplicaControl } from "./libraries";
import type { Restarts } from "./restarts";
import { href } from "./router.svelte";
import { firstLine, type Phrase, type Problem, period } from "./sentences";
import { serveProblems } from "./serveProblems";
import { pageOfSubmission, reasonOf, type Submission } from "./submissions";

export interface Evidence {
  now: number;
  /** Problems that were over before this time are left out. */
  since: number;
  /** If it is set, the deployments of other jobs are left out. */
  jobId?: string | undefined;
  restarts?: Restarts | undefined;
  waiting?: GetWaitingResponseJson | undefined;
  progress?: GetProgressResponseJson | undefined;
  jobs?: JobInfoJson[] | undefined;
  nodes?: NodeInfoJson[] | undefined;
  events?: EventInfoJson[] | undefined;
  libraries?: LibraryStatusJson[] | undefined;
  submissions?: Submission[] | undefined;
}

/** Heartbeats are a second apart or less, so a node that has missed three is in trouble. */
const SILENT_NS = 3e9;

/** A node that was shut down or drained is no problem. */
const ORDERLY = ["CAUSE_KIND_EXITED", "CAUSE_KIND_DRAINED"];

/** The call that fails in a program whose update of a Serve application fails. */
const WAIT_FOR_UPDATE = "mobula.serve._controller.ServeController.wait";

/** The titles of the problems that a node reports about its machine and its network. */
const CONDITIONS: Record<string, string> = {
  EVENT_KIND_PEER_UNREACHABLE: "Unreachable node",
  EVENT_KIND_DISK_FULL: "Full disk",
  EVENT_KIND_OPEN_FILES: "Too many open files",
};

export function isSilent(node: NodeInfoJson): boolean {
  return node.record?.status !== "NODE_STATUS_DEAD" && num(node.heardNs) > SILENT_NS;
}

export function nodeName(node: NodeInfoJson): string {
  return hex(node.record?.ref?.nodeId).slice(0, 8);
}

export function jobName(job: JobInfoJson | undefined): string {
  return shortSite(job?.record?.program);
}

/** Describes a failure in one line: the user's own error if there is one, without the runtime's introduction. */
export function headline(group: FailureGroupJson): string {
  const message = (group.error?.chain?.[0]?.message ?? group.error?.message ?? "").trim().split("\n")[0] ?? "";
  const type = shortName(group.errorType) || words(group.error?.kind);
  // A Python error's message begins with the name of its type.
  const line = message.includes(type.replace(/^.*\./, "")) ? message : `${type}${message && ": "}${message}`;
  return line.length > 200 ? `${line.slice(0, 200)}…` : line;
}

/** Reports whether a failure only follows from another one, or from the user's own request. */
export function isConsequence(group: FailureGroupJson): boolean {
  return isListedLast(group) || isServeExit(group);
}

/** Reports whether the nodes take a failure for a consequence. */
function isListedLast(group: FailureGroupJson): boolean {
  return (
    Boolean(group.fromArgument) ||
    group.error?.kind === "ERROR_KIND_CANCELLED" ||
    group.error?.kind === "ERROR_KIND_SESSION_CLOSED"
  );
}

function task(id: string | undefined, name: string | undefined): Phrase {
  const text = shortName(name) || short(hex(id));
  return id ? { text, href: href(`task/${hex(id)}`) } : text;
}

function node(id: string | undefined): Phrase {
  return { text: hex(id).slice(0, 8), href: href("nodes", { node: hex(id) }) };
}

function job(evidence: Evidence, id: string | undefined): Phrase {
  return {
    text: jobName(evidence.jobs?.find((row) => row.record?.jobId === id)) || short(hex(id)),
    href: href(`job/${hex(id)}`),
  };
}

function* stuck(evidence: Evidence): Generator<Problem> {
  for (const { cycle = [], jobId } of evidence.waiting?.deadlocks ?? []) {
    const [first, ...others] = cycle.map((step) => task(step.taskId, step.function));
    if (!first) continue;
    const chain = [...others, first].flatMap((next, index) => [index ? ", which waits for " : " waits for ", next]);
    yield {
      severity: "bad",
      title: "Deadlock",
      unixNs: 0,
      sentence: ["In ", job(evidence, jobId), ", ", first, ...chain, "."],
    };
  }
  const scaling = evidence.waiting?.autoscaler?.state === "STATE_RUNNING" ? evidence.waiting.autoscaler : undefined;
  for (const group of evidence.waiting?.groups ?? []) {
    if (group.reason !== "WAIT_REASON_INFEASIBLE") continue;
    const noun = group.kind === "TEMPLATE_KIND_ACTOR" ? "actor" : "task";
    const what = group.function
      ? [`${plural(group.count, noun)} of `, task(group.taskId, group.function)]
      : [plural(group.count, "placement group")];
    const why = period(shortText(group.detail) || `each needs ${resources(group.resources)}`);
    const sentence = ["No node can run ", ...what, " in ", job(evidence, group.jobId), `: ${why}`];
    const outlooks = scaling?.demands?.filter(
      (demand) =>
        !demand.requested &&
        !demand.placementGroup === !!group.function &&
        resources(demand.resources) === resources(group.resources),
    );
    const awaited = !!outlooks?.length && outlooks.every((demand) => !demand.blocked);
    if (outlooks?.length === 1) sentence.push(` The autoscaler says: ${period(outlooks[0]?.outlook)}`);
    yield {
      severity: awaited ? "warn" : "bad",
      title: awaited ? "Waiting for nodes" : "Infeasible",
      unixNs: num(group.sinceUnixNs),
      sentence,
    };
  }
  for (const problem of scaling?.problems ?? []) {
    yield { severity: "warn", title: "Autoscaler", unixNs: num(scaling?.updatedUnixNs), sentence: [period(problem)] };
  }
}

function* lostNodes(evidence: Evidence): Generator<Problem> {
  const alive = new Set(
    evidence.nodes?.filter((row) => row.record?.status !== "NODE_STATUS_DEAD").map((row) => row.record?.ref?.nodeId),
  );
  for (const row of evidence.nodes ?? []) {
    const { ref, cause, endedUnixNs } = row.record ?? {};
    if (isSilent(row)) {
      const sentence = ["Node ", node(ref?.nodeId), ` has sent no heartbeat for ${duration(row.heardNs)}.`];
      yield { severity: "warn", title: "Silent node", unixNs: evidence.now - num(row.heardNs), sentence };
    } else if (!alive.has(ref?.nodeId) && num(endedUnixNs) > evidence.since && !ORDERLY.includes(cause?.kind ?? "")) {
      const sentence = ["Node ", node(ref?.nodeId), ` is dead: ${period(cause?.message || words(cause?.kind))}`];
      yield { severity: "bad", title: "Dead node", unixNs: num(endedUnixNs), sentence };
    }
  }
}

/** The workers of one job are one problem. Those that were killed for their memory have a problem of their own. */
function* killedWorkers(evidence: Evidence): Generator<Problem> {
  const deaths = (evidence.events ?? []).filter(
    ({ source, severity, kind, unixNs }) =>
      source === "EVENT_SOURCE_WORKER" && severity === "EVENT_SEVERITY_ERROR" && !kind && num(unixNs) > evidence.since,
  );
  for (const events of Map.groupBy(deaths, (event) => event.jobId).values()) {
    const { id, jobId, nodeId, message, unixNs } = events[0] ?? {};
    const many = events.length > 1;
    const sentence = [
      many ? `${count(events.length)} workers` : { text: "A worker", href: href(`worker/${hex(id)}`) },
      " of ",
      job(evidence, jobId),
      ...(many ? [" have died, ", { text: "the latest", href: href(`worker/${hex(id)}`) }] : [" has died"]),
      " on node ",
      node(nodeId),
      `: ${period(firstLine(message).replace(/^worker exited: /, ""))}`,
    ];
    yield { severity: "bad", title: "Killed worker", unixNs: num(unixNs), sentence };
  }
}

/** The actors of one class in one job are one problem. */
function* restartedActors(evidence: Evidence): Generator<Problem> {
  const recent = (evidence.restarts?.rows ?? [])
    .filter(({ unixNs }) => !unixNs || unixNs > evidence.since)
    .sort((a, b) => b.unixNs - a.unixNs);
  for (const rows of Map.groupBy(recent, ({ actor }) => `${actor.jobId} ${actor.class}`).values()) {
    if (!rows[0]) continue;
    const { actor, unixNs } = rows[0];
    const many = rows.length > 1;
    const times = sum(rows, (row) => row.count);
    // The cause of a dead actor is that of its death.
    const cause = actor.status === "ACTOR_STATUS_DEAD" ? "" : firstLine(actor.cause?.message);
    const sentence = [
      many ? `${count(rows.length)} actors of ` : "An actor of ",
      { text: shortName(actor.class) || short(hex(actor.actorId)), href: href(`actor/${hex(actor.actorId)}`) },
      " in ",
      job(evidence, actor.jobId),
      ` ${many ? "have" : "has"} restarted ${times === 1 ? "once" : `${count(times)} times`}`,
      cause ? `: ${period(shortText(cause))}` : ".",
    ];
    yield { severity: "warn", title: "Restarted actor", unixNs: unixNs || Number.NaN, sentence };
  }
  if (evidence.restarts?.unchecked) {
    const sentence = [
      `${plural(evidence.restarts.unchecked, "older actor was", "older actors were")} not checked for restarts.`,
    ];
    yield { severity: "warn", title: "Many actors", unixNs: 0, sentence };
  }
}

/** Serve's own calls fail when it stops one of its actors, or when one dies. Other problems report the deaths. */
export function isServeExit(group: FailureGroupJson): boolean {
  const isOwn = isReplicaControl(group) || Boolean(group.function?.startsWith("mobula.serve."));
  return isOwn && group.error?.kind === "ERROR_KIND_ACTOR_DIED";
}

function* failures(evidence: Evidence, hasFailedUpdate: boolean): Generator<Problem> {
  const submissions =
    evidence.submissions?.filter((row) => row.status === "FAILED" && (row.end_time ?? 0) * 1e6 > evidence.since) ?? [];
  for (const { submission_id: id, end_time, message } of submissions) {
    const sentence = [{ text: id, href: pageOfSubmission(id) }, `: ${period(reasonOf(message))}`];
    yield { severity: "bad", title: "Failed submission", unixNs: (end_time ?? 0) * 1e6, sentence };
  }
  for (const { record, submissionId, internal } of evidence.jobs ?? []) {
    if (internal || submissions.some((row) => row.submission_id === submissionId)) continue;
    if (record?.status !== "JOB_STATUS_FAILED" || num(record.endedUnixNs) <= evidence.since) continue;
    const sentence = [
      job(evidence, record.jobId),
      ` failed: ${period(record.cause?.message || words(record.cause?.kind))}`,
    ];
    yield { severity: "bad", title: "Failed job", unixNs: num(record.endedUnixNs), sentence };
  }
  for (const { jobId, failures: groups = [], failuresOmitted, lastFailedUnixNs } of evidence.progress?.jobs ?? []) {
    for (const group of groups) {
      if (isConsequence(group) || num(group.lastUnixNs) <= evidence.since) continue;
      if (hasFailedUpdate && group.function === WAIT_FOR_UPDATE) continue;
      const place = group.location ? ` at ${shortSite(group.location)}` : "";
      const what = [`${plural(group.count, "task")} of `, task(group.error?.taskId, group.function)];
      const varied = group.otherMessages ? "different messages, such as " : "";
      const sentence = [
        ...what,
        " in ",
        job(evidence, jobId),
        ` failed${place} with ${varied}${period(headline(group))}`,
      ];
      yield { severity: "bad", title: "Failed tasks", unixNs: num(group.lastUnixNs), sentence };
    }
    // Consequences come last. So if one of them is listed, the groups that were left out are consequences too.
    if (num(failuresOmitted) && num(lastFailedUnixNs) > evidence.since && !groups.some(isListedLast)) {
      const more = plural(failuresOmitted, "more task has", "more tasks have");
      const sentence = [
        "In ",
        job(evidence, jobId),
        `, ${more} failed. Only its ${count(groups.length)} largest groups of failures are listed here.`,
      ];
      yield { severity: "warn", title: "More failures", unixNs: num(lastFailedUnixNs), sentence };
    }
  }
}

/** Events of one kind on one node are one problem. */
function* nodeEvents(evidence: Evidence): Generator<Problem> {
  const recent = (evidence.events ?? []).filter((event) => num(event.unixNs) > evidence.since);
  for (const events of Map.groupBy(recent, (event) => `${event.kind} ${event.nodeId}`).values()) {
    const { kind, nodeId, jobId, message, unixNs } = events[0] ?? {};
    const memory = { text: "See what holds memory.", href: href("memory") };
    const predicate = period(message?.replace(/^node/, ""));
    const title = CONDITIONS[kind ?? ""];
    if (title) {
      yield { severity: "bad", title, unixNs: num(unixNs), sentence: ["Node ", node(nodeId), predicate] };
    } else if (kind === "EVENT_KIND_OUT_OF_MEMORY") {
      const killed = events.length > 1 ? `${count(events.length)} workers, the latest of ` : "a worker of ";
      const sentence = [
        "Node ",
        node(nodeId),
        ` has killed ${killed}`,
        job(evidence, jobId),
        ", because its machine was short of memory.",
      ];
      yield { severity: "bad", title: "Out of memory", unixNs: num(unixNs), sentence };
    } else if (kind === "EVENT_KIND_SPILLING") {
      yield {
        severity: "warn",
        title: "Spilling",
        unixNs: num(unixNs),
        sentence: ["Node ", node(nodeId), `${predicate} `, memory],
      };
    } else if (kind === "EVENT_KIND_NODE_RESTARTED") {
      yield {
        severity: "bad",
        title: "Restarted node",
        unixNs: num(unixNs),
        sentence: ["Node ", node(nodeId), predicate],
      };
    }
  }
}

/** Lists the problems: first the work that is stuck now, then what has gone wrong, and last the warnings. */
export function findProblems(evidence: Evidence): Problem[] {
  const ofServe = [...serveProblems(evidence.libraries ?? [], evidence)];
  const hasFailedUpdate = ofServe.some((problem) => problem.title === "Failed update");
  const past = [
    ...failures(evidence, hasFailedUpdate),
    ...nodeEvents(evidence),
    ...killedWorkers(evidence),
    ...restartedActors(evidence),
  ].sort((a, b) => (b.unixNs || 0) - (a.unixNs || 0));
  return [...stuck(evidence), ...lostNodes(evidence), ...ofServe, ...past].sort(
    (a, b) => Number(a.severity === "warn") - Number(b.severity === "warn"),
  );
}
