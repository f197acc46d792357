const [ROOT_BYTES, TASK_BYTES] = [8, 16]; // lengths of the session's prefix and of the task's id within an object id
export const ID_BYTES = 20;

/** An id as the key of a Map: the number of a session's own object, or the id as text. */
export type Key = string | number;

/** An object that this process holds: the result of a call, a value that was put, or an actor. */
export class Entry {
  /** The key under which the session stores the entry. */
  readonly key: Key;
  #id: Uint8Array | undefined;
  readonly #root: Uint8Array | undefined;
  /** The reference count in this process: refs, and frames that have not been sent yet. */
  holds = 1;
  /** The encoded Value, once it has arrived. */
  value: Uint8Array | undefined;
  ready = false;
  /** Whether the node sends the outcome unasked, because the object is the result of a call of this session. */
  submitted = false;
  /** The request to the node that is still unanswered. */
  asked: "" | "ready" | "value" = "";
  /** Receives the further results of the call whose first result this is. */
  sink: ResultSink | undefined;
  // Only a driver that reconnects sets the next three fields. They are merely declared, so that they do not enlarge
  // every entry.
  /** The id of the actor that `getIfExists` has found for this handle. */
  declare aliasOf?: Uint8Array;
  /** The same object in a later session. This entry has a hold on it. */
  declare successor?: { readonly session: { release(entry: Entry): void }; readonly entry: Entry } | undefined;
  /** Whether the node has not given the session a hold yet. */
  declare isExpected?: boolean;
  /** Who takes care of an error: a reader in this process, or somebody else. It is merely declared too. */
  declare interest?: "read" | "elsewhere";
  /** How many gets are waiting for the value. It is merely declared too. */
  declare readers?: number;
  #watchers: Set<() => void> | undefined;

  /**
   * `id` is the object's id. With `isRoot`, it is the prefix of the session's own ids instead, and `key` is the
   * object's number.
   */
  constructor(id: Uint8Array, key: Key, isRoot = false) {
    this.key = key;
    if (isRoot) this.#root = id;
    else this.#id = id;
  }

  /** The object's id, of 20 bytes. */
  get id(): Uint8Array {
    if (!this.#id) {
      const id = Buffer.allocUnsafe(ID_BYTES);
      this.writeId(id, 0);
      this.#id = id;
    }
    return this.#id;
  }

  /** Writes the id into a buffer. */
  writeId(to: Uint8Array, at: number): void {
    if (this.#id) return to.set(this.#id, at);
    const root = this.#root as Uint8Array;
    for (let i = 0; i < ROOT_BYTES; i++) to[at + i] = root[i] as number;
    let n = this.key as number;
    for (let i = at + TASK_BYTES - 1; i >= at + ROOT_BYTES; i--) {
      to[i] = n % 0x100;
      n = Math.floor(n / 0x100);
    }
    to.fill(0, at + TASK_BYTES, at + ID_BYTES);
  }

  /** Calls a function whenever the state of the object changes. */
  watch(watcher: () => void): void {
    this.#watchers ??= new Set();
    this.#watchers.add(watcher);
  }

  unwatch(watcher: () => void): void {
    this.#watchers?.delete(watcher);
  }

  notify(): void {
    if (this.#watchers) for (const watcher of [...this.#watchers]) watcher();
  }
}

/** Receives the results of a call that has several, or the items of a stream. */
export interface ResultSink {
  /** Returns the entry of a result; undefined if nobody wants it. */
  readonly entry: (index: number) => Entry | undefined;
  /** Is called for each result that arrives, and returns whether it was the last. */
  readonly isLast: (index: number) => boolean;
  /** Is called when the first result is released. */
  readonly released?: () => void;
}

/** Returns an id as the key of a Map, in a session whose own ids begin with `root`. */
export function keyOf(id: Uint8Array, root: Uint8Array): Key {
  let own = (id[16] as number) + (id[17] as number) + (id[18] as number) + (id[19] as number) === 0;
  for (let i = 0; own && i < ROOT_BYTES; i++) own = id[i] === root[i];
  if (!own) return Buffer.from(id.buffer, id.byteOffset, id.byteLength).toString("latin1");
  let n = 0;
  for (let i = ROOT_BYTES; i < TASK_BYTES; i++) n = n * 0x100 + (id[i] as number);
  return n;
}
