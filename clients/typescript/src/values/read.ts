import { MobulaError, RemoteError } from "../errors.js";
import { DEPTH, javascriptForm, NOT_PORTABLE } from "./javascript.js";
import { readJavaScript } from "./javascript-read.js";
import { Complex, Duration, ELEMENTS, ProtobufMessage, Tensor, Time, TYPED_ARRAYS } from "./types.js";
import type { Named, Packed } from "./write.js";

/**
 * Reads a value. `make` gives the program's object for a ref or an actor handle.
 *
 * What is read owns its memory or shares that of the parts, which must not change any more. It throws a MobulaError
 * with code BAD_VALUE for what is malformed, and for what only Python can read.
 */
export function unpack(value: Packed, make: (named: Named) => unknown): unknown {
  const form = javascriptForm(value.buffers);
  return form ? readJavaScript(form, value, make) : unpackPortable(value, make);
}

/**
 * Is like `unpack`, but reads the portable form even if the value has a JavaScript form. Declared types are converted
 * from the portable form.
 */
export function unpackPortable(value: Packed, make: (named: Named) => unknown): unknown {
  return new Reader(value, make).whole();
}

class Reader {
  readonly #meta: Buffer;
  readonly #view: DataView;
  readonly #value: Packed;
  readonly #make: (named: Named) => unknown;
  readonly #mentioned: Set<number>;
  #at = 0;
  #depth = 0;
  #announced = 0; // elements of all lists and maps so far

  constructor(value: Packed, make: (named: Named) => unknown, mentioned = new Set<number>()) {
    const { meta } = value;
    this.#meta = Buffer.from(meta.buffer, meta.byteOffset, meta.byteLength);
    this.#view = new DataView(meta.buffer, meta.byteOffset, meta.byteLength);
    this.#value = value;
    this.#make = make;
    this.#mentioned = mentioned;
  }

  whole(): unknown {
    const value = this.#item();
    if (this.#at !== this.#meta.length) throw malformed("bytes are left over");
    return value;
  }

  #item(): unknown {
    const head = this.#uint(1);
    if (head < 0x80) return head;
    if (head < 0x90) return this.#map(head & 0xf);
    if (head < 0xa0) return this.#list(head & 0xf);
    if (head < 0xc0) return this.#text(head & 0x1f);
    if (head >= 0xe0) return head - 0x100;
    switch (head) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xc4:
      case 0xc5:
      case 0xc6:
        return this.#bytes(this.#uint(2 ** (head - 0xc4)));
      case 0xc7:
      case 0xc8:
      case 0xc9:
        return this.#extension(this.#uint(2 ** (head - 0xc7)));
      case 0xca:
        return this.#view.getFloat32(this.#skip(4));
      case 0xcb:
        return this.#view.getFloat64(this.#skip(8));
      case 0xcc:
      case 0xcd:
      case 0xce:
        return this.#uint(2 ** (head - 0xcc));
      case 0xcf:
        return narrow(this.#view.getBigUint64(this.#skip(8)));
      case 0xd0:
        return this.#view.getInt8(this.#skip(1));
      case 0xd1:
        return this.#view.getInt16(this.#skip(2));
      case 0xd2:
        return this.#view.getInt32(this.#skip(4));
      case 0xd3:
        return narrow(this.#view.getBigInt64(this.#skip(8)));
      case 0xd9:
      case 0xda:
      case 0xdb:
        return this.#text(this.#uint(2 ** (head - 0xd9)));
      case 0xdc:
      case 0xdd:
        return this.#list(this.#uint(2 ** (head - 0xdb)));
      case 0xde:
      case 0xdf:
        return this.#map(this.#uint(2 ** (head - 0xdd)));
      case 0xc1:
        throw malformed("it begins an item with 0xc1");
      default:
        return this.#extension(2 ** (head - 0xd4));
    }
  }

  /** Moves on by so many bytes, which must be there, and returns where they begin. */
  #skip(size: number): number {
    const at = this.#at;
    if (at + size > this.#meta.length) throw malformed("it is cut short");
    this.#at = at + size;
    return at;
  }

  #uint(size: number): number {
    return this.#meta.readUIntBE(this.#skip(size), size);
  }

