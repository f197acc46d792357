// Hand-written codecs for the messages that every call needs. The protobuf library uses reflection, and takes several
// times as long. The schemas are in proto/mobula/v1.

import { FIELD_BYTES, NOTHING, Reader, Writer } from "./fields.js";
import type { Trace } from "./tracing.js";
import type { Packed } from "./values/write.js";

const REFS_PER_FRAME = 50_000;
const TASK_BYTES = 16; // of the 20 of an object's id: those of the task that makes it

/**
 * The node's number of a task that it has given to this process, as it is encoded: numbers of 64 bits are more than
 * JavaScript counts.
 */
export type TaskNumber = Uint8Array;

/** What is said of a call, but for its number and its id. */
export interface Call {
  /** The encoded arguments. */
  readonly args: Uint8Array;
  readonly refArgs: readonly { readonly position: number; readonly objectId: Uint8Array }[];
  /** The names of the last arguments, if these go by name. */
  readonly keywords: readonly string[] | undefined;
  /** The handle of the actor, for a call of a method. */
  readonly actor: Uint8Array | undefined;
  readonly timeoutNs: number;
  /** What joins the spans of the call with those of the caller; mostly empty. */
  readonly trace: Trace;
}

/**
 * Encodes the Submit of a call whose result has the id `result`. `parent` is the number of the task that makes the
 * call, if one does.
 */
export function encodeSubmit(
  sequence: number,
  result: Uint8Array,
  template: number,
  { args, refArgs, keywords, actor, timeoutNs, trace }: Call,
  parent: TaskNumber | undefined,
): Uint8Array {
  const { traceparent, tracestate, baggage } = trace;
  const texts =
    3 * (traceparent.length + tracestate.length + baggage.length) +
    (keywords?.reduce((sum, name) => sum + FIELD_BYTES + 3 * name.length, 0) ?? 0);
  const message = new Writer(
    11 * FIELD_BYTES + texts + args.length + 2 * TASK_BYTES + refArgs.length * (20 + 3 * FIELD_BYTES),
  );
  message.uint(1, sequence);
  message.bytes(2, result, TASK_BYTES);
  message.uint(3, template);
  message.bytes(4, args);
  for (const { position, objectId } of refArgs) {
    const inner = new Writer(2 * FIELD_BYTES + 20);
    inner.uint(1, position);
    inner.bytes(2, objectId);
    message.bytes(5, inner.take());
  }
  if (actor) message.bytes(6, actor, TASK_BYTES);
  message.uint(7, timeoutNs);
  if (traceparent) message.bytes(8, Buffer.from(traceparent));
  if (tracestate) message.bytes(9, Buffer.from(tracestate));
  if (baggage) message.bytes(30, Buffer.from(baggage));
  if (parent) message.same(11, parent);
  if (keywords) for (const name of keywords) message.bytes(12, Buffer.from(name));
  return message.take();
}

/** Encodes the Release of objects, whose ids lie one after the other. */
export function encodeRelease(objectIds: Uint8Array): Uint8Array {
  const message = new Writer(FIELD_BYTES + objectIds.length);
  message.bytes(1, objectIds);
  return message.take();
}

/** Returns how long a value is when it goes inline, at most. */
export function sizeOf({ meta, buffers, refs }: Packed): number {
  return buffers.reduce(
    (sum, buffer) => sum + FIELD_BYTES + buffer.length,
    3 * FIELD_BYTES + meta.length + 20 * refs.length,
  );
}

/** Encodes a Value of the format MSGPACK. */
export function encodeValue({ meta, buffers, refs }: Packed): Uint8Array {
  const message = new Writer(sizeOf({ meta, buffers, refs }));
  message.uint(1, 1);
  message.bytes(2, meta);
  for (const buffer of buffers) message.bytes(3, buffer);
  if (refs.length > 0) message.bytes(4, Buffer.concat(refs));
  return message.take();
}

/** Encodes a Value of the format MSGPACK that lies in shared memory. */
export function encodePlaced(refs: readonly Uint8Array[], segment: number, size: number): Uint8Array {
  const block = new Writer(3 * FIELD_BYTES);
  block.uint(1, segment);
  block.uint(3, size);
  // an id of zeros refers the node to the stored layout
  const listed = refs.length > REFS_PER_FRAME ? Buffer.alloc(20) : Buffer.concat(refs);
  const message = new Writer(5 * FIELD_BYTES + listed.length);
  message.uint(1, 1);
  if (listed.length > 0) message.bytes(4, listed);
  message.bytes(5, block.take());
  return message.take();
}

/** What a Result says. The parts of a message that is read share its memory. */
export interface Outcome {
  sequence: number;
  index: number;
  objectId: Uint8Array;
  value: Uint8Array;
  overflowing?: boolean;
}

export function decodeResult(payload: Uint8Array): Outcome {
  const result: Outcome = { sequence: 0, index: 0, objectId: NOTHING, value: NOTHING };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) result.sequence = message.number;
    else if (message.field === 2) result.index = message.number;
    else if (message.field === 3) result.objectId = message.bytes;
    else if (message.field === 4) result.value = message.bytes;
    else if (message.field === 6) result.overflowing = message.number !== 0;
  }
  return result;
}

/** What a Value says: where it lies in shared memory, if it is not inline. */
export interface Value {
  format: number;
  meta: Uint8Array;
  buffers: Uint8Array[];
  refs: Uint8Array;
  block: { segment: number; offset: number; size: number } | undefined;
}

export function decodeValue(payload: Uint8Array): Value {
  const value: Value = { format: 0, meta: NOTHING, buffers: [], refs: NOTHING, block: undefined };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) value.format = message.number;
    else if (message.field === 2) value.meta = message.bytes;
    else if (message.field === 3) value.buffers.push(message.bytes);
    else if (message.field === 4) value.refs = message.bytes;
    else if (message.field === 5) value.block = decodeBlock(message.bytes);
  }
  return value;
}

function decodeBlock(payload: Uint8Array): { segment: number; offset: number; size: number } {
  const block = { segment: 0, offset: 0, size: 0 };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) block.segment = message.number;
    else if (message.field === 2) block.offset = message.number;
    else if (message.field === 3) block.size = message.number;
  }
  return block;
}
