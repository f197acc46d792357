import { types } from "node:util";

import { MobulaError } from "../errors.js";
import { codecOf } from "./codecs.js";
import { DEPTH, MARKER, NOT_PORTABLE } from "./javascript.js";
import { Parts, writeJavaScript } from "./javascript-write.js";
import { describe, Output, type Path, refusal, refusalOfInstance, refusalOfPrimitive } from "./output.js";
import { isBytes, isDate, isError, isMap, isPlain } from "./realms.js";
import {
  Complex,
  Duration,
  ELEMENTS,
  type ElementType,
  Float,
  ProtobufMessage,
  Tensor,
  Time,
  TYPED_ARRAYS,
} from "./types.js";

/** A value in its three parts; docs/internals/values.md has the format. */
export interface Packed {
  readonly meta: Uint8Array;
  readonly buffers: readonly Uint8Array[];
  /** 20 bytes each. */
  readonly refs: readonly Uint8Array[];
}

/** What of a value names an object or, with a class, an actor. */
export interface Named {
  readonly id: Uint8Array;
  readonly className?: string | undefined;
}

const BUFFER_BYTES = 4096; // bytes and text of so many bytes are kept out of the metadata
const ARRAY_BUFFER_BYTES = 1024; // arrays likewise
const NAME_BYTES = 4096; // the longest name of a class or a type
const ERROR_BYTES = 65536;
const CACHED_KEYS = 4096;
const CACHED_KEY_CHARACTERS = 64;

/** The encodings of short keys that were written recently. */
const encodedKeys = new Map<string, Uint8Array>();

/** Says whether an object of the program is a ref or an actor handle. */
export type Names = (object: object) => Named | undefined;

/**
 * Packs a value for readers in any language. If the portable form loses something, the JavaScript form is added. If the
 * value has no portable form, only TypeScript can read it.
 *
 * It throws a MobulaError with code BAD_VALUE, and the path to the place, for what has neither form. The buffers share
 * the memory of the value.
 */
export function pack(value: unknown, names: Names = () => undefined, root = "value"): Packed {
  let writer = new Writer(names, root, true);
  try {
    writer.item(value);
  } catch (error) {
    if (!(error instanceof MobulaError && error.code === "BAD_VALUE")) throw error;
    writer = new Writer(names, root);
    writer.notPortable(error.message);
  }
  if (!writer.isExact) {
    const form = writeJavaScript(value, writer.parts, names, root);
    writer.parts.buffers.push(form, MARKER);
  }
  return writer.packed();
}

/**
 * Packs a value for Go or Python. It is like `pack`, but it writes the portable form only, and throws if the value has
 * none.
 */
export function packPortable(value: unknown, names: Names = () => undefined, root = "value"): Packed {
  const writer = new Writer(names, root);
  writer.item(value);
  return writer.packed();
}

/** Writes the portable form. */
class Writer {
  readonly parts = new Parts();
  /** Whether TypeScript would read from this form exactly what was written so far. */
  isExact: boolean;
  readonly #out = new Output();
  readonly #names: Names;
  readonly #path: Path;
  #open: object[] = []; // the lists and maps that the place lies in
  #seen: Set<object> | undefined;
  #inKey = false;

  /** Without `checksExactness`, `isExact` is always false. */
  constructor(names: Names, root: string, checksExactness = false) {
    this.#names = names;
    this.#path = [root];
    this.isExact = checksExactness;
  }

