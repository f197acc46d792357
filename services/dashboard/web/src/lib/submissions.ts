// The submissions of the Jobs API.

import { api } from "../source/session.svelte";
import { poll, type Query } from "./query.svelte";
import { href } from "./router.svelte";

/** An attempt that has failed and was repeated. */
export interface EarlierAttempt {
  job_id?: string;
  node_id?: string;
  end_time?: number;
  message?: string;
}

/** The fields of the Jobs API's details that the pages show. Times are in Unix milliseconds, and ids in hexadecimal. */
export interface Submission {
  submission_id: string;
  job_id: string | null;
  status: string;
  message: string;
  entrypoint: string;
  start_time: number;
  end_time: number | null;
  driver_exit_code: number | null;
  driver_node_id: string | null;
  attempt?: number;
  earlier_attempts?: EarlierAttempt[];
}

/** Polls the submissions, newest first. */
export function submissionsQuery(every: number, wanted = () => true): Query<Submission[]> {
  return poll(
    () => (wanted() ? "jobs" : undefined),
    async (path, signal) =>
      (await api<Submission[]>(path, undefined, signal)).filter((row) => row.submission_id).reverse(),
    { every },
  );
}

export function pageOfSubmission(id: string): string {
  return href("submissions", { id });
}

export function stateOf(row: Submission): string {
  return row.status === "SUCCEEDED" ? "finished" : row.status;
}

/** Returns how long a submission has lasted, in nanoseconds. */
export function lengthOf(row: Submission, now: number): number {
  return Math.max(0, (row.end_time === null ? now : row.end_time * 1e6) - row.start_time * 1e6);
}

/** Returns the first sentence of a submission's message, without the introduction to the lines of its log. */
export function reasonOf(message = ""): string {
  return message.replace(/(, last available logs|\n).*/s, "");
}
