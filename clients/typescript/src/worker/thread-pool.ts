import { access } from "node:fs";

const INTERVAL_MS = 2000;

/**
 * Gives libuv's thread pool a trivial request at intervals.
 *
 * Some versions of glibc, such as Debian 12's, can lose the wakeup of a thread (glibc's bug 25847). A request then
 * stays queued until the next request wakes a thread. Imports read their files in that pool, so a worker could wait
 * forever.
 */
export function recoverLostWakeups(): void {
  setInterval(() => access("/", () => {}), INTERVAL_MS).unref();
}
