// A worker blocks the calls of the driver's module for ever. A blocked callback may be the driver's own work, or a task
// may have passed it to a client that the module has created. Both have the same context. But if a task waits only for
// a blocked callback, nothing refers to its promise any more. So a garbage collection shows which tasks are stuck.

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { MobulaError } from "../errors.js";
import { type Running, unfinished } from "../task.js";

/** The shortest time from a blocked callback to the check of the tasks. */
const CHECK_MS = 1000;
/** The pause between two checks is at least this many times as long as a check computes. */
const PAUSE_FACTOR = 100;
/** How long a task may run after a callback was blocked, before the worker warns. */
const WARN_MS = 10_000;

const CAUSE =
  "a callback waited for a remote call in the context of the module that calls init. " +
  "Workers do not submit that module's calls.";
const ADVICE =
  "create the callback's client in a set-up function, or move the task to a module that does not call init";

/** The tasks that were running when a callback was blocked. They are checked until they have ended. */
let suspects = new Set<Running>();
let checkMs = CHECK_MS;
let mayWarn = true;
let collect: (() => void) | undefined;

/** Is called when a callback is blocked. It later fails the running tasks that can never finish. */
export function watchForStuckTasks(): void {
  const tasks = [...unfinished];
  if (tasks.length === 0) return;
  if (suspects.size === 0) setTimeout(checkSuspects, checkMs).unref();
  for (const task of tasks) suspects.add(task);
  if (mayWarn) setTimeout(warnOnce, WARN_MS, tasks).unref();
  mayWarn = false;
}

function checkSuspects(): void {
  const computedMs = stopwatch();
  suspects = new Set(failStuck([...suspects]));
  checkMs = Math.max(CHECK_MS, computedMs() * PAUSE_FACTOR);
  // A task may do other work first, and only then wait for the blocked callback.
  if (suspects.size > 0) setTimeout(checkSuspects, checkMs).unref();
}

/**
 * Returns a function that tells for how many milliseconds the process has computed since this call. The clock alone
 * would count a stall of a busy machine, and the CPU time alone would count every thread.
 */
function stopwatch(): () => number {
  const started = performance.now();
  const used = process.cpuUsage();
  return () => {
    const { user, system } = process.cpuUsage(used);
    return Math.min(performance.now() - started, (user + system) / 1000);
  };
}

/** A client may keep the callback, and thereby the task's promise. Such a task cannot be told from a slow one. */
function warnOnce(tasks: readonly Running[]): void {
  const [left] = failStuck(tasks);
  if (!left) mayWarn = true;
  else console.error(`While ${left.context.function} ran, ${CAUSE} If the task waits for this callback, ${ADVICE}.`);
}

/** Fails the tasks that can never finish, and returns those that still run. */
function failStuck(tasks: readonly Running[]): Running[] {
  const running = tasks.filter((task) => unfinished.has(task));
  if (running.length === 0) return running;
  collect ??= collector();
  collect();
  const message = `the task can never finish, because ${CAUSE} To make the call, ${ADVICE}`;
  return running.filter((task) => !task.failIfUnreachable?.(new MobulaError("INVALID_ARGUMENT", message)));
}

/** Returns a function that runs a full garbage collection. */
function collector(): () => void {
  const { gc, Bun } = globalThis as { gc?: () => void; Bun?: { gc(waits: boolean): void } };
  if (Bun) return () => Bun.gc(true);
  if (gc) return gc;
  setFlagsFromString("--expose-gc");
  const exposed = runInNewContext("globalThis.gc") as (() => void) | undefined;
  setFlagsFromString("--no-expose-gc");
  return exposed ?? (() => {});
}