  packed(): Packed {
    return { meta: this.#out.take(), buffers: this.parts.buffers, refs: this.parts.refs };
  }

  /** Writes why a value has no portable form. */
  notPortable(reason: string): void {
    this.#extension(NOT_PORTABLE, Buffer.from(reason));
  }

  item(value: unknown): void {
    switch (typeof value) {
      case "undefined":
        this.isExact = false;
        return this.#out.byte(0xc0);
      case "boolean":
        return this.#out.byte(value ? 0xc3 : 0xc2);
      case "number":
        // A whole number is an integer as far as numbers count exactly, and −0 is none.
        if (Number.isSafeInteger(value) && !Object.is(value, -0)) return this.#integer(value);
        return this.#float(value, 64);
      case "bigint":
        this.isExact = false;
        return this.#bigint(value);
      case "string":
        return this.#text(value);
      case "object":
        return value === null ? this.#out.byte(0xc0) : this.#object(value);
      default:
        throw refusalOfPrimitive(this.#path, value);
    }
  }

  #object(value: object): void {
    const named = this.#names(value);
    if (this.isExact) this.isExact = this.#isFirst(value) && (named !== undefined || this.#keepsType(value));
    if (named) return this.#named(value, named);
    const codec = codecOf(value);
    if (codec) {
      this.isExact = false;
      return this.#within(value, () => this.item(this.parts.encoded(value, codec, this.#path)));
    }
    if (Array.isArray(value)) return this.#within(value, () => this.#list(value));
    if (isMap(value)) return this.#within(value, () => this.#map([...value], true));
    if (isPlain(value)) {
      const all = Object.entries(value);
      const defined = all.filter(([, v]) => v !== undefined);
      if (defined.length < all.length) this.isExact = false;
      return this.#within(value, () => this.#map(defined, false));
    }
    if (!this.#scalar(value)) throw refusalOfInstance(this.#path, value);
  }

  /** Reports whether an object occurs in the value for the first time. */
  #isFirst(value: object): boolean {
    this.#seen ??= new Set();
    return this.#seen.size < this.#seen.add(value).size;
  }

  /** Reports whether an object is read from this form with its class, and with all of its properties. */
  #keepsType(value: object): boolean {
    if (Array.isArray(value)) return Object.values(value).length === value.length; // a hole is found as undefined
    if (ArrayBuffer.isView(value)) return !Buffer.isBuffer(value) && this.#isFirst(value.buffer);
    if (isPlain(value)) return true;
    if (isDate(value)) return value instanceof Time;
    if (value instanceof Tensor) return value.shape.length !== 1;
    return !(isMap(value) || isError(value) || types.isAnyArrayBuffer(value));
  }

