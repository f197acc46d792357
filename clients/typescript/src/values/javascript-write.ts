import { types } from "node:util";

import { registeredName } from "../error-classes.js";
import { RemoteError } from "../errors.js";
import { codecOf, type NamedCodec } from "./codecs.js";
import { DEPTH, ERROR_CLASSES, Tag } from "./javascript.js";
import { Output, type Path, refusal, refusalOfInstance, refusalOfPrimitive } from "./output.js";
import { isDate, isError, isMap, isPlain, isRegExp, isSet } from "./realms.js";
import { Complex, Duration, Float, ProtobufMessage, Tensor, Time } from "./types.js";
import type { Names } from "./write.js";

const BUFFER_BYTES = 1024; // bytes and text of this size are kept in buffers

/** The buffers and refs of a value. Both forms use them, so that large data is sent once. */
export class Parts {
  readonly buffers: Uint8Array[] = [];
  readonly refs: Uint8Array[] = [];
  #numbers: Map<object | string, number> | undefined;
  #encoded: Map<object, unknown> | undefined;

  /** Returns what a codec makes of an instance. Both forms get the same result, so that they share its buffers. */
  encoded(value: object, codec: NamedCodec, path: Path): unknown {
    this.#encoded ??= new Map();
    try {
      if (!this.#encoded.has(value)) this.#encoded.set(value, codec.encode(value));
    } catch (cause) {
      throw Object.assign(refusal(path, `a ${codec.className}`, `its codec has failed: ${(cause as Error)?.message}`), {
        cause,
      });
    }
    return this.#encoded.get(value);
  }

  /** Adds a buffer with the data of `source`, and returns its number. */
  addBuffer(source: object | string, data: Uint8Array): number {
    return this.#note(source, this.buffers.push(data) - 1);
  }

  /** Adds the id of the ref or the actor handle `source`, and returns its number. */
  addRef(source: object, id: Uint8Array): number {
    return this.#note(source, this.refs.push(id) - 1);
  }

  /** Returns the number of the buffer or the ref that was added for `source`. */
  numberOf(source: object | string): number | undefined {
    return this.#numbers?.get(source);
  }

  #note(source: object | string, number: number): number {
    this.#numbers ??= new Map();
    this.#numbers.set(source, number);
    return number;
  }
}

/**
 * Returns the JavaScript form of a value. It throws a MobulaError with code BAD_VALUE for functions, symbols and
 * instances of classes without a codec.
 */
export function writeJavaScript(value: unknown, parts: Parts, names: Names, root: string): Uint8Array {
  const writer = new Writer(parts, names, root, new Set());
  const form = writer.whole(value);
  // Only a walk of the whole value shows which ArrayBuffers are shared.
  const shared = writer.sharedMemory();
  return shared.size === 0 ? form : new Writer(parts, names, root, shared).whole(value);
}

/**
 * Returns the names of the fields that an error has in addition to those of every error. A DOMException inherits its
 * `code`.
 */
export function errorFields(error: object): string[] {
  const names = new Set(Object.keys(error));
  if ("code" in error) names.add("code");
  return [...names].filter((name) => !["name", "message", "stack", "cause"].includes(name));
}

class Writer {
  readonly #out = new Output();
  readonly #parts: Parts;
  readonly #names: Names;
  readonly #path: Path;
  readonly #shared: ReadonlySet<ArrayBufferLike>;
  readonly #seen = new Map<object, number>();
  readonly #keys = new Map<string, number>();
  readonly #encoding: object[] = []; // the instances whose encoded values the place lies in
  readonly #memory = new Map<ArrayBufferLike, { users: number; isWhole: boolean }>();

  /** Views of the ArrayBuffers in `shared` are written as views. Any other view is written with its own bytes only. */
  constructor(parts: Parts, names: Names, root: string, shared: ReadonlySet<ArrayBufferLike>) {
    this.#parts = parts;
    this.#names = names;
    this.#path = [root];
    this.#shared = shared;
  }

  whole(value: unknown): Uint8Array {
    this.#item(value);
    return this.#out.take();
  }

  /**
   * Returns the ArrayBuffers that several items use, and that one of them covers. To share these adds no bytes to the
   * value.
   */
  sharedMemory(): Set<ArrayBufferLike> {
    const shared = new Set<ArrayBufferLike>();
    for (const [memory, { users, isWhole }] of this.#memory) if (users > 1 && isWhole) shared.add(memory);
    return shared;
  }

  #item(value: unknown): void {
    switch (typeof value) {
      case "undefined":
        return this.#out.byte(Tag.UNDEFINED);
      case "boolean":
        return this.#out.byte(value ? Tag.TRUE : Tag.FALSE);
      case "number":
        return this.#number(value);
      case "bigint":
        return this.#tagged(Tag.BIGINT, value.toString(16));
      case "string":
        return this.#text(value);
      case "object":
        return value === null ? this.#out.byte(Tag.NULL) : this.#object(value);
      default:
        throw refusalOfPrimitive(this.#path, value);
    }
  }

  #tagged(tag: number, ...items: unknown[]): void {
    this.#out.byte(tag);
    for (const item of items) this.#item(item);
  }

