import { adopt } from "./adoption.js";
import type { Entry } from "./entry.js";
import { MobulaError } from "./errors.js";
import type { Language } from "./gen/mobula/v1/task_pb.js";
import { misplacedInJson } from "./json.js";
import { noteResult } from "./modules.js";
import { countdown, type Session, type TemplateInit, type WaitOptions } from "./session.js";
import { unpack, unpackPortable } from "./values/read.js";
import { type Named, type Packed, pack } from "./values/write.js";

/** The class of an actor, as far as its callers know it. */
export interface ActorKind {
  readonly className: string;
  readonly language: Language;
  /** The templates of its methods, by name and options. */
  readonly methods: Map<string, TemplateInit>;
  /** Returns the signature that callers expect of a method. */
  contract?: (method: string) => string;
}

/** The state of a ref or an actor handle. */
export interface Held {
  readonly session: Session;
  readonly entry: Entry;
  readonly actor?: ActorKind;
  /** Converts the value to the ref's declared type. */
  read?: ((value: unknown) => unknown) | undefined;
  /**
   * Converts the value to the type of the parameter that took the ref. Unlike `read`, it gets a value from TypeScript
   * exactly as it was sent.
   */
  fit?: (value: unknown) => unknown;
}

/** The state of handles and streams. A ref stores its state itself, because most programs create many refs. */
const behind = new WeakMap<object, Held>();
let behindRef: (object: object) => Held | undefined;

declare const type: unique symbol;

/**
 * The result of a call, or a value that was put. It may not be ready yet, and it may be an error. The value is kept for
 * as long as a ref to it exists.
 */
export class Ref<T> {
  declare readonly [type]: T;
  readonly #held: Held;

  static {
    behindRef = (object) => (#held in object ? object.#held : undefined);
  }

  constructor(held: Held) {
    this.#held = held;
    held.session.releaseWhenCollected(this, held.entry);
  }

  /** The object's id in hexadecimal. */
  get id(): string {
    return Buffer.from(heldBy(this).entry.id).toString("hex");
  }

  /** A ref in JSON is usually a mistake, so this emits a warning, and returns a text that says how to get the value. */
  toJSON(): string {
    return misplacedInJson("Ref", "await mobula.get(ref), or use .call() instead of .remote()", this.toJSON);
  }
}

/** Ties the hold on an entry to the lifetime of `owner`. */
export function hold(owner: object, held: Held): void {
  behind.set(owner, held);
  held.session.releaseWhenCollected(owner, held.entry);
}

/** Returns the state of a ref or a handle. */
export function heldBy(owner: object): Held {
  const held = behindRef(owner) ?? behind.get(owner);
  if (held) return held;
  throw new TypeError("this is neither a ref nor an actor");
}

/** Packs a value with `write`, and lists the objects that it refers to. */
export function packFor(
  session: Session,
  value: unknown,
  root?: string,
  write = pack,
): { packed: Packed; uses: Entry[] } {
  const uses: Entry[] = [];
  const names = (object: object): Named | undefined => {
    const held = behindRef(object) ?? behind.get(object);
    if (!held) return undefined;
    const entry = use(session, held);
    uses.push(entry);
    return { id: entry.id, className: held.actor?.className };
  };
  return { packed: write(value, names, root), uses };
}

/** Returns the entry of a ref or an actor that is used in a call. It throws if the session cannot use it. */
export function use(session: Session, held: Held): Entry {
  held.session.unread.ignore(held.entry); // whoever gets the ref gets its error too
  if (held.session === session) return held.entry;
  if (session.driver && session.driver === held.session.driver) {
    if (held.session.ended && !(held.actor && session.welcome.adopts)) held.session.admit(); // throws
    return adopt(session, held.entry, held.session);
  }
  throw new MobulaError(
    "INVALID_ARGUMENT",
    "a ref or an actor belongs to an earlier session, or to the top level of the driver's module",
    {
      execution: "not executed",
    },
  );
}

/** Returns the session through which an actor is reached now. */
export function currentSession({ session }: Held): Session {
  return session.driver?.current ?? session;
}

/** Waits for a value and reads it. `make` gives the program's object for a ref or an actor inside. */
export async function getValue(
  held: Held,
  options: WaitOptions,
  make: (session: Session, named: Named) => unknown,
): Promise<unknown> {
  const { session, entry } = held;
  entry.holds++; // the program may drop its ref meanwhile
  session.unread.beginWait(entry);
  try {
    const left = session.relay && countdown(options);
    if (!entry.value) await session.until("value", entry, options);
    session.unread.read(entry);
    noteResult();
    const parts = session.read(entry.value ?? new Uint8Array(), left?.());
    const value = (held.read ? unpackPortable : unpack)(parts instanceof Promise ? await parts : parts, (named) =>
      make(session, named),
    );
    const convert = held.read ?? held.fit;
    return convert ? convert(value) : value;
  } finally {
    session.unread.endWait(entry);
    session.release(entry);
  }
}
