import { MobulaError } from "../errors.js";
import { isSet } from "./realms.js";

/** The place of an item in a value: the name of the value, and then keys and indexes. */
export type Path = (string | number)[];

/** A sequence of bytes that grows at its end. */
export class Output {
  data = Buffer.allocUnsafe(256);
  length = 0;

  take(): Uint8Array {
    return this.data.subarray(0, this.length);
  }

  byte(byte: number): void {
    const at = this.grow(1);
    this.data[at] = byte;
  }

  raw(bytes: Uint8Array): void {
    const at = this.grow(bytes.length);
    this.data.set(bytes, at);
  }

  /** Makes room for so many bytes and returns where they begin. It may replace `data`. */
  grow(size: number): number {
    const at = this.length;
    this.length += size;
    if (this.length > this.data.length) {
      const larger = Buffer.allocUnsafe(Math.max(this.length, 2 * this.data.length));
      this.data.copy(larger, 0, 0, at);
      this.data = larger;
    }
    return at;
  }
}

/** Returns the error for an item that cannot be sent. */
export function refusal(path: Path, what: string, hint: string): MobulaError {
  return new MobulaError("BAD_VALUE", `${describe(path)} is ${what}, which cannot be sent: ${hint}`, {
    execution: "not executed",
  });
}

/** Puts a path into words: value.users[3].name. */
export function describe([root, ...rest]: Path): string {
  const step = (s: string | number) =>
    typeof s === "number" ? `[${s}]` : /^[\p{L}_$][\p{L}\p{N}_$]*$/u.test(s) ? `.${s}` : `[${JSON.stringify(s)}]`;
  const steps = rest.length > 20 ? [...rest.slice(0, 10).map(step), "…", ...rest.slice(-10).map(step)] : rest.map(step);
  return `${root}${steps.join("")}`;
}

/** Returns the error for a function or a symbol. */
export function refusalOfPrimitive(path: Path, value: unknown): MobulaError {
  const holder = path.length > 1 ? ", or send a copy of its holder without it" : "";
  return refusal(path, `a ${typeof value}`, `send a name that the receiver can look up${holder}`);
}

/** Returns the error for an instance of a class that has no codec. */
export function refusalOfInstance(path: Path, value: object): MobulaError {
  const name = value.constructor?.name;
  if (value instanceof Promise) return refusal(path, "a Promise", "await it, or send a Ref");
  if (isSet(value)) return refusal(path, `a ${name}`, "other languages have no sets, so send an array");
  if (value instanceof WeakMap || value instanceof WeakSet)
    return refusal(path, `a ${name}`, "its contents cannot be listed, so use a Map or a Set");
  if (Symbol.asyncIterator in value || (Symbol.iterator in value && "next" in value))
    return refusal(path, "an iterator", "send its items in an array");
  if (!name || name === "Object")
    return refusal(path, "an object with a prototype of its own", "send a plain object with its properties");
  return refusal(
    path,
    `a ${name}`,
    `declare a codec for its class with mobula.codec("${name}", ${name}, { encode, decode }), or send plain data`,
  );
}