  #bytes(size: number): Uint8Array {
    const at = this.#skip(size);
    return new Uint8Array(this.#meta.subarray(at, at + size)); // a copy: a view would keep the whole frame
  }

  #text(size: number): string {
    const at = this.#skip(size);
    return text(this.#meta.subarray(at, at + size));
  }

  /** Enters a list or a map, which never has more elements than all of the metadata has bytes. */
  #enter(elements: number): void {
    this.#announced += elements;
    if (this.#announced > this.#meta.length) throw malformed("it announces more elements than it has bytes");
    if (++this.#depth > DEPTH) throw malformed(`it is nested deeper than ${DEPTH} levels`);
  }

  #list(length: number): unknown[] {
    this.#enter(length);
    const list: unknown[] = [];
    for (let i = 0; i < length; i++) list.push(this.#item());
    this.#depth--;
    return list;
  }

  /** Reads a map: an object if all keys are text, else a Map. */
  #map(length: number): unknown {
    this.#enter(2 * length);
    const map = new Map<unknown, unknown>();
    let named = true;
    for (let i = 0; i < length; i++) {
      const key = this.#item();
      named &&= typeof key === "string";
      if (map.has(key)) throw malformed(`a map has two keys that both become ${String(key)} in JavaScript`);
      map.set(key, this.#item());
    }
    this.#depth--;
    if (!named) return map;
    // Not Object.assign: "__proto__" is a key like any other.
    return Object.fromEntries(map as Map<string, unknown>);
  }

  #extension(size: number): unknown {
    const code = this.#view.getInt8(this.#skip(1));
    const at = this.#skip(size);
    const payload = this.#meta.subarray(at, at + size);
    switch (code) {
      case -1:
        return time(payload);
      case 1:
        return this.#buffer(payload);
      case 2:
        return text(this.#buffer(payload));
      case 3:
      case 4:
        return this.#array(payload, code === 3);
      case 5:
        return this.#make({ id: this.#ref(exactly(payload, 4)) });
      case 6:
        return this.#make({ id: this.#ref(payload), className: text(payload.subarray(4)) });
      case 7:
        return integer(payload);
      case 8:
        if (size === 8) return new Complex(payload.readFloatLE(0), payload.readFloatLE(4), 32);
        return new Complex(exactly(payload, 16).readDoubleLE(0), payload.readDoubleLE(8));
      case 9:
        return new Duration(exactly(payload, 8).readBigInt64LE());
      case 10:
        return new RemoteError("Error", text(payload));
      case 11: {
        const [name, data] = this.#tuple(payload, 2);
        if (typeof name !== "string" || !(data instanceof Uint8Array))
          throw malformed("a protobuf message has other parts than a name and bytes");
        return new ProtobufMessage(name, data);
      }
      case 12: {
        const [name] = this.#tuple(payload, 3);
        if (typeof name !== "string") throw malformed("a Python object has no name");
        throw new MobulaError(
          "BAD_VALUE",
          `the value holds a Python object of type ${name}, which only Python can read`,
          {
            hint: "have the Python code return plain data, or give its task or put the option portable=True",
          },
        );
      }
      case NOT_PORTABLE:
        throw new MobulaError("BAD_VALUE", text(payload));
      default:
        throw malformed(`it has an extension of the unknown code ${code}`);
    }
  }

  /** Reads the list that the payload of an extension is. It shares the buffers of the whole. */
  #tuple(payload: Uint8Array, length: number): unknown[] {
    const inner = new Reader({ ...this.#value, meta: payload }, this.#make, this.#mentioned);
    const list = inner.whole();
    if (!Array.isArray(list) || list.length !== length) throw malformed(`an extension has other than ${length} parts`);
    return list;
  }

  #buffer(payload: Buffer): Uint8Array {
    const number = exactly(payload, 4).readUInt32LE();
    const buffer = this.#value.buffers[number];
    if (!buffer) throw malformed(`there is no buffer ${number}`);
    if (this.#mentioned.has(number)) throw malformed(`it mentions buffer ${number} twice`);
    this.#mentioned.add(number);
    return buffer;
  }

  #ref(payload: Buffer): Uint8Array {
    if (payload.length < 4) throw malformed("a ref has no number");
    const id = this.#value.refs[payload.readUInt32LE()];
    if (!id) throw malformed(`there is no ref ${payload.readUInt32LE()}`);
    return id;
  }

  #array(payload: Buffer, inBuffer: boolean): unknown {
    const element = ELEMENTS[(payload[0] ?? 0) - 1];
    const dimensions = payload[1] ?? 0;
    if (!element) throw malformed("an array has elements of an unknown type");
    if (dimensions > 32) throw malformed(`an array has ${dimensions} dimensions`);
    const shape: number[] = [];
    let at = 2;
    for (let i = 0; i < dimensions; i++) {
      let n = 0;
      for (let factor = 1; ; factor *= 0x80) {
        const byte = payload[at++];
        if (byte === undefined || (byte === 0 && factor > 1))
          throw malformed("a dimension of an array is not in its shortest form");
        n += (byte & 0x7f) * factor;
        if (!Number.isSafeInteger(n)) throw malformed("an array is too large");
        if (byte < 0x80) break;
      }
      shape.push(n);
    }
    const [dtype, size] = element;
    const data = inBuffer ? this.#buffer(payload.subarray(at)) : new Uint8Array(payload.subarray(at));
    if (payload.length < 2 || shape.reduce((a, b) => a * b, size) !== data.length)
      throw malformed("an array is longer or shorter than its shape says");
    if (dtype === "bool" && data.some((b) => b > 1)) throw malformed("an array has a bool that is neither 0 nor 1");
    if (shape.length !== 1) return new Tensor(dtype, shape, data);
    if (dtype === "uint8") return data;
    if (!(dtype in TYPED_ARRAYS)) return new Tensor(dtype, shape, data);
    const aligned = data.byteOffset % size === 0 ? data : new Uint8Array(data);
    return new TYPED_ARRAYS[dtype as keyof typeof TYPED_ARRAYS](
      aligned.buffer as ArrayBuffer,
      aligned.byteOffset,
      shape[0],
    );
  }
}

