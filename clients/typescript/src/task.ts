import { AsyncLocalStorage } from "node:async_hooks";

import type { Trace } from "./tracing.js";
import type { TaskNumber } from "./wire.js";

/** The context of a task that runs in this process. */
export interface Running {
  /** The description that `currentTask` returns. */
  readonly context: TaskContext;
  readonly number: TaskNumber;
  /** The trace to which its calls belong. */
  readonly trace: Trace;
  /**
   * Is called when the task begins to wait, with the awaited object if there is one. It returns a function to call when
   * the task resumes.
   */
  readonly waits: (asked: Uint8Array | undefined) => () => void;
  /** Makes the actor exit after this call. It returns false if the task is not a running method. */
  readonly exitActor: () => boolean;
  /** Whether another attempt of the task has won. */
  readonly hasLost?: boolean;
  /** Fails a worker's task if its promise has been collected, because nothing can settle it. Reports whether it did. */
  readonly failIfUnreachable?: (error: Error) => boolean;
}

/** Describes the running task. */
export interface TaskContext {
  /** The task's id in hexadecimal. */
  readonly id: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The function or method, as other languages name it. */
  readonly function: string;
  /** CUDA's names for the GPUs of the task or actor, numbers or UUIDs. CUDA_VISIBLE_DEVICES lists them. */
  readonly gpuIds: readonly string[];
  /**
   * Aborts when the task is cancelled or its deadline passes. Pass it to the operations that the task waits for. The
   * reason is a MobulaError.
   */
  readonly signal: AbortSignal;
}

/** The context of a module that a worker is evaluating. */
export interface Loading {
  /** Whether the module has called `init`, which shows that it is a driver's program. */
  readonly hasCalledInit: boolean;
  /** Takes the place of `init`. It resolves only if the worker needs the rest of the module. */
  readonly init: () => Promise<void>;
  /** Takes the place of a wait. It never resolves. */
  readonly block: () => Promise<never>;
  /** Is called when the module has registered a function. */
  readonly notify: () => void;
}

// Tasks and modules share the storage, because each AsyncLocalStorage adds to the cost of every promise.
const storage = new AsyncLocalStorage<Running | Loading | undefined>();
let serves = false;
let replays = false; // this process runs tasks, but is not a worker
let awaited: Loading | undefined;

/** Returns the calling task, or undefined outside a task. */
export function running(): Running | undefined {
  const store = serves ? storage.getStore() : undefined;
  return store && "waits" in store ? store : undefined;
}

/**
 * Returns a function that reports whether the calling attempt has lost against another attempt since this call. Such an
 * attempt stops, but the clean-up on its way out must not cancel what it has submitted: other work may hold those refs,
 * and a call may be changing its actor. Work that begins after the loss is cancelled as usual.
 */
export function watchLoss(): () => boolean {
  const task = running();
  return task && !task.hasLost ? () => task.hasLost === true : () => false;
}

/** The tasks of this worker whose code has begun and has not finished. */
export const unfinished = new Set<Running>();

/**
 * Releases the CPUs of the calling task while it waits for other tasks, and returns a function to call afterwards.
 *
 * A client that tasks share runs its callbacks in the context in which it has connected. That is the context of a
 * set-up function, a module or a finished task. Any unfinished task may depend on such a wait, so it counts for all.
 */
export function releaseCpus(asked: Uint8Array | undefined): () => void {
  const task = running();
  if (task && unfinished.has(task)) return task.waits(asked);
  if (unfinished.size === 0) return nothing;
  const resumes = [...unfinished].map((one) => one.waits(asked));
  return () => {
    for (const resume of resumes) resume();
  };
}

function nothing(): void {}

/** Returns the module whose top-level code has led to this call in a worker; undefined elsewhere. */
export function loading(): Loading | undefined {
  const store = serves ? (storage.getStore() ?? awaited) : undefined;
  return store && "block" in store ? store : undefined;
}

/**
 * Attributes code without a context to a module while `wait` is pending. Some runtimes lose the context in `import()`.
 */
export async function awaitLoad(load: Loading, wait: () => Promise<void>): Promise<void> {
  awaited = load;
  try {
    await wait();
  } finally {
    awaited = undefined;
  }
}

/** Reports whether this process is a worker that has begun to run the user's code. */
export function isWorker(): boolean {
  return serves && !replays;
}

/** Records that this process replays a task, which does not make it a worker. */
export function noteReplay(): void {
  replays ||= !serves;
}

/** Attributes the rest of the current synchronous code, and all that it starts, to a module. */
export function enterLoad(load: Loading): void {
  serves = true;
  storage.enterWith(load);
}

/** Runs a function outside of any task and module. */
export function runOutside<T>(run: () => T): T {
  return storage.run(undefined, run);
}

/** Runs a function within a task or a module. */
export function runWithin<T>(task: Running | Loading, run: () => T): T {
  serves = true;
  return storage.run(task, run);
}

/** Returns the running task, or undefined outside a function or method that was called remotely. */
export function currentTask(): TaskContext | undefined {
  return running()?.context;
}
