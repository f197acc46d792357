import { registeredError } from "../error-classes.js";
import { MobulaError, RemoteError } from "../errors.js";
import { decode } from "./codecs.js";
import { DEPTH, ERROR_CLASSES, Tag } from "./javascript.js";
import { Complex, Duration, type ElementType, ProtobufMessage, Tensor, Time } from "./types.js";
import type { Named, Packed } from "./write.js";

interface ViewClass {
  new (buffer: ArrayBufferLike, offset: number, length: number): ArrayBufferView;
  readonly BYTES_PER_ELEMENT?: number;
}

const VIEWS = /^(DataView|Uint8ClampedArray|(Int|Uint|Float|BigInt|BigUint)\d+Array)$/;

/** Reads the JavaScript form of a value. It throws a MobulaError with code BAD_VALUE if the form is malformed. */
export function readJavaScript(form: Uint8Array, value: Packed, make: (named: Named) => unknown): unknown {
  try {
    return new Reader(form, value, make).whole();
  } catch (cause) {
    if (cause instanceof MobulaError) throw cause;
    throw new MobulaError("BAD_VALUE", `the value cannot be read: ${(cause as Error).message}`, { cause });
  }
}

class Reader {
  readonly #form: Buffer;
  readonly #value: Packed;
  readonly #make: (named: Named) => unknown;
  readonly #objects: unknown[] = [];
  readonly #keys: string[] = [];
  readonly #texts = new Map<number, string>(); // by the numbers of their buffers
  readonly #used = new Set<number>(); // the numbers of the buffers that were read
  #at = 0;
  #depth = 0;

  constructor(form: Uint8Array, value: Packed, make: (named: Named) => unknown) {
    this.#form = asBuffer(form);
    this.#value = value;
    this.#make = make;
  }

