import type { Entry } from "./entry.js";
import { MobulaError } from "./errors.js";
import type { Language } from "./gen/mobula/v1/task_pb.js";
import type { Called, Patience, Session } from "./session.js";
import { unpack } from "./values/read.js";
import { type Named, type Packed, pack } from "./values/write.js";

/** The class of an actor, as far as its callers know it. */
export interface ActorKind {
  readonly className: string;
  readonly language: Language;
  /** What calls of its methods share, by their names. */
  readonly methods: Map<string, Called>;
  /** Returns what callers believe of a method. */
  contract?: (method: string) => string;
}

/** What stands behind a ref, or behind the handle of an actor. */
export interface Held {
  readonly session: Session;
  readonly entry: Entry;
  readonly actor?: ActorKind;
  /** Makes of the value what the ref was declared to be of. */
  read?: ((value: unknown) => unknown) | undefined;
}

/** What stands behind handles and streams. A ref has it itself: most programs make many of them. */
const behind = new WeakMap<object, Held>();
let behindRef: (object: object) => Held | undefined;

declare const type: unique symbol;

/** The result of a call, or a value that was put: maybe not there yet, maybe an error. The value is kept for as long as there is a ref to it. */
export class Ref<T> {
  declare readonly [type]: T;
  readonly #held: Held;

  static {
    behindRef = (object) => (#held in object ? object.#held : undefined);
  }

  constructor(held: Held) {
    this.#held = held;
    held.session.follow(this, held.entry);
  }

  /** The object's id in hexadecimal. */
  get id(): string {
    return Buffer.from(heldBy(this).entry.id).toString("hex");
  }
}

/** Has an object of the program keep an entry, whose hold goes with it. */
export function hold(owner: object, held: Held): void {
  behind.set(owner, held);
  held.session.follow(owner, held.entry);
}

/** Returns what stands behind a ref or a handle. */
export function heldBy(owner: object): Held {
  const held = behindRef(owner) ?? behind.get(owner);
  if (held) return held;
  throw new TypeError("this is neither a ref nor an actor");
}

/** Packs a value, and lists what it uses. */
export function packFor(session: Session, value: unknown, root?: string): { packed: Packed; uses: Entry[] } {
  const uses: Entry[] = [];
  const names = (object: object): Named | undefined => {
    const held = behindRef(object) ?? behind.get(object);
    if (!held) return undefined;
    uses.push(use(session, held));
    return { id: held.entry.id, className: held.actor?.className };
  };
  return { packed: pack(value, names, root), uses };
}

/** Returns the entry of what goes into a call of a session. */
export function use(session: Session, held: Held): Entry {
  if (held.session === session) return held.entry;
  throw new MobulaError("INVALID_ARGUMENT", "a ref or an actor belongs to an earlier session", { execution: "not executed" });
}

/** Waits for a value and reads it. `make` gives the program's object for a ref or an actor inside. */
export async function getValue(held: Held, patience: Patience, make: (session: Session, named: Named) => unknown): Promise<unknown> {
  const { session, entry } = held;
  entry.holds++; // the program may drop its ref meanwhile
  try {
    if (!entry.value) await session.until("value", entry, patience);
    const parts = session.read(entry.value ?? new Uint8Array());
    const value = unpack(parts instanceof Promise ? await parts : parts, (named) => make(session, named));
    return held.read ? held.read(value) : value;
  } finally {
    session.release(entry);
  }
}
