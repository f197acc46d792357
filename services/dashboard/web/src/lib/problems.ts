// The problems of a cluster or a job, as sentences. A sentence is a list of texts and links, so that no name is ever
// parsed as markup.

import type { FailureGroupJson, GetProgressResponseJson, GetWaitingResponseJson } from "../gen/mobula/v1/activity_pb";
import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import type { EventInfoJson, JobInfoJson, NodeInfoJson } from "../gen/mobula/v1/state_pb";
import { count, duration, num, percent, plural, resources, shortName, shortSite, shortText, words } from "./format";
import { hex, short } from "./ids";
import { href } from "./router.svelte";
import { errorShare, fullName, isFailing, pageOfDeployment, serveDocument } from "./serve";
import { pageOfSubmission, reasonOf, type Submission } from "./submissions";

export type Phrase = string | { text: string; href: string };

export interface Problem {
  severity: "bad" | "warn";
  title: string;
  sentence: Phrase[];
  /** When it began or last happened, Unix time in nanoseconds. */
  unixNs: number;
}

export interface Evidence {
  now: number;
  /** Problems that were over before this time are left out. */
  since: number;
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

function period(text: string | undefined): string {
  return text && !/[.…?!]$/.test(text) ? `${text}.` : (text ?? "");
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

function* deployments(evidence: Evidence): Generator<Problem> {
  for (const status of evidence.libraries ?? []) {
    if (status.library !== "serve" || !status.live) continue;
    for (const row of serveDocument(status).deployments) {
      const link = { text: fullName(row), href: pageOfDeployment(row) };
      if (isFailing(row)) {
        const counts = `${count(row.last_minute?.errors)} of ${count(row.last_minute?.requests)}`;
        const cause = row.last_error ? ` ${period(String(row.last_error.summary).split("\n")[0])}` : "";
        const sentence = [
          `${percent(errorShare(row) ?? 0)} of the requests to `,
          link,
          ` failed in the last minute (${counts}).${cause}`,
        ];
        yield { severity: "bad", title: "Failing requests", unixNs: 0, sentence };
      }
      if (row.status === "UNHEALTHY" || row.status === "DEPLOY_FAILED") {
        const why = period(String(row.message ?? "").split("\n")[0]);
        yield { severity: "bad", title: "Deployment", unixNs: 0, sentence: [link, ` is not healthy. ${why}`] };
      }
    }
  }
}

function* failures(evidence: Evidence): Generator<Problem> {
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
    if (num(failuresOmitted) && num(lastFailedUnixNs) > evidence.since && !groups.some(isConsequence)) {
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
  const past = [...failures(evidence), ...nodeEvents(evidence)].sort((a, b) => b.unixNs - a.unixNs);
  return [...stuck(evidence), ...lostNodes(evidence), ...deployments(evidence), ...past].sort(
    (a, b) => Number(a.severity === "warn") - Number(b.severity === "warn"),
  );
}