  whole(): unknown {
    const value = this.#item();
    if (this.#at !== this.#form.length) throw new Error("bytes are left over");
    return value;
  }

  #item(): unknown {
    const tag = this.#form[this.#skip(1)] as number;
    switch (tag) {
      case Tag.UNDEFINED:
        return undefined;
      case Tag.NULL:
        return null;
      case Tag.FALSE:
        return false;
      case Tag.TRUE:
        return true;
      case Tag.UINT:
        return this.#uvarint();
      case Tag.FLOAT:
        return this.#form.readDoubleLE(this.#skip(8));
      case Tag.TEXT:
        return this.#text("utf8");
      case Tag.UTF16:
        return this.#text("utf16le");
    }
    // a view adds itself, its ArrayBuffer and a number
    if (++this.#depth > DEPTH + 3) throw new Error(`it is nested deeper than ${DEPTH} levels`);
    const value = this.#composite(tag);
    this.#depth--;
    return value;
  }

  /** Reads an item that consists of further items. */
  #composite(tag: number): unknown {
    switch (tag) {
      case Tag.BIGINT: {
        const digits = this.#string();
        return digits.startsWith("-") ? -BigInt(`0x${digits.slice(1)}`) : BigInt(`0x${digits}`);
      }
      case Tag.SEEN:
        return this.#objects[this.#number()] ?? fail("it refers to an object that it does not have");
      case Tag.OBJECT:
        return this.#properties(this.#add({}));
      case Tag.SPARSE:
        return this.#properties(this.#add(new Array(this.#number())));
      case Tag.ARRAY: {
        const array = this.#add<unknown[]>([]);
        while (this.#hasMore()) array.push(this.#item());
        return array;
      }
      case Tag.SET: {
        const set = this.#add(new Set());
        while (this.#hasMore()) set.add(this.#item());
        return set;
      }
      case Tag.MAP: {
        const map = this.#add(new Map());
        while (this.#hasMore()) map.set(this.#item(), this.#item());
        return map;
      }
      case Tag.ERROR:
        return this.#error();
      default: {
        const number = this.#objects.push(undefined) - 1; // a view has its number before its ArrayBuffer
        this.#objects[number] = this.#leaf(tag);
        return this.#objects[number];
      }
    }
  }

  #leaf(tag: number): unknown {
    switch (tag) {
      case Tag.DATE:
        return new Date(this.#number());
      case Tag.TIME: {
        const ms = this.#number();
        const time = new Time(0, this.#number());
        time.setTime(ms);
        return time;
      }
      case Tag.REGEXP:
        return new RegExp(this.#string(), this.#string());
      case Tag.BOXED:
        return Object(this.#item());
      case Tag.BINARY:
        return binary(this.#string(), this.#bytes());
      case Tag.VIEW:
        return view(this.#string(), this.#item() as ArrayBuffer, this.#number(), this.#number());
      case Tag.REF:
        return this.#make({
          id: this.#value.refs[this.#number()] ?? fail("a ref is missing"),
          className: this.#item() as string | undefined,
        });
      case Tag.DURATION:
        return new Duration(this.#item() as bigint);
      case Tag.COMPLEX:
        return new Complex(this.#number(), this.#number(), this.#number() as 32 | 64);
      case Tag.TENSOR: {
        const dtype = this.#string() as ElementType;
        const shape: number[] = [];
        for (let left = this.#number(); left > 0; left--) shape.push(this.#number());
        return new Tensor(dtype, shape, this.#bytes());
      }
      case Tag.PROTOBUF:
        return new ProtobufMessage(this.#string(), this.#bytes());
      case Tag.ENCODED:
        return decode(this.#string(), this.#item());
      default:
        return fail(`it has an item of the unknown kind ${tag}`);
    }
  }

  #error(): Error {
    const className = this.#item() as string;
    const type = ERROR_CLASSES.get(className);
    const [name, message, stack] = [this.#string(), this.#string(), this.#item()];
    const error = this.#add<Error>(
      type
        ? Reflect.construct(Error, [message], type)
        : (registeredError(className, name, message) ?? new RemoteError(name, message)),
    );
    error.stack = stack as string;
    return this.#properties(this.#properties(error, false));
  }

  #properties<T extends object>(object: T, enumerable = true): T {
    while (this.#hasMore()) {
      let key = this.#item();
      if (typeof key === "string") this.#keys.push(key);
      else key = this.#keys[key as number] ?? fail("it refers to a key that it does not have");
      const value = this.#item();
      // An assignment to "__proto__" would change the prototype.
      if (enumerable && key !== "__proto__") (object as Record<string, unknown>)[key as string] = value;
      else Object.defineProperty(object, key as string, { value, enumerable, writable: true, configurable: true });
    }
    return object;
  }

  #add<T>(object: T): T {
    this.#objects.push(object);
    return object;
  }

  /** Reports whether a list has another item. Otherwise it moves past the end of the list. */
  #hasMore(): boolean {
    if (this.#form[this.#at] !== Tag.END) return true;
    this.#at++;
    return false;
  }

  #number(): number {
    const value = this.#item();
    return typeof value === "number" ? value : fail("a number is missing");
  }

  #string(): string {
    const value = this.#item();
    return typeof value === "string" ? value : fail("a text is missing");
  }

  #text(encoding: "utf8" | "utf16le"): string {
    const head = this.#uvarint();
    if (head % 2 === 0) return this.#form.toString(encoding, this.#skip(head / 2), this.#at);
    const number = (head - 1) / 2;
    const text = this.#texts.get(number) ?? asBuffer(this.#buffer(number)).toString(encoding);
    this.#texts.set(number, text);
    return text;
  }

  #bytes(): Uint8Array {
    const head = this.#uvarint();
    return head % 2 === 0
      ? new Uint8Array(this.#form.subarray(this.#skip(head / 2), this.#at))
      : this.#buffer((head - 1) / 2);
  }

  #buffer(number: number): Uint8Array {
    if (this.#used.has(number)) fail(`it mentions buffer ${number} twice`);
    this.#used.add(number);
    return this.#value.buffers[number] ?? fail(`there is no buffer ${number}`);
  }

  #uvarint(): number {
    for (let n = 0, factor = 1; factor < 2 ** 53; factor *= 0x80) {
      const byte = this.#form[this.#skip(1)] as number;
      n += (byte & 0x7f) * factor;
      if (byte < 0x80) return n;
    }
    return fail("a number is too long");
  }

  /** Moves on by so many bytes, which must be there, and returns where they begin. */
  #skip(size: number): number {
    const at = this.#at;
    if (at + size > this.#form.length) fail("it is cut short");
    this.#at = at + size;
    return at;
  }
}

/** Returns an ArrayBuffer or a view of the class `kind` with the data. */
function binary(kind: string, data: Uint8Array): object {
  if (kind === "ArrayBuffer" || kind === "SharedArrayBuffer") {
    const memory = new globalThis[kind](data.length);
    new Uint8Array(memory).set(data);
    return memory;
  }
  const { buffer, byteOffset, length } = data.byteOffset % 8 === 0 ? data : new Uint8Array(data);
  return view(kind, buffer, byteOffset, length);
}

function view(kind: string, memory: ArrayBufferLike, offset: number, size: number): ArrayBufferView {
  if (!(memory instanceof ArrayBuffer || memory instanceof SharedArrayBuffer)) fail("a view has no ArrayBuffer");
  if (kind === "Buffer") return Buffer.from(memory, offset, size);
  const type = VIEWS.test(kind) ? (Reflect.get(globalThis, kind) as ViewClass | undefined) : undefined;
  return type
    ? new type(memory, offset, size / (type.BYTES_PER_ELEMENT ?? 1))
    : fail(`this version of Node.js has no ${kind}`);
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

function fail(why: string): never {
  throw new Error(why);
}
