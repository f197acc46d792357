import type { Entry } from "./entry.js";
import { running } from "./task.js";
import type { Packed } from "./values/write.js";
import { sizeOf } from "./wire.js";

// So many pending calls keep their stored arguments for later calls. The oldest call gives way.
const SHARING_CALLS = 64; // limits.md: sharingCalls
// The most bytes of copies that stay after their values are written. An argument that does not fit is stored again.
const COPY_BYTES = 512 << 20; // limits.md: argumentCopies
const SAMPLES = 32; // bytes that a fingerprint reads across a part, and at each of its ends
const SAMPLED_PARTS = 8;

/** What stored arguments need from their session. */
export interface ArgumentStore {
  /** Creates an object from a value that no program can change, and says later whether the value was written. */
  put(copy: Packed, uses: readonly Entry[], done: (isWritten: boolean) => void): Entry;
  release(entry: Entry): void;
}

/** A large argument that is stored as an object. */
export interface StoredArgument {
  readonly entry: Entry;
  readonly key: string;
  /** The bytes of the object. Node.js cannot map the store, so it can compare only with a copy. */
  copy: Packed | undefined;
  /** Whether another argument had the same fingerprint. Otherwise the copy is dropped when it has been written. */
  repeats: boolean;
  /** Is set until the value is written. The cancellation of `task` makes the write fail. */
  writing: { readonly task: unknown } | undefined;
  /** The pending calls that offer the argument. */
  calls: number;
}

/** Lets a call share the object of an equal argument of a pending call; see docs/adr/0008-arguments.md. */
export class StoredArguments {
  readonly #store: ArgumentStore;
  readonly #newest = new Map<string, StoredArgument>(); // by fingerprint
  readonly #calls = new Map<Entry, readonly StoredArgument[]>(); // by the first result, oldest first

  constructor(store: ArgumentStore) {
    this.#store = store;
  }

  /** Returns an argument with these bytes. The caller has one hold on its entry. */
  put(packed: Packed, uses: readonly Entry[]): StoredArgument {
    const key = fingerprint(packed);
    const earlier = this.#newest.get(key);
    if (earlier?.copy && (!earlier.writing || earlier.writing.task === running()) && equal(earlier.copy, packed)) {
      earlier.repeats = true;
      earlier.entry.holds++;
      return earlier;
    }
    const copy = { ...packed, buffers: packed.buffers.map((buffer) => Buffer.from(buffer)) };
    const entry = this.#store.put(copy, uses, (isWritten) => {
      argument.writing = undefined;
      if (!isWritten || !argument.repeats || this.#copyBytes() > COPY_BYTES) argument.copy = undefined;
    });
    const argument: StoredArgument = { entry, key, copy, repeats: !!earlier, writing: { task: running() }, calls: 0 };
    return argument;
  }

  /** Offers the arguments of a call to later calls, and holds them until the call has finished. */
  submitted(call: Entry, shared: readonly StoredArgument[]): void {
    for (const argument of shared) {
      argument.entry.holds++;
      argument.calls++;
      const earlier = this.#newest.get(argument.key);
      if (earlier && earlier !== argument) earlier.copy = undefined;
      this.#newest.set(argument.key, argument);
    }
    this.#calls.set(call, shared);
    const [oldest] = this.#calls.keys();
    if (oldest && this.#calls.size > SHARING_CALLS) this.finished(oldest);
  }

  /** Withdraws the arguments of a call, if it still offers any. */
  finished(call: Entry): void {
    const shared = this.#calls.size > 0 && this.#calls.get(call);
    if (!shared) return;
    this.#calls.delete(call);
    for (const argument of shared) {
      if (--argument.calls === 0 && this.#newest.get(argument.key) === argument) this.#newest.delete(argument.key);
      this.#store.release(argument.entry);
    }
  }

  /** Forgets all arguments, because the session has ended. */
  close(): void {
    this.#calls.clear();
    this.#newest.clear();
  }

  #copyBytes(): number {
    let total = 0;
    for (const { copy, writing } of this.#newest.values()) if (copy && !writing) total += sizeOf(copy);
    return total;
  }
}

/** Returns a key that equal values share. It reads a few hundred bytes, which tell most other values apart. */
function fingerprint(packed: Packed): string {
  const every = Math.floor(packed.buffers.length / SAMPLED_PARTS) + 1;
  const bytes: number[] = [];
  for (const part of [packed.meta, ...packed.buffers.filter((_, i) => i % every === 0)]) {
    const step = Math.floor(part.length / SAMPLES) | 1; // an odd step reaches every byte position of the elements
    for (let at = 0; at < part.length; at += step) bytes.push(part[at] as number);
    bytes.push(...part.subarray(0, SAMPLES), ...part.subarray(-SAMPLES));
  }
  return `${sizeOf(packed)} ${String.fromCharCode(...bytes)}`;
}

function equal(one: Packed, other: Packed): boolean {
  const same = (these: readonly Uint8Array[], those: readonly Uint8Array[]) =>
    these.length === those.length && these.every((part, i) => Buffer.compare(part, those[i] as Uint8Array) === 0);
  return same(one.refs, other.refs) && same([one.meta], [other.meta]) && same(one.buffers, other.buffers);
}
