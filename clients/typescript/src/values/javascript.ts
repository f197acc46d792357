// The JavaScript form of a value keeps what the portable form loses, such as the order of keys, bigints and shared
// references. It travels in a buffer that the metadata does not mention, so other languages ignore it. See
// docs/internals/values.md, "The JavaScript form".

/**
 * The last buffer of a value whose buffer before it is the JavaScript form. No writer puts so few bytes into a buffer
 * that its metadata mentions.
 */
export const MARKER: Uint8Array = Buffer.from("MOBULAJS");

/** The extension that is the whole metadata of a value without a portable form. Its payload says why. */
export const NOT_PORTABLE = 20;

/** How deep values may be nested, in both forms. */
export const DEPTH = 1000;

/** The first byte of an item. Stored values contain these numbers, so they never change. */
export const Tag = {
  END: 0,
  UNDEFINED: 1,
  NULL: 2,
  FALSE: 3,
  TRUE: 4,
  UINT: 5,
  FLOAT: 6,
  BIGINT: 7,
  TEXT: 8,
  UTF16: 9,
  /** An object that occurred before, by its number. Objects are numbered in the order in which their items begin. */
  SEEN: 10,
  OBJECT: 11,
  ARRAY: 12,
  /** An array with holes or with named properties. */
  SPARSE: 13,
  MAP: 14,
  SET: 15,
  DATE: 16,
  REGEXP: 17,
  BOXED: 18,
  ERROR: 19,
  /** An ArrayBuffer, or a view with bytes of its own. */
  BINARY: 20,
  /** A view of an ArrayBuffer that other items of the value use too. */
  VIEW: 21,
  REF: 22,
  TIME: 23,
  DURATION: 24,
  COMPLEX: 25,
  TENSOR: 26,
  PROTOBUF: 27,
  /** An instance of a class that has a codec. */
  ENCODED: 28,
} as const;

/** The classes of errors that keep their class. Any other error is read as a RemoteError with its name. */
export const ERROR_CLASSES: ReadonlyMap<string, ErrorConstructor | AggregateErrorConstructor> = new Map(
  [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError].map((type) => [
    type.name,
    type,
  ]),
);

/** Returns the JavaScript form among the buffers of a value; undefined if it has none. */
export function javascriptForm(buffers: readonly Uint8Array[]): Uint8Array | undefined {
  const last = buffers[buffers.length - 1];
  return last?.length === MARKER.length && Buffer.compare(last, MARKER) === 0 ? buffers[buffers.length - 2] : undefined;
}
