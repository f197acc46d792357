import { hostname } from "node:os";

import { type ErrorCode, MobulaError } from "../errors.js";
import { TemplateKind } from "../gen/mobula/v1/task_pb.js";
import { decodeValue } from "../wire.js";
import { readResolved } from "../worker/arguments.js";
import { describe } from "../worker/failure.js";
import type { Call, Worker } from "../worker/worker.js";
import { signatureOf } from "./signature.js";
import { checkSize, type SavedTask, writeTask } from "./task-file.js";

const CAUSES_MAX = 32;

/** The errors which say that another task has failed, or that an actor or an object was lost. */
const CODES_OF_OTHER_WORK: readonly ErrorCode[] = [
  "TASK_FAILED",
  "TIME_LIMIT_EXCEEDED",
  "WORKER_CRASHED",
  "OUT_OF_MEMORY",
  "CANCELLED",
  "NODE_LOST",
  "WORKER_START",
  "RUNTIME_ENV",
  "PLACEMENT_GROUP_REMOVED",
  "ACTOR_DIED",
  "ACTOR_UNAVAILABLE",
  "OBJECT_LOST",
];

/**
 * Saves a function task that has failed by itself, if the environment requests that. It returns the hint for the task's
 * error, which names the file or says why there is none. It never rejects.
 */
export async function saveForReplay(worker: Worker, call: Call, thrown: unknown): Promise<string> {
  const directory = process.env.MOBULA_SAVE_FAILED_TASKS;
  if (!directory || !call.began || call.signal.aborted) return "";
  try {
    for (let cause = thrown, i = 0; cause instanceof Error && i < CAUSES_MAX; cause = cause.cause, i++) {
      if (cause instanceof MobulaError && CODES_OF_OTHER_WORK.includes(cause.code)) return cause.hint;
    }
    if (call.template.kind !== TemplateKind.FUNCTION) return "";
    const saved = await taskOf(worker, call, describe(thrown));
    return `the task was saved for replay on node ${saved.node.slice(0, 8)} (${hostname()}) as ${writeTask(directory, saved)}`;
  } catch (error) {
    return `the task was not saved for replay: ${error instanceof Error ? error.message : describe(error)}`;
  }
}

/** Reads the bytes that arrived again, because the function may have changed its decoded arguments. */
async function taskOf(
  { session, finder, contracts }: Worker,
  { execute, template: { name } }: Call,
  error: string,
): Promise<SavedTask> {
  // before the values are copied
  checkSize(execute.resolved.reduce((sum, { value }) => sum + (decodeValue(value).block?.size ?? 0), 0));
  const values = [await session.read(execute.args)];
  for (const resolved of execute.resolved) await readResolved(session, resolved, (packed) => values.push(packed));
  const hex = (id: Uint8Array) => Buffer.from(id).toString("hex");
  return {
    language: "TypeScript",
    function: name,
    signature: signatureOf(await finder.find(name)),
    task: hex(execute.taskId),
    job: hex(session.welcome.jobId),
    node: hex(session.welcome.nodeId),
    attempt: execute.attempt,
    error,
    values,
    positions: execute.resolved.map(({ position }) => position),
    keywords: execute.keywords,
    schema: contracts.schemaOf(name),
  };
}
