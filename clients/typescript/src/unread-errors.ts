// Reports the error of a call if its ref is dropped, or the session is closed, before the error is read.
//
// One failure can be the error of many objects: of several results, of the tasks that take them as arguments, and of
// all calls of a dead actor. It is reported at most once, and not at all if the program has read one of those errors.

import { create, fromBinary } from "@bufbuild/protobuf";

import type { Entry } from "./entry.js";
import type { Notice } from "./gen/mobula/v1/session_pb.js";
import { ErrorKind, ErrorReason, type ErrorValue, ErrorValueSchema, ValueFormat } from "./gen/mobula/v1/value_pb.js";
import { decodeValue } from "./wire.js";

const FORMAT_TAG = 0x08;
/** How many unread errors, and how many settled failures, are remembered. */
const REMEMBERED_MAX = 10_000;
/** At most this many errors are reported within WINDOW_MS. */
const WARNINGS_MAX = 10;
const WINDOW_MS = 5_000;
/** An unread error causes a garbage collection after this time, because an idle program never finds dropped refs. */
const COLLECT_DELAY_MS = 1_000;
const COLLECT_INTERVAL_MS = 30_000; // the least time between two such collections
const REQUESTED = [
  ErrorKind.CANCELLED,
  ErrorKind.DEADLINE_EXCEEDED,
  ErrorKind.SESSION_CLOSED,
  ErrorKind.PLACEMENT_GROUP_REMOVED,
  ErrorKind.ALREADY_EXISTS,
];

/** Reports whether an encoded value is an error. The format is its first field. */
export function isEncodedError(value: Uint8Array | undefined): value is Uint8Array {
  return value?.[0] === FORMAT_TAG && value[1] === ValueFormat.ERROR;
}

/** The errors of one session's calls that the program has not read. */
export class UnreadErrors {
  readonly #collectGarbage: () => void;
  readonly #held = new Map<Entry, ErrorValue>();
  readonly #settled = new Set<string>(); // the failures that were read or reported, oldest first
  #collector: NodeJS.Timeout | undefined;
  #collectedAt = -Infinity;
  #window = -Infinity; // when the first of the counted warnings was given
  #warnings = 0;

  constructor(collectGarbage: () => void) {
    this.#collectGarbage = collectGarbage;
  }

  /** Takes the encoded result of a call. */
  arrived(entry: Entry, value: Uint8Array): void {
    if (!isEncodedError(value)) return;
    const interest = entry.readers ? "read" : entry.interest;
    if (interest === "elsewhere") return;
    const error = originOf(value);
    if (interest === "read") this.#settle(error);
    else if (entry.holds <= 0) this.#abandon(error);
    else if (isUnexpected(error) && this.#held.size < REMEMBERED_MAX) {
      this.#held.set(entry, error);
      const delay = Math.max(COLLECT_DELAY_MS, this.#collectedAt + COLLECT_INTERVAL_MS - performance.now());
      this.#collector ??= setTimeout(() => this.#collect(), delay).unref();
    }
  }

  /** Takes the node's warning of a failed constructor, whose source is the actor. */
  constructorFailed({ source, lines }: Notice): void {
    this.#abandon(
      create(ErrorValueSchema, {
        kind: ErrorKind.ACTOR_DIED,
        reason: ErrorReason.ACTOR_CREATION_FAILED,
        actorId: Buffer.from(source, "hex"),
        message: lines.join("\n"),
      }),
    );
  }

  /** Records that a get waits for an object. An error that arrives before `endWait` counts as read. */
  beginWait(entry: Entry): void {
    entry.readers = (entry.readers ?? 0) + 1;
  }

  /** Records that a get has stopped waiting, with or without the outcome. */
  endWait(entry: Entry): void {
    entry.readers = (entry.readers ?? 1) - 1;
  }

  /** Records that the program reads the outcome of an object, now or when it arrives. */
  read(entry: Entry): void {
    if (entry.submitted || !entry.ready) entry.interest = "read";
    else if (isEncodedError(entry.value)) {
      this.#held.delete(entry);
      this.#settle(originOf(entry.value));
    }
  }

  /** Keeps the error of an object from being reported. */
  ignore(entry: Entry): void {
    if (entry.submitted || !entry.ready) entry.interest ??= "elsewhere";
    else this.#held.delete(entry);
  }

  /** Reports the error of an object that this process no longer holds, if it is unread. */
  released(entry: Entry): void {
    const error = this.#held.size > 0 ? this.#held.get(entry) : undefined;
    if (!error) return;
    this.#held.delete(entry);
    this.#abandon(error);
  }

  /** Reports all unread errors. A program cannot choose when its refs are collected, so it may have dropped them. */
  close(): void {
    clearTimeout(this.#collector);
    for (const entry of [...this.#held.keys()]) this.released(entry);
  }

  #collect(): void {
    this.#collector = undefined;
    if (this.#held.size === 0) return;
    this.#collectedAt = performance.now();
    this.#collectGarbage();
  }

  /** Records that a failure needs no further report, and returns whether that is new. */
  #settle({ kind, actorId, taskId }: ErrorValue): boolean {
    const key = Buffer.from(kind === ErrorKind.ACTOR_DIED ? actorId : taskId).toString("hex");
    if (this.#settled.has(key)) return false;
    if (key) this.#settled.add(key);
    if (this.#settled.size > REMEMBERED_MAX) this.#settled.delete(this.#settled.values().next().value as string);
    return true;
  }

  #abandon(error: ErrorValue): void {
    if (process.env.MOBULA_IGNORE_UNHANDLED_ERRORS === "1" || !isUnexpected(error) || !this.#settle(error)) return;
    if (performance.now() - this.#window > WINDOW_MS) [this.#window, this.#warnings] = [performance.now(), 0];
    if (++this.#warnings > WARNINGS_MAX) return;
    const what = error.function ? `${error.function}: ${error.message}` : error.message;
    const text = `${what}\n${error.stack || error.cause?.stack || ""}`.trimEnd();
    process.stderr.write(`mobula: Unhandled error (suppress with 'MOBULA_IGNORE_UNHANDLED_ERRORS=1'): ${text}\n`);
    if (this.#warnings === WARNINGS_MAX)
      process.stderr.write(`mobula: Further unhandled errors in the next ${WINDOW_MS / 1000} seconds are not shown.\n`);
  }
}

function originOf(value: Uint8Array): ErrorValue {
  return origin(fromBinary(ErrorValueSchema, decodeValue(value).meta));
}

/** Returns the error that an error passes on from a failed argument, or else the error itself. */
function origin(error: ErrorValue): ErrorValue {
  return error.reason === ErrorReason.ARGUMENT_FAILED && error.cause ? origin(error.cause) : error;
}

/** Reports whether no program has asked for an error, as one does with a cancellation or a kill. */
function isUnexpected({ kind, reason, cause }: ErrorValue): boolean {
  if (kind !== ErrorKind.ACTOR_DIED && kind !== ErrorKind.ACTOR_UNAVAILABLE) return !REQUESTED.includes(kind);
  if (reason === ErrorReason.ACTOR_CREATION_FAILED) return !cause || isUnexpected(origin(cause));
  return reason === ErrorReason.ACTOR_PROCESS_DIED;
}
