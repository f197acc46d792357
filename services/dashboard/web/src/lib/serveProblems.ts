// The problems in Serve's status document. cmd/mobula/summaryserve.go finds the same ones for `mobula summary`.

import type { LibraryStatusJson } from "../gen/mobula/v1/inspect_pb";
import { count, duration, num, plural } from "./format";
import { href } from "./router.svelte";
import { firstLine, type Phrase, type Problem, period } from "./sentences";
import { type Deployment, deploymentsOf, errorRate, fullName, isFailing, isOutdated, pageOfDeployment } from "./serve";

function link(row: Deployment): Phrase {
  return { text: fullName(row), href: pageOfDeployment(row) };
}

/** Returns a time of the document in nanoseconds. */
function at(unixS: number | undefined): number {
  return (Number(unixS) || 0) * 1e9;
}

function* ofReplicas(row: Deployment, since: number): Generator<Problem> {
  if (row.stuck) {
    const { count: stuck, replica, message, time } = row.stuck;
    const sentence =
      num(stuck) > 1
        ? [`${count(stuck)} replicas of `, link(row), ` are stuck, such as ${replica}: ${period(firstLine(message))}`]
        : [`Replica ${replica} of `, link(row), ` is stuck: ${period(firstLine(message))}`];
    yield { severity: "bad", title: "Stuck replica", unixNs: at(time), sentence };
  }
  if (row.status === "UNHEALTHY") {
    const sentence = [link(row), ` is not healthy. ${period(firstLine(row.message))}`];
    yield { severity: "bad", title: "Unhealthy deployment", unixNs: 0, sentence };
  }
  if (row.lost && at(row.lost.time) > since) {
    const lost = ` has lost ${plural(row.lost.count, "replica")}. The latest: ${period(firstLine(row.lost.message))}`;
    yield { severity: "warn", title: "Replaced replica", unixNs: at(row.lost.time), sentence: [link(row), lost] };
  }
}

function* ofRequests(row: Deployment, since: number): Generator<Problem> {
  const cause = row.last_error ? ` ${period(firstLine(row.last_error.summary))}` : "";
  if (isFailing(row)) {
    const counts = `${count(row.last_minute?.errors)} of ${count(row.last_minute?.requests)}`;
    const sentence = [
      `${errorRate(row)} of the requests to `,
      link(row),
      ` failed in the last minute (${counts}).${cause}`,
    ];
    yield { severity: "bad", title: "Failing requests", unixNs: 0, sentence };
  } else if (row.total?.errors && at(row.total.failed_at) > since) {
    const counts = `${count(row.total.errors)} of ${plural(row.total.requests, "request")} to `;
    const sentence = [counts, link(row), ` failed.${cause}`];
    yield { severity: "warn", title: "Failed requests", unixNs: at(row.total.failed_at), sentence };
  }
}

/** The deployments of an application share its failed update. */
function* ofUpdates(rows: Deployment[]): Generator<Problem> {
  const failed = rows.filter((row) => row.failed_update || row.status === "DEPLOY_FAILED");
  for (const [application, [row]] of Map.groupBy(failed, (each) => each.application)) {
    if (!row) continue;
    const name = { text: String(application), href: href("libraries", { library: "serve" }) };
    const why = period(firstLine(row.failed_update?.message ?? row.message));
    const sentence =
      row.status === "DEPLOY_FAILED"
        ? ["Application ", name, ` could not be deployed: ${why}`]
        : ["The update of application ", name, ` has failed, and its previous version serves: ${why}`];
    yield { severity: "bad", title: "Failed update", unixNs: at(row.failed_update?.time), sentence };
  }
}

/** Yields the problems of all deployments, or of those of one job. Those that were over before `since` are left out. */
export function* serveProblems(
  statuses: LibraryStatusJson[],
  { now, since, jobId }: { now: number; since: number; jobId?: string | undefined },
): Generator<Problem> {
  for (const status of statuses) {
    if (status.library !== "serve" || !status.live) continue;
    const rows = deploymentsOf(status, jobId);
    if (rows.length && isOutdated(status, now)) {
      const silence = duration(now - num(status.updatedUnixNs));
      const sentence = [`Serve's controller has published no status for ${silence}, so more may be wrong.`];
      yield { severity: "bad", title: "Silent controller", unixNs: num(status.updatedUnixNs), sentence };
    }
    for (const row of rows) yield* [...ofReplicas(row, since), ...ofRequests(row, since)];
    yield* ofUpdates(rows);
  }
}
