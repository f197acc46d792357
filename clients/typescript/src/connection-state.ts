import { isWorker } from "./task.js";

/**
 * The state of a program's connection to its cluster. Calls work while it is "connected" or "draining". While it is
 * "reconnecting", they throw NODE_LOST. It is "closed" before `init`, after `shutdown`, and after a loss from which the
 * program does not recover.
 */
export type ConnectionState = "connected" | "draining" | "reconnecting" | "closed";

let state: ConnectionState = "closed";
const watchers = new Set<(state: ConnectionState) => void>();

/** Returns the state of the program's connection. A worker is always connected. */
export function connectionState(): ConnectionState {
  return isWorker() ? "connected" : state;
}

/** Calls a function with each later state of the connection, in order. It returns a function that stops the calls. */
export function watchConnection(callback: (state: ConnectionState) => void): () => void {
  if (typeof callback !== "function") throw new TypeError("watchConnection needs a function");
  const watcher = async (next: ConnectionState) => {
    try {
      if (watchers.has(watcher)) await callback(next);
    } catch (error) {
      process.emitWarning(`a callback of watchConnection has failed: ${error}`);
    }
  };
  watchers.add(watcher);
  return () => void watchers.delete(watcher);
}

/** Changes the state, and tells the watchers. */
export function setConnectionState(next: ConnectionState): void {
  if (next === state) return;
  state = next;
  for (const watcher of watchers) queueMicrotask(() => watcher(next));
}