  /** Writes what is one value though JavaScript has it as an object; false if it is none. */
  #scalar(value: object): boolean {
    if (isBytes(value)) this.#bytes(value, value);
    else if (types.isAnyArrayBuffer(value)) this.#bytes(value, new Uint8Array(value));
    else if (ArrayBuffer.isView(value)) return this.#typedArray(value);
    else if (value instanceof Tensor) this.#array(value, value.dtype, value.shape, value.data);
    else if (isDate(value)) this.#time(value);
    else if (value instanceof Float) this.#float(value.value, value.bits);
    else if (value instanceof Duration) this.#duration(value.nanoseconds);
    else if (value instanceof Complex) this.#complex(value);
    else if (value instanceof ProtobufMessage) this.#protobuf(value);
    else if (isError(value)) this.#error(value);
    else return false;
    return true;
  }

  #refuse(what: string, hint: string): MobulaError {
    return refusal(this.#path, what, hint);
  }

  /** Writes something that holds values, unless it holds itself. */
  #within(value: object, write: () => void): void {
    if (this.#open.includes(value)) throw this.#refuse("a value that contains itself", "break the cycle");
    if (this.#open.length >= DEPTH) throw this.#refuse(`nested deeper than ${DEPTH} levels`, "flatten it");
    this.#open.push(value);
    write();
    this.#open.pop();
  }

  #list(values: readonly unknown[]): void {
    this.#head(values.length, 0x90, 16, 0, 0xdc);
    for (let i = 0; i < values.length; i++) {
      this.#path.push(i);
      this.item(values[i]);
      this.#path.pop();
    }
  }

  /** Writes a map with its keys in the order of their encoded bytes; `anyKeys` if they may be other than text. */
  #map(entries: readonly (readonly [unknown, unknown])[], anyKeys: boolean): void {
    const sorted = entries.map(([key, value]): [Uint8Array, unknown, unknown] => [this.#key(key), key, value]);
    sorted.sort(([a], [b]) => Buffer.compare(a, b));
    this.#head(sorted.length, 0x80, 16, 0, 0xde);
    for (let i = 0; i < sorted.length; i++) {
      const [encoded, key, value] = sorted[i] as [Uint8Array, unknown, unknown];
      const before = sorted[i - 1];
      if (key !== entries[i]?.[0]) this.isExact = false;
      if (anyKeys && before && Buffer.compare(before[0], encoded) === 0) {
        throw this.#refuse("a Map with two keys that are equal in other languages", `look at the key ${String(key)}`);
      }
      this.#out.raw(encoded);
      this.#path.push(typeof key === "string" ? key : `<${String(key)}>`);
      this.item(value);
      this.#path.pop();
    }
  }

  /** Encodes a key: without buffers, whatever its length, and without refs. */
  #key(key: unknown): Uint8Array {
    const isShort = typeof key === "string" && key.length <= CACHED_KEY_CHARACTERS;
    const cached = isShort && encodedKeys.get(key);
    if (cached) return cached;
    const writer = new Writer(() => undefined, `a key of ${describe(this.#path)}`);
    writer.#inKey = true;
    writer.#open = this.#open; // a key may contain its own Map
    writer.item(key);
    const encoded = writer.#out.take();
    if (encodedKeys.size >= CACHED_KEYS) encodedKeys.clear();
    if (isShort) encodedKeys.set(key, new Uint8Array(encoded));
    return encoded;
  }

  #named(source: object, { id, className }: Named): void {
    const number = this.parts.addRef(source, id);
    if (className === undefined) return this.#extension(5, u32(number));
    const name = Buffer.from(className);
    if (name.length > NAME_BYTES) throw this.#refuse("an actor with a very long class name", "shorten it");
    this.#extension(6, Buffer.concat([u32(number), name]));
  }

  #integer(n: number): void {
    if (n >= 0) {
      if (n < 0x80) this.#out.byte(n);
      else if (n < 0x100) this.#sized(0xcc, n, 1);
      else if (n < 0x10000) this.#sized(0xcd, n, 2);
      else if (n < 0x100000000) this.#sized(0xce, n, 4);
      else this.#bigint(BigInt(n));
    } else if (n >= -0x20) this.#out.byte(n & 0xff);
    else if (n >= -0x80) this.#sized(0xd0, n & 0xff, 1);
    else if (n >= -0x8000) this.#sized(0xd1, n & 0xffff, 2);
    else if (n >= -0x80000000) this.#sized(0xd2, n >>> 0, 4);
    else this.#bigint(BigInt(n));
  }

  #bigint(n: bigint): void {
    if (n >= -0x80000000n && n < 0x100000000n) return this.#integer(Number(n));
    if (BigInt.asUintN(64, n) === n || BigInt.asIntN(64, n) === n) {
      const at = this.#out.grow(9);
      this.#out.data[at] = n < 0n ? 0xd3 : 0xcf;
      this.#out.data.writeBigUInt64BE(BigInt.asUintN(64, n), at + 1);
      return;
    }
    this.#extension(7, twosComplement(n));
  }

  #float(value: number, bits: 32 | 64): void {
    const at = this.#out.grow(1 + bits / 8);
    this.#out.data[at] = bits === 64 ? 0xcb : 0xca;
    if (bits === 64) this.#out.data.writeDoubleBE(value, at + 1);
    else this.#out.data.writeFloatBE(value, at + 1);
  }

  #text(value: string): void {
    if (!value.isWellFormed())
      throw this.#refuse("text with half a character (a lone surrogate)", "send its bytes, or call toWellFormed()");
    const length = Buffer.byteLength(value);
    if (length >= BUFFER_BYTES && !this.#inKey)
      return this.#extension(2, u32(this.parts.addBuffer(value, Buffer.from(value))));
    if (length < 0x20) this.#out.byte(0xa0 | length);
    else this.#head(length, 0, 0, 0xd9, 0xda);
    const at = this.#out.grow(length);
    this.#out.data.write(value, at, "utf8");
  }

  #bytes(source: object, value: Uint8Array): void {
    if (value.length >= BUFFER_BYTES && !this.#inKey)
      return this.#extension(1, u32(this.parts.addBuffer(source, value)));
    this.#head(value.length, 0, 0, 0xc4, 0xc5);
    this.#out.raw(value);
  }

  #typedArray(value: ArrayBufferView): boolean {
    for (const [dtype, type] of Object.entries(TYPED_ARRAYS)) {
      if ((value as Uint8Array)[Symbol.toStringTag] === type.name) {
        this.#array(
          value,
          dtype as ElementType,
          [(value as Uint8Array).length],
          new Uint8Array(value.buffer, value.byteOffset, value.byteLength),
        );
        return true;
      }
    }
    return false;
  }

  #array(source: object, dtype: ElementType, shape: readonly number[], data: Uint8Array): void {
    if (shape.length > 32) throw this.#refuse(`an array of ${shape.length} dimensions`, "32 are the most");
    const number = ELEMENTS.findIndex(([name]) => name === dtype) + 1;
    const head = Buffer.from([number, shape.length, ...shape.flatMap(uvarint)]);
    if (data.byteLength < ARRAY_BUFFER_BYTES || this.#inKey) this.#extension(4, Buffer.concat([head, data]));
    else this.#extension(3, Buffer.concat([head, u32(this.parts.addBuffer(source, data))]));
  }

  #time(value: Date): void {
    const ms = value.getTime();
    if (Number.isNaN(ms)) throw this.#refuse("an invalid Date", "check how it was made");
    const seconds = Math.floor(ms / 1000);
    let nanoseconds = (ms - seconds * 1000) * 1e6;
    if (value instanceof Time && Math.floor(value.nanoseconds / 1e6) * 1e6 === nanoseconds)
      nanoseconds = value.nanoseconds;
    if (seconds < 0 || seconds >= 2 ** 34) {
      const payload = Buffer.alloc(12);
      payload.writeUInt32BE(nanoseconds, 0);
      payload.writeBigInt64BE(BigInt(seconds), 4);
      this.#extension(-1, payload);
    } else if (nanoseconds > 0 || seconds >= 2 ** 32) {
      const payload = Buffer.alloc(8);
      payload.writeBigUInt64BE((BigInt(nanoseconds) << 34n) | BigInt(seconds));
      this.#extension(-1, payload);
    } else {
      const payload = Buffer.alloc(4);
      payload.writeUInt32BE(seconds);
      this.#extension(-1, payload);
    }
  }

  #duration(nanoseconds: bigint): void {
    if (BigInt.asIntN(64, nanoseconds) !== nanoseconds)
      throw this.#refuse("a duration of more than 292 years", "send a number");
    const payload = Buffer.alloc(8);
    payload.writeBigInt64LE(nanoseconds);
    this.#extension(9, payload);
  }

  #complex({ real, imaginary, bits }: Complex): void {
    const payload = Buffer.alloc(bits / 4);
    if (bits === 64) payload.writeDoubleLE(imaginary, payload.writeDoubleLE(real));
    else payload.writeFloatLE(imaginary, payload.writeFloatLE(real));
    this.#extension(8, payload);
  }

  #error(value: Error): void {
    let text = Buffer.from(value.message);
    if (text.length > ERROR_BYTES) {
      let end = ERROR_BYTES;
      while (((text[end] as number) & 0xc0) === 0x80) end--; // at the beginning of a character
      text = Buffer.concat([text.subarray(0, end), Buffer.from(" … (cut)")]);
    }
    this.#extension(10, text);
  }

  #protobuf(message: ProtobufMessage): void {
    const { typeName, data } = message;
    if (Buffer.byteLength(typeName) > NAME_BYTES)
      throw this.#refuse("a message with a very long type name", "shorten it");
    const inner = new Writer(() => undefined, "");
    inner.#inKey = true; // its buffers are this writer's
    inner.#out.byte(0x92);
    inner.#text(typeName);
    if (data.length < BUFFER_BYTES || this.#inKey) inner.#bytes(message, data);
    else inner.#extension(1, u32(this.parts.addBuffer(message, data)));
    this.#extension(11, inner.#out.take());
  }

  #extension(code: number, payload: Uint8Array): void {
    const fixed = [1, 2, 4, 8, 16].indexOf(payload.length);
    if (fixed >= 0) this.#out.byte(0xd4 + fixed);
    else this.#head(payload.length, 0, 0, 0xc7, 0xc8);
    this.#out.byte(code & 0xff);
    this.#out.raw(payload);
  }

  /**
   * Writes the shortest head for a length: in one byte with `small` if under `limit`, else after `head8` if there is
   * one, or `head16` and the next.
   */
  #head(length: number, small: number, limit: number, head8: number, head16: number): void {
    if (length < limit) this.#out.byte(small | length);
    else if (head8 && length < 0x100) this.#sized(head8, length, 1);
    else if (length < 0x10000) this.#sized(head16, length, 2);
    else this.#sized(head16 + 1, length, 4);
  }

  #sized(head: number, n: number, size: 1 | 2 | 4): void {
    const at = this.#out.grow(1 + size);
    this.#out.data[at] = head;
    this.#out.data.writeUIntBE(n, at + 1, size);
  }
}

function u32(n: number): Uint8Array {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(n);
  return bytes;
}

function uvarint(n: number): number[] {
  const bytes: number[] = [];
  while (n >= 0x80) {
    bytes.push((n % 0x80) | 0x80);
    n = Math.floor(n / 0x80);
  }
  return [...bytes, n];
}

/** Encodes an integer little-endian, in as few bytes as hold its sign. */
function twosComplement(n: bigint): Uint8Array {
  const magnitude = n < 0n ? ~n : n; // has as many bits as n without its sign
  const length = Math.floor(magnitude.toString(16).length / 2) + 1;
  const hex = BigInt.asUintN(8 * length, n)
    .toString(16)
    .padStart(2 * length, "0");
  const bytes = Buffer.from(hex, "hex").reverse();
  const [last, before] = [bytes[length - 1], bytes[length - 2]];
  const redundant = before !== undefined && ((last === 0 && before < 0x80) || (last === 0xff && before >= 0x80));
  return redundant ? bytes.subarray(0, length - 1) : bytes;
}