  #child(step: string | number, value: unknown): void {
    this.#path.push(step);
    this.#item(value);
    this.#path.pop();
  }

  #object(value: object): void {
    if (value instanceof Float) return this.#number(value.bits === 32 ? Math.fround(value.value) : value.value);
    const seen = this.#seen.get(value);
    if (seen !== undefined && this.#encoding.includes(value))
      throw refusal(this.#path, "an instance that its codec encodes as itself", "break the cycle");
    if (seen !== undefined) return this.#tagged(Tag.SEEN, seen);
    this.#seen.set(value, this.#seen.size);
    const named = this.#names(value);
    if (named)
      return this.#tagged(Tag.REF, this.#parts.numberOf(value) ?? this.#parts.addRef(value, named.id), named.className);
    const codec = codecOf(value);
    if (codec) return this.#instance(value, codec);
    if (!this.#container(value) && !this.#leaf(value)) throw refusalOfInstance(this.#path, value);
  }

  #instance(value: object, codec: NamedCodec): void {
    if (this.#path.length > DEPTH) throw refusal(this.#path, `nested deeper than ${DEPTH} levels`, "flatten it");
    this.#tagged(Tag.ENCODED, codec.name);
    this.#encoding.push(value);
    try {
      this.#child("<encoded>", this.#parts.encoded(value, codec, this.#path));
    } finally {
      this.#encoding.pop();
    }
  }

  /** Writes an object that holds other values; false if it is none. */
  #container(value: object): boolean {
    if (!(isPlain(value) || Array.isArray(value) || isMap(value) || isSet(value) || isError(value))) return false;
    if (this.#path.length > DEPTH) throw refusal(this.#path, `nested deeper than ${DEPTH} levels`, "flatten it");
    if (Array.isArray(value)) this.#array(value);
    else if (isMap(value)) this.#map(value);
    else if (isSet(value)) this.#list(Tag.SET, [...value]);
    else if (isError(value)) this.#error(value);
    else {
      this.#out.byte(Tag.OBJECT);
      this.#properties(value);
    }
    return true;
  }

  /** Writes an object that holds no other values; false if it is none. */
  #leaf(value: object): boolean {
    if (ArrayBuffer.isView(value)) this.#view(value);
    else if (types.isAnyArrayBuffer(value)) this.#binary(value, value[Symbol.toStringTag], new Uint8Array(value));
    else if (value instanceof Time) this.#tagged(Tag.TIME, value.getTime(), value.nanoseconds);
    else if (isDate(value)) this.#tagged(Tag.DATE, value.getTime());
    else if (isRegExp(value)) this.#tagged(Tag.REGEXP, value.source, value.flags);
    else if (types.isBoxedPrimitive(value)) this.#tagged(Tag.BOXED, value.valueOf());
    else if (value instanceof Duration) this.#tagged(Tag.DURATION, value.nanoseconds);
    else if (value instanceof Complex) this.#tagged(Tag.COMPLEX, value.real, value.imaginary, value.bits);
    else if (value instanceof Tensor) {
      this.#tagged(Tag.TENSOR, value.dtype, value.shape.length, ...value.shape);
      this.#bytes(value, value.data);
    } else if (value instanceof ProtobufMessage) {
      this.#tagged(Tag.PROTOBUF, value.typeName);
      this.#bytes(value, value.data);
    } else return false;
    return true;
  }

  #array(values: readonly unknown[]): void {
    if (Object.values(values).length === values.length && !hasHoles(values)) return this.#list(Tag.ARRAY, values);
    this.#tagged(Tag.SPARSE, values.length);
    this.#properties(values);
  }

  #list(tag: number, values: readonly unknown[]): void {
    this.#out.byte(tag);
    for (let i = 0; i < values.length; i++) this.#child(i, values[i]);
    this.#out.byte(Tag.END);
  }

  #map(map: ReadonlyMap<unknown, unknown>): void {
    this.#out.byte(Tag.MAP);
    for (const [key, value] of map) {
      this.#child("<a key>", key);
      this.#child(typeof key === "object" ? "<a value>" : String(key), value);
    }
    this.#out.byte(Tag.END);
  }

  #properties(object: object): void {
    for (const key of Object.keys(object)) this.#property(object, key);
    this.#out.byte(Tag.END);
  }

  /** Writes a key and its value. A key that occurred before is written as its number. */
  #property(object: object, key: string): void {
    const number = this.#keys.get(key);
    if (number === undefined) this.#keys.set(key, this.#keys.size);
    this.#item(number ?? key);
    this.#child(key, (object as Record<string, unknown>)[key]);
  }

  #error(error: Error): void {
    const name = String(error.name);
    const hasOnlyName = error instanceof RemoteError && !(error instanceof AggregateError);
    const builtIn = !hasOnlyName && ERROR_CLASSES.has(name) ? name : undefined;
    const className = error.constructor === ERROR_CLASSES.get(name) ? builtIn : (registeredName(error) ?? builtIn);
    this.#tagged(
      Tag.ERROR,
      className,
      name,
      String(error.message),
      typeof error.stack === "string" ? error.stack : undefined,
    );
    const hidden = ["cause", "errors"].filter((key) => Object.hasOwn(error, key));
    for (const keys of [hidden, errorFields(error)]) {
      for (const key of keys) this.#optionalProperty(error, key);
      this.#out.byte(Tag.END);
    }
  }

  /**
   * Writes a property, or nothing if it cannot be sent. Errors often refer to sockets and callbacks, and those must not
   * prevent the report.
   */
  #optionalProperty(object: object, key: string): void {
    const [length, depth, seen, keys] = [this.#out.length, this.#path.length, this.#seen.size, this.#keys.size];
    try {
      this.#property(object, key);
    } catch {
      this.#out.length = length;
      this.#path.length = depth;
      truncate(this.#seen, seen);
      truncate(this.#keys, keys);
    }
  }

  #view(view: ArrayBufferView): void {
    const { buffer, byteOffset, byteLength } = view;
    const kind = Buffer.isBuffer(view) ? "Buffer" : (view as Uint8Array)[Symbol.toStringTag];
    if (this.#shared.has(buffer)) this.#tagged(Tag.VIEW, kind, buffer, byteOffset, byteLength);
    else this.#binary(view, kind, new Uint8Array(buffer, byteOffset, byteLength));
  }

  #binary(source: object, kind: string, data: Uint8Array): void {
    const { users = 0, isWhole = false } = this.#memory.get(data.buffer) ?? {};
    this.#memory.set(data.buffer, { users: users + 1, isWhole: isWhole || data.length === data.buffer.byteLength });
    this.#tagged(Tag.BINARY, kind);
    this.#bytes(source, data);
  }

  /** Writes twice the length and then the bytes, or twice the number of a buffer plus one. */
  #bytes(source: object | string, data: Uint8Array): void {
    if (data.length >= BUFFER_BYTES)
      return this.#uvarint(2 * (this.#parts.numberOf(source) ?? this.#parts.addBuffer(source, data)) + 1);
    this.#uvarint(2 * data.length);
    this.#out.raw(data);
  }

  #text(value: string): void {
    if (!value.isWellFormed()) {
      this.#out.byte(Tag.UTF16);
      return this.#bytes(value, Buffer.from(value, "utf16le"));
    }
    this.#out.byte(Tag.TEXT);
    const length = Buffer.byteLength(value);
    if (length >= BUFFER_BYTES)
      return this.#uvarint(2 * (this.#parts.numberOf(value) ?? this.#parts.addBuffer(value, Buffer.from(value))) + 1);
    this.#uvarint(2 * length);
    const at = this.#out.grow(length);
    this.#out.data.write(value, at, "utf8");
  }

  #number(value: number): void {
    if (Number.isSafeInteger(value) && (value > 0 || Object.is(value, 0))) {
      this.#out.byte(Tag.UINT);
      return this.#uvarint(value);
    }
    this.#out.byte(Tag.FLOAT);
    const at = this.#out.grow(8);
    this.#out.data.writeDoubleLE(value, at);
  }

  #uvarint(value: number): void {
    let n = value;
    for (; n >= 0x80; n = Math.floor(n / 0x80)) this.#out.byte((n % 0x80) | 0x80);
    this.#out.byte(n);
  }
}

function hasHoles(values: readonly unknown[]): boolean {
  for (let i = 0; i < values.length; i++) if (values[i] === undefined && !(i in values)) return true;
  return false;
}

/** Removes the entries whose numbers are `size` or more. */
function truncate<K>(numbers: Map<K, number>, size: number): void {
  if (numbers.size > size) for (const [key, number] of numbers) if (number >= size) numbers.delete(key);
}
