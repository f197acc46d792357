import type { Entry } from "./entry.js";

const CACHE_BYTES = 64 << 20;
const CACHED_MAX = 256; // a value up to this size costs about as much as its ref

/**
 * Limits this process's copies of the inline values that overflow the job's budget. A get requests a dropped value
 * again.
 */
export class Overflow {
  /** Whether the node has reported that the job's values overflow. */
  active = false;
  #older: Entry[] = [];
  #newer: Entry[] = [];
  #bytes = 0; // of the values in #newer

  /** Reports whether this process should keep a copy of a value that it puts. */
  keeps(value: Uint8Array): boolean {
    return !this.active || value.length <= CACHED_MAX;
  }

  /** Counts a value that is arriving. If the cache is full, its older half is dropped. */
  add(entry: Entry, size: number): void {
    if (this.#bytes > CACHE_BYTES / 2) {
      for (const old of this.#older) old.value = undefined;
      this.#older = this.#newer;
      this.#newer = [];
      this.#bytes = 0;
    }
    this.#newer.push(entry);
    this.#bytes += size;
  }
}
