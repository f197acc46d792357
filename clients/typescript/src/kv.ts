// The cluster's key-value table. The control plane stores it, so it is for small values such as settings and addresses.

import { session } from "./calls.js";
import { MobulaError } from "./errors.js";
import { KeyValue_Op, type KeyValueEntry } from "./gen/mobula/v1/session_pb.js";
import { invalid, refuseUnknown, whole } from "./options.js";
import type { WaitOptions } from "./session.js";

const KEYS = 10_000; // the node cuts a longer list
// With its key, a value must fit a frame.
const VALUE_BYTES = 1_000_000; // limits.md: keyValue
const RESERVED = "mobula.dev/"; // the node lets a client name the namespace of a library, such as Serve's

/** The value of a key. */
export interface Entry {
  readonly value: Buffer;
  /** The number of writes of the key so far. */
  readonly version: number;
}

/** Options of every access to the table. */
export interface Options extends WaitOptions {
  /** The namespace of the key; by default that of the program. It may not begin with "mobula.dev/". */
  readonly namespace?: string;
}

/** Returns the entry of a key, or undefined if there is none. It sees every write that has resolved before. */
export async function get(key: string, options: Options = {}): Promise<Entry | undefined> {
  const [entry] = await access({ op: KeyValue_Op.GET, key }, options);
  return entry && { value: Buffer.from(entry.value), version: Number(entry.version) };
}

/**
 * Writes a key, and returns its new version. A string is written as UTF-8. With `ifVersion`, it rejects with
 * ALREADY_EXISTS if the key has another version. Version 0 means that the key does not exist.
 */
export async function put(
  key: string,
  value: string | Uint8Array,
  options: Options & { readonly ifVersion?: number } = {},
): Promise<number> {
  const { ifVersion, ...rest } = options;
  if (!(value instanceof Uint8Array || isText(value)))
    throw new TypeError("a value must be a Uint8Array or a well-formed string");
  const bytes = Buffer.from(value);
  if (bytes.length > VALUE_BYTES) throw invalid(`the value has ${bytes.length} bytes, and the limit is ${VALUE_BYTES}`);
  const op =
    ifVersion === undefined
      ? KeyValue_Op.PUT
      : ifVersion === 0
        ? KeyValue_Op.PUT_IF_ABSENT
        : KeyValue_Op.COMPARE_AND_SET;
  const [entry] = await access({ op, key, value: bytes, version: whole("ifVersion", ifVersion ?? 0) }, rest);
  return Number(entry?.version);
}

/** Deletes a key, and reports whether it existed. */
async function remove(key: string, options: Options = {}): Promise<boolean> {
  try {
    await access({ op: KeyValue_Op.DELETE, key }, options);
    return true;
  } catch (error) {
    if (error instanceof MobulaError && error.code === "NOT_FOUND") return false;
    throw error;
  }
}

export { remove as delete };

/** Returns the keys that begin with a prefix, in order. It rejects if there are 10,000 or more. */
export async function list(prefix = "", options: Options = {}): Promise<string[]> {
  const entries = await access({ op: KeyValue_Op.LIST, key: prefix }, options);
  if (entries.length >= KEYS) throw invalid(`at least ${KEYS} keys begin with "${prefix}": use a longer prefix`);
  return entries.map(({ key }) => key);
}

async function access(
  request: { op: KeyValue_Op; key: string; value?: Uint8Array; version?: bigint },
  options: Options,
): Promise<KeyValueEntry[]> {
  refuseUnknown(options, ["namespace", "signal", "timeoutMs"]);
  if (!isText(request.key)) throw new TypeError("a key must be a well-formed string");
  const { namespace = "", ...limits } = options;
  if (namespace.startsWith(RESERVED))
    throw invalid(`the namespaces that begin with "${RESERVED}" are reserved for Mobula`);
  limits.signal?.throwIfAborted();
  return (await session().query({ case: "keyValue", value: { ...request, namespace } }, limits)).entries;
}

function isText(value: unknown): boolean {
  return typeof value === "string" && value.isWellFormed();
}
