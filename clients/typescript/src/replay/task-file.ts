// The file of a failed task. docs/internals/values.md specifies the format, which the Go and Python clients share.
import { createHash } from "node:crypto";
import { closeSync, fstatSync, mkdirSync, openSync, readSync, rmSync, statSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

import { ValueFormat } from "../gen/mobula/v1/value_pb.js";
import { invalid } from "../options.js";
import { lay, open } from "../values/stored.js";
import type { Packed } from "../values/write.js";

const FILES_MAX = 16; // for each job and directory
const BYTES_MAX = 256 << 20;
const MAGIC = "MOBULAT";
const VERSION = 1;
const [SIZE_AT, TASK_AT, CHECKSUM_AT, BODY_AT] = [8, 16, 32, 64];

/** The content of a file. Its ids are in hexadecimal. */
export interface SavedTask {
  readonly language: string;
  readonly function: string;
  readonly signature: string;
  readonly task: string;
  readonly job: string;
  readonly node: string;
  readonly attempt: number;
  readonly error: string;
  /** The argument list, and then a value for each position. */
  readonly values: readonly Packed[];
  /** The arguments that were refs. */
  readonly positions: readonly number[];
  readonly keywords: readonly string[];
  /** The schema with which the worker has converted the arguments; may be empty. */
  readonly schema: string;
}

/**
 * Returns the variable that makes a job's workers save failed tasks. A worker's directory may be temporary, so a local
 * driver resolves the path.
 */
export function saveVariables(isLocal: boolean): Record<string, string> {
  const directory = process.env.MOBULA_SAVE_FAILED_TASKS;
  return directory ? { MOBULA_SAVE_FAILED_TASKS: isLocal ? resolve(directory) : directory } : {};
}

/**
 * Writes a task to its job's first free file, and returns the path. If an earlier attempt has a file, it returns that
 * path instead.
 */
export function writeTask(directory: string, saved: SavedTask): string {
  const { start, body } = encode(saved);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (let number = 1; number <= FILES_MAX; number++) {
    const path = resolve(directory, `${saved.job}-${String(number).padStart(2, "0")}.task`);
    if (create(path, start, body) || hasTask(path, saved.task)) return path;
  }
  throw new Error(`its job already has ${FILES_MAX} files in ${directory}`);
}

/** Returns the bytes before and after the checksum. */
function encode(saved: SavedTask): { start: Uint8Array; body: Uint8Array[] } {
  if (saved.values.some(({ refs }) => refs.length > 0)) throw new Error("its arguments contain refs or actor handles");
  const values = saved.values.map(({ buffers }) => ({ format: ValueFormat.MSGPACK, buffers: buffers.length }));
  const buffers = saved.values.flatMap((value) => [value.meta, ...value.buffers]);
  const { size, parts } = lay({ meta: Buffer.from(JSON.stringify({ ...saved, values })), buffers, refs: [] });
  checkSize(BODY_AT + size);
  const start = Buffer.alloc(CHECKSUM_AT);
  start[start.write(MAGIC)] = VERSION;
  start.writeBigUInt64LE(BigInt(BODY_AT + size), SIZE_AT);
  start.write(saved.task, TASK_AT, "hex");
  const body = parts.flatMap(({ at, data }, i) => [
    data,
    new Uint8Array((parts[i + 1]?.at ?? size) - at - data.length),
  ]);
  return { start, body };
}

/** Throws if a file cannot have so many bytes. */
export function checkSize(bytes: number): void {
  if (bytes > BYTES_MAX) throw new Error(`its file would be larger than ${BYTES_MAX >> 20} MiB`);
}

function checksum(parts: readonly Uint8Array[]): Buffer {
  return parts.reduce((hash, part) => hash.update(part), createHash("sha256")).digest();
}

/** Writes a new file. It returns false if the file exists. */
function create(path: string, start: Uint8Array, body: readonly Uint8Array[]): boolean {
  let fd: number | undefined;
  try {
    fd = openSync(path, "wx", 0o600);
    for (const part of [start, checksum([start, ...body]), ...body]) writeFileSync(fd, part);
    return true;
  } catch (error) {
    if (fd !== undefined) rmSync(path);
    else if ((error as { code?: unknown }).code === "EEXIST") return false;
    throw error;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

/** Reports whether a file is complete and belongs to a task. */
function hasTask(path: string, task: string): boolean {
  try {
    const start = readUpTo(path, CHECKSUM_AT);
    return start.toString("hex", TASK_AT) === task && Number(start.readBigUInt64LE(SIZE_AT)) === statSync(path).size;
  } catch {
    return false;
  }
}

function readUpTo(path: string | URL, bytes: number): Buffer {
  const fd = openSync(path, "r");
  try {
    const data = Buffer.alloc(Math.min(bytes, fstatSync(fd).size));
    return data.subarray(0, readSync(fd, data));
  } finally {
    closeSync(fd);
  }
}

/** Returns the task in a file. It throws a MobulaError with code INVALID_ARGUMENT if the file is not valid. */
export function readTask(path: string | URL): SavedTask {
  const data = readUpTo(path, BYTES_MAX + 1);
  const refuse = (why: string) => invalid(`${path}: the file ${why}`);
  if (!MAGIC.startsWith(data.toString("latin1", 0, MAGIC.length))) throw refuse("is not a saved task");
  if (data.length < BODY_AT) throw refuse("is truncated");
  const [version, size, body] = [data[MAGIC.length], data.readBigUInt64LE(SIZE_AT), data.subarray(BODY_AT)];
  if (version !== VERSION)
    throw refuse(`has format ${version}, but this version of Mobula reads only format ${VERSION}`);
  if (data.length < size) throw refuse(`is truncated: it has ${data.length} of ${size} bytes`);
  const sum = checksum([data.subarray(0, CHECKSUM_AT), body]);
  if (!sum.equals(data.subarray(CHECKSUM_AT, BODY_AT))) throw refuse("is corrupt: its checksum does not match");
  try {
    return decode(body);
  } catch (error) {
    throw refuse(`is corrupt: ${(error as Error).message}`);
  }
}

function decode(body: Uint8Array): SavedTask {
  const whole = open(body);
  const description = JSON.parse(Buffer.from(whole.meta).toString()) as Omit<SavedTask, "values"> & {
    values: { buffers: number }[];
  };
  const { positions = [], keywords = [], schema = "" } = description;
  let at = 0;
  const values = description.values.map((value) => {
    // Each buffer is copied, because a function may use the whole ArrayBuffer of an argument.
    const [meta = new Uint8Array(), ...buffers] = whole.buffers
      .slice(at, at + 1 + value.buffers)
      .map((part) => new Uint8Array(part));
    at += 1 + value.buffers;
    return { meta, buffers, refs: [] };
  });
  if (at !== whole.buffers.length || values.length <= positions.length)
    throw new Error("its values do not match its description");
  return { ...description, positions, keywords, schema, values };
}
