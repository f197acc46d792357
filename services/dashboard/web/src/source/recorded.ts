import type { JobInfoJson } from "../gen/mobula/v1/state_pb";
import { num } from "../lib/format";
import type { Method, Request, Response } from "./methods";
import { type Source, SourceError } from "./source";

/** JobRecord is the stored history of one job: the latest answers to the calls that its pages make. */
export interface JobRecord {
  version: number;
  /** The job's id in hexadecimal. */
  job: string;
  updatedUnixMs: number;
  /** False if the job still ran when the record was last written. */
  complete: boolean;
  /** Sentences that say what the record lacks. */
  notes?: string[] | null;
  calls?: { method: string; request?: object; response?: object; error?: { code: string; message: string } }[] | null;
}

/** RecordList is the answer of api/records. */
export interface RecordList {
  records?:
    | {
        job: string;
        updatedUnixMs: number;
        complete: boolean;
        sizeBytes: number;
        info?: JobInfoJson;
        problem?: string;
      }[]
    | null;
  total: number;
}

/** Reads the record that a report carries. It throws a SourceError if the file was cut or changed. */
export function parseRecord(text: string): JobRecord {
  try {
    const record: JobRecord = JSON.parse(text);
    if (typeof record.job === "string") return record;
  } catch {
    // The error below covers both cases.
  }
  throw new SourceError(
    "data_loss",
    "The record in this report is truncated or damaged. Run mobula report to write the report again.",
  );
}

function notRecorded(): SourceError {
  return new SourceError("not_recorded", "This is not in the record.");
}

/** Reports whether a filter is not set, or equals the value. */
function is<T>(wanted: T | undefined, value: T | undefined): boolean {
  return !wanted || wanted === value;
}

function contains(wanted: string | undefined, value: string | undefined): boolean {
  return (value ?? "").includes(wanted ?? "");
}

function unique<T>(rows: T[], key: (row: T) => unknown): T[] {
  return [...new Map(rows.map((row) => [key(row), row])).values()];
}

/** Returns a Source that answers from a record. It applies the filters of a request to the rows that were recorded. */
export function recordedSource(record: JobRecord): Source {
  /** Returns the recorded answers of a method. If there are none, it throws the recorded error. */
  function answers<M extends Method>(
    method: M,
    matches: (request: Request<M>) => boolean = () => true,
  ): [Response<M>, ...Response<M>[]] {
    const calls = (record.calls ?? []).filter(
      (call) => call.method === method && matches((call.request ?? {}) as Request<M>),
    );
    const [first, ...others] = calls.filter((call) => !call.error).map((call) => (call.response ?? {}) as Response<M>);
    if (first) return [first, ...others];
    const error = calls[0]?.error;
    throw error ? new SourceError("not_recorded", `This could not be recorded: ${error.message}`) : notRecorded();
  }

  function has<M extends Method>(method: M, matches: (request: Request<M>) => boolean): boolean {
    return (record.calls ?? []).some(
      (call) => call.method === method && !call.error && matches((call.request ?? {}) as Request<M>),
    );
  }

  /** The recorded total holds only if the filters have removed no row. */
  function total(recorded: string | undefined, all: unknown[], matching: unknown[]): string {
    return String(matching.length === all.length ? Math.max(num(recorded), all.length) : matching.length);
  }

  const filtered: { [M in Method]?: (request: Request<M>) => Response<M> } = {
    ListTasks(want) {
      // A record has a list of the newest tasks and, if tasks have failed, a list of those. Each has its own total.
      const same = (request: Request<"ListTasks">) => request.state === want.state;
      const ofState = Boolean(want.state) && has("ListTasks", same);
      const [list] = answers("ListTasks", ofState ? same : (request) => !request.state);
      const all = unique(
        answers("ListTasks").flatMap((list) => list.tasks ?? []),
        (task) => task.taskId,
      );
      const tasks = all
        .filter(
          (task) =>
            is(want.taskId, task.taskId) && is(want.state, task.state) && contains(want.function, task.function),
        )
        .filter((task) => is(want.actorId, task.actorId) && is(want.parentTaskId, task.parentTaskId))
        .filter((task) => is(want.workerId, task.workerId) && is(want.nodeId, task.nodeId))
        .sort((a, b) => (num(a.submittedUnixNs) - num(b.submittedUnixNs)) * (want.newestFirst ? -1 : 1));
      return {
        tasks,
        total: total(list.total, ofState ? all.filter((task) => task.state === want.state) : all, tasks),
      };
    },
    ListActors(want) {
      const [list] = answers("ListActors");
      const all = list.actors ?? [];
      const actors = all.filter(
        ({ record: r }) => is(want.actorId, r?.actorId) && is(want.status, r?.status) && contains(want.class, r?.class),
      );
      return { ...list, actors, total: total(list.total, all, actors) };
    },
    ListWorkers(want) {
      const [list] = answers("ListWorkers");
      const all = list.workers ?? [];
      const workers = all.filter((worker) => is(want.workerId, worker.workerId) && is(want.state, worker.state));
      return { ...list, workers, total: total(list.total, all, workers) };
    },
    SearchLogs(want) {
      // The job's log may be cut, so the lines of failed tasks are recorded on their own too.
      const own = (request: Request<"SearchLogs">) => Boolean(want.taskId) && request.taskId === want.taskId;
      const [log] = answers("SearchLogs", has("SearchLogs", own) ? own : (request) => !request.taskId);
      const actor = want.actorId
        ? answers("ListActors")[0].actors?.find((row) => row.record?.actorId === want.actorId)?.record
        : undefined;
      if (want.actorId && !actor?.workerId) throw notRecorded();
      const lines = (log.lines ?? [])
        .filter(
          (line) =>
            contains(want.text?.toLowerCase(), line.text?.toLowerCase()) && contains(want.function, line.function),
        )
        .filter((line) => is(want.taskId, line.taskId) && is(want.nodeId, line.nodeId) && is(want.stream, line.stream))
        .filter((line) => is(actor ? actor.workerId : want.workerId, line.workerId));
      const limit = want.tail ? (want.limit ?? 1000) : lines.length;
      return { ...log, cursor: "", lines: lines.slice(-limit), more: Boolean(log.more) || lines.length > limit };
    },
    GetTask(want) {
      const same = (request: Request<"GetTask">) => request.taskId === want.taskId;
      if (has("GetTask", same)) return answers("GetTask", same)[0];
      const task = answers("ListTasks")
        .flatMap((list) => list.tasks ?? [])
        .find((row) => row.taskId === want.taskId);
      if (!task) throw notRecorded();
      return { task };
    },
    ListLibraries(want) {
      // An earlier version has recorded only the job's own documents.
      const same = (request: Request<"ListLibraries">) => request.jobId === want.jobId;
      return answers("ListLibraries", has("ListLibraries", same) ? same : undefined)[0];
    },
    Explain: (want) => answers("Explain", (request) => request.id === want.id)[0],
  };

  return {
    live: false,
    writable: false,
    now: () => record.updatedUnixMs * 1e6,
    async call<M extends Method>(method: M, request: Request<M>): Promise<Response<M>> {
      return filtered[method]?.(request) ?? answers(method)[0];
    },
  };
}
