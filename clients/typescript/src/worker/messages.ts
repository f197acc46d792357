// Hand-written codecs for the worker's messages that every task needs, like those in wire.ts.

import { FIELD_BYTES, NOTHING, Reader, Writer } from "../fields.js";
import type { TaskNumber } from "../wire.js";

/** An argument that was a ref, with its value. */
export interface Resolved {
  position: number;
  value: Uint8Array;
  objectId: Uint8Array;
}

/** A decoded Execute frame: a task for this process. */
export interface Execute {
  task: TaskNumber;
  lane: number;
  template: number;
  taskId: Uint8Array;
  attempt: number;
  args: Uint8Array;
  readonly resolved: Resolved[];
  actorId: Uint8Array;
  timeoutNs: number;
  traceparent: string;
  tracestate: string;
  baggage: string;
  /** How long the task waited at the node. */
  queuedNs: number;
  /** When the node sent the task; 0 unless it is traced. */
  sentUnixNs: number;
  readonly keywords: string[];
  /** Positions in the node's list of GPUs. */
  gpus: readonly number[];
  /** The state that a restarted actor has saved. */
  checkpoint: Resolved | undefined;
  /** Whether the task may start only with a permit. */
  needsPermit: boolean;
  /** Whether the node must be told when the function starts. */
  reportStart: boolean;
}

export function decodeExecute(payload: Uint8Array): Execute {
  const execute: Execute = {
    task: NOTHING,
    lane: 0,
    template: 0,
    taskId: NOTHING,
    attempt: 0,
    args: NOTHING,
    resolved: [],
    actorId: NOTHING,
    timeoutNs: 0,
    traceparent: "",
    tracestate: "",
    baggage: "",
    queuedNs: 0,
    sentUnixNs: 0,
    keywords: [],
    gpus: [],
    checkpoint: undefined,
    needsPermit: false,
    reportStart: false,
  };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) execute.task = message.encoded;
    else if (message.field === 2) execute.lane = message.number;
    else if (message.field === 3) execute.template = message.number;
    else if (message.field === 4) execute.taskId = message.bytes;
    else if (message.field === 5) execute.attempt = message.number;
    else if (message.field === 6) execute.args = message.bytes;
    else if (message.field === 7) execute.resolved.push(decodeResolved(message.bytes));
    else if (message.field === 8) execute.actorId = message.bytes;
    else if (message.field === 10) execute.timeoutNs = message.number;
    else if (message.field === 11) execute.traceparent = message.text;
    else if (message.field === 12) execute.tracestate = message.text;
    else if (message.field === 17) execute.queuedNs = message.number;
    else if (message.field === 30) execute.baggage = message.text;
    else if (message.field === 31) execute.sentUnixNs = message.number;
    else if (message.field === 14) execute.gpus = new Reader(message.bytes).packed();
    else if (message.field === 15) execute.keywords.push(message.text);
    else if (message.field === 18) execute.checkpoint = decodeResolved(message.bytes);
    else if (message.field === 19) execute.needsPermit = message.number !== 0;
    else if (message.field === 70) execute.reportStart = message.number !== 0;
  }
  return execute;
}

function decodeResolved(payload: Uint8Array): Resolved {
  const resolved: Resolved = { position: 0, value: NOTHING, objectId: NOTHING };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) resolved.position = message.number;
    else if (message.field === 2) resolved.value = message.bytes;
    else if (message.field === 3) resolved.objectId = message.bytes;
  }
  return resolved;
}

/** The outcome of a task. */
export interface TaskOutcome {
  /** Its encoded results, or the error. */
  readonly results: readonly Uint8Array[];
  readonly failed: boolean;
  readonly runNs: number;
  /** How long a traced task waited in this process. */
  readonly waitedNs?: number;
  readonly exitActor?: boolean;
  readonly exitWorker?: boolean;
  /** The names of the errors, which the caller's retry options may match. */
  readonly errorNames?: readonly string[];
}

export function encodeDone(
  task: TaskNumber,
  { results, failed, runNs, waitedNs, exitActor, exitWorker, errorNames = [] }: TaskOutcome,
): Uint8Array {
  const names = errorNames.map((name) => Buffer.from(name));
  const message = new Writer(
    [...results, ...names].reduce((sum, part) => sum + FIELD_BYTES + part.length, 7 * FIELD_BYTES),
  );
  message.same(1, task);
  for (const result of results) message.bytes(2, result);
  if (failed) message.uint(3, 1);
  message.uint(4, Math.max(1, Math.round(runNs)));
  if (exitActor) message.uint(5, 1);
  for (const name of names) message.bytes(6, name);
  if (exitWorker) message.uint(7, 1);
  if (waitedNs) message.uint(30, waitedNs);
  return message.take();
}

export function encodeYield(task: TaskNumber, index: number, value: Uint8Array): Uint8Array {
  const message = new Writer(4 * FIELD_BYTES + value.length);
  message.same(1, task);
  message.uint(2, index);
  message.bytes(3, value);
  return message.take();
}

/**
 * Encodes the Blocked frame of a task. It names the objects if the task has requested them and waits for nothing else.
 */
export function encodeBlocked(
  task: TaskNumber,
  returned: readonly TaskNumber[],
  asked: Uint8Array | undefined,
): Uint8Array {
  const message = new Writer(4 * FIELD_BYTES + returned.length * FIELD_BYTES + (asked?.length ?? 0));
  message.same(1, task);
  for (const one of returned) message.same(2, one);
  if (asked) {
    const inner = new Writer(FIELD_BYTES + asked.length);
    inner.bytes(1, asked);
    message.bytes(4, inner.take());
  }
  return message.take();
}

export function encodeUnblocked(task: TaskNumber, started = false): Uint8Array {
  const message = new Writer(2 * FIELD_BYTES);
  message.same(1, task);
  if (started) message.uint(2, 1);
  return message.take();
}

export function encodeRevoked(lane: number, returned: readonly TaskNumber[]): Uint8Array {
  const message = new Writer((1 + returned.length) * FIELD_BYTES);
  message.uint(1, lane);
  for (const one of returned) message.same(2, one);
  return message.take();
}

/** Decodes a CancelTask frame: the task's number, the reason, and whether another attempt has won. */
export function decodeCancelTask(payload: Uint8Array): { task: TaskNumber; reason: string; superseded: boolean } {
  const cancel = { task: NOTHING, reason: "", superseded: false };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 1) cancel.task = message.encoded;
    else if (message.field === 2) cancel.reason = message.text;
    else if (message.field === 3) cancel.superseded = message.number !== 0;
  }
  return cancel;
}
