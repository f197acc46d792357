// Waits for the objects of a list in their order, but not beyond the failure of a later one.

import type { Held } from "./refs.js";
import { countdown } from "./session.js";
import { isEncodedError } from "./unread-errors.js";

/**
 * How long a get that knows of a failure waits for an earlier object that it has requested. That one may have failed
 * long ago, and its error comes first.
 */
const EARLIER_ERROR_MS = 100;

/** Reports whether the error of an object has arrived. */
export function hasFailed({ entry }: Held): boolean {
  return isEncodedError(entry.value);
}

/** Watches the objects of one get. The caller must call `close`. */
export class FailureWatch {
  readonly #held: readonly Held[];
  readonly #stop = new AbortController();
  readonly #unwatch: (() => void)[] = [];

  constructor(held: readonly Held[], signal: AbortSignal | undefined) {
    this.#held = held;
    const forward = () => this.#stop.abort(signal?.reason);
    if (signal?.aborted) forward();
    signal?.addEventListener("abort", forward);
    this.#unwatch.push(() => signal?.removeEventListener("abort", forward));
    for (const one of held) {
      const look = () => {
        if (hasFailed(one)) this.#stop.abort(this);
      };
      if (one.entry.value) look();
      else {
        one.entry.watch(look);
        this.#unwatch.push(() => one.entry.unwatch(look));
      }
    }
  }

  /** Is aborted when an object has failed, with this watch as its reason, or when the signal of the get is. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Returns the failed object that comes first in the list. One must have failed. */
  async first(): Promise<Held> {
    const left = countdown({ timeoutMs: EARLIER_ERROR_MS });
    for (const one of this.#held) {
      if (one.entry.asked) await one.session.until("value", one.entry, left()).catch(() => {});
      if (hasFailed(one)) return one;
    }
    throw new Error("no object has failed");
  }

  close(): void {
    for (const unwatch of this.#unwatch) unwatch();
  }
}