function malformed(why: string): MobulaError {
  return new MobulaError("BAD_VALUE", `the value cannot be read: ${why}`);
}

function exactly(payload: Buffer, size: number): Buffer {
  if (payload.length !== size) throw malformed(`an extension has ${payload.length} bytes in place of ${size}`);
  return payload;
}

/** Returns a number for a safe integer, and a bigint for any other integer. */
function narrow(n: bigint): number | bigint {
  const number = Number(n);
  return Number.isSafeInteger(number) ? number : n;
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function text(bytes: Uint8Array): string {
  try {
    return utf8.decode(bytes);
  } catch {
    throw malformed("a text is not UTF-8");
  }
}

function integer(payload: Buffer): number | bigint {
  if (payload.length === 0) throw malformed("a large integer has no bytes");
  const hex = Buffer.from(payload).reverse().toString("hex");
  return narrow(BigInt.asIntN(8 * payload.length, BigInt(`0x${hex}`)));
}

function time(payload: Buffer): Time {
  let [seconds, nanoseconds] = [0n, 0];
  if (payload.length === 4) seconds = BigInt(payload.readUInt32BE());
  else if (payload.length === 8) {
    const both = payload.readBigUInt64BE();
    seconds = both & 0x3ffffffffn;
    nanoseconds = Number(both >> 34n);
  } else {
    nanoseconds = exactly(payload, 12).readUInt32BE();
    seconds = payload.readBigInt64BE(4);
  }
  if (nanoseconds > 999_999_999) throw malformed("a time has a second of more than 999,999,999 nanoseconds");
  const made = new Time(Number(seconds), nanoseconds);
  if (Number.isNaN(made.getTime())) throw malformed("a time is outside the range of a Date");
  return made;
}
