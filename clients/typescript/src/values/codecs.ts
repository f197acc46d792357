// Codecs convert the instances of a class to values that can be sent, and back.
import { MobulaError } from "../errors.js";
import { Complex, Duration, Float, ProtobufMessage, Tensor, Time } from "./types.js";

/** Converts the instances of a class to values of the type `W`, which are sent instead. */
export interface Codec<T, W> {
  readonly encode: (value: T) => W;
  readonly decode: (encoded: W) => T;
}

/** A codec with its name. */
export interface NamedCodec extends Codec<object, unknown> {
  readonly name: string;
  readonly className: string;
}

const byName = new Map<string, NamedCodec>();
const byPrototype = new WeakMap<object, NamedCodec>();

/** The classes whose instances are sent in the same way in all programs. */
const FIXED: readonly unknown[] = [
  Object,
  Array,
  Map,
  Set,
  Date,
  ArrayBuffer,
  Error,
  Complex,
  Duration,
  Float,
  ProtobufMessage,
  Tensor,
  Time,
];

/**
 * Declares how the instances of a class are sent. Other languages see the result of `encode`. Call it at the top level
 * of a module, and import that module wherever the class is sent or received. It does not apply to subclasses.
 */
export function codec<T extends object, W>(
  name: string,
  of: abstract new (...args: never[]) => T,
  functions: Codec<T, W>,
): Codec<T, W> {
  const refuse = (what: string, hint: string) =>
    new MobulaError("INVALID_ARGUMENT", `the codec ${name} ${what}`, { hint });
  if (
    typeof name !== "string" ||
    typeof of?.prototype !== "object" ||
    typeof functions?.encode !== "function" ||
    typeof functions.decode !== "function"
  ) {
    throw refuse(
      "lacks a name, a class or a function",
      'write codec("URL", URL, { encode: (url) => url.href, decode: (text) => new URL(text) })',
    );
  }
  if (FIXED.includes(of) || "BYTES_PER_ELEMENT" in of) {
    throw refuse(
      `is for ${of.name}, which is sent in the same way in all programs`,
      "declare a class of your own that holds the value",
    );
  }
  // A bundler may evaluate a module many times, which creates its classes again. So only the names of the classes are
  // compared.
  const [sameName, sameClass] = [byName.get(name), byPrototype.get(of.prototype)];
  if (sameName && sameName.className !== of.name)
    throw refuse(`is already declared for ${sameName.className}`, "give each codec its own name");
  if (sameClass && sameClass.name !== name)
    throw refuse(`is for a class that already has the codec ${sameClass.name}`, "declare it once");
  const named: NamedCodec = {
    name,
    className: of.name,
    encode: (value) => functions.encode(value as T),
    decode: (encoded) => functions.decode(encoded as W),
  };
  byName.set(name, named);
  byPrototype.set(of.prototype, named);
  return functions;
}

/** Returns the codec of an object's class; undefined if it has none. */
export function codecOf(value: object): NamedCodec | undefined {
  return byName.size === 0 ? undefined : byPrototype.get(Object.getPrototypeOf(value));
}

/**
 * Returns the instance that an encoded value stands for. It throws a MobulaError with code BAD_VALUE if the codec is
 * not known or fails.
 */
export function decode(name: string, encoded: unknown): object {
  const known = byName.get(name);
  if (!known) {
    throw new MobulaError("BAD_VALUE", `the value needs the codec ${name}, which this process has not declared`, {
      hint: `import the module that calls codec("${name}", …) in the module that receives the value`,
    });
  }
  try {
    return known.decode(encoded);
  } catch (cause) {
    throw new MobulaError("BAD_VALUE", `the codec ${name} cannot decode the value: ${(cause as Error)?.message}`, {
      cause,
    });
  }
}
