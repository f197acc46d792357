// Classes for the values that have no built-in type in JavaScript.

/** A number that is sent as a 64-bit or 32-bit float even if it is whole. Received floats are plain numbers. */
export class Float {
  readonly value: number;
  readonly bits: 32 | 64;

  constructor(value: number, bits: 32 | 64 = 64) {
    this.value = value;
    this.bits = bits;
  }
}

/** A complex number with 64-bit or 32-bit parts. */
export class Complex {
  readonly real: number;
  readonly imaginary: number;
  readonly bits: 32 | 64;

  constructor(real: number, imaginary: number, bits: 32 | 64 = 64) {
    this.real = real;
    this.imaginary = imaginary;
    this.bits = bits;
  }
}

/** A span of time. */
export class Duration {
  readonly nanoseconds: bigint;

  constructor(nanoseconds: bigint) {
    this.nanoseconds = nanoseconds;
  }

  /** The span in milliseconds, rounded to the precision of a number. */
  get milliseconds(): number {
    return Number(this.nanoseconds) / 1e6;
  }
}

/** A Date with nanosecond precision. Received times have this class, so sending one on unchanged loses no precision. */
export class Time extends Date {
  /** Nanoseconds since the beginning of the second, from 0 to 999,999,999. */
  readonly nanoseconds: number;

  constructor(seconds: number, nanoseconds: number) {
    super(seconds * 1000 + Math.floor(nanoseconds / 1e6));
    this.nanoseconds = nanoseconds;
  }
}

/** A protobuf message in its binary form. Decode it with any protobuf library. */
export class ProtobufMessage {
  /** The full name of its type, "google.protobuf.Duration". */
  readonly typeName: string;
  readonly data: Uint8Array;

  constructor(typeName: string, data: Uint8Array) {
    this.typeName = typeName;
    this.data = data;
  }
}

/**
 * Element types in the order of their numbers in docs/internals/values.md, from 1, with the size of an element in
 * bytes.
 */
export const ELEMENTS = [
  ["bool", 1],
  ["int8", 1],
  ["uint8", 1],
  ["int16", 2],
  ["uint16", 2],
  ["int32", 4],
  ["uint32", 4],
  ["int64", 8],
  ["uint64", 8],
  ["float16", 2],
  ["bfloat16", 2],
  ["float32", 4],
  ["float64", 8],
  ["complex64", 8],
  ["complex128", 16],
] as const;

export type ElementType = (typeof ELEMENTS)[number][0];

/**
 * An array of numbers of any shape. It represents arrays with several dimensions, and element types that have no typed
 * array in JavaScript.
 */
export class Tensor {
  readonly dtype: ElementType;
  readonly shape: readonly number[];
  /** The elements in row-major order, little-endian, without gaps. */
  readonly data: Uint8Array;

  constructor(dtype: ElementType, shape: readonly number[], data: Uint8Array) {
    const size = ELEMENTS.find(([name]) => name === dtype)?.[1];
    if (size === undefined) throw new TypeError(`a tensor has no elements of type ${dtype}`);
    if (!shape.every((n) => Number.isSafeInteger(n) && n >= 0))
      throw new RangeError(`a tensor has no shape [${shape}]`);
    const length = shape.reduce((a, b) => a * b, size);
    if (length !== data.byteLength) {
      throw new RangeError(`a tensor of ${dtype} and shape [${shape}] has ${length} bytes, not ${data.byteLength}`);
    }
    this.dtype = dtype;
    this.shape = shape;
    this.data = data;
  }
}

/** The typed arrays that are arrays of numbers. A Uint8Array is bytes instead. */
export const TYPED_ARRAYS = {
  int8: Int8Array,
  int16: Int16Array,
  uint16: Uint16Array,
  int32: Int32Array,
  uint32: Uint32Array,
  int64: BigInt64Array,
  uint64: BigUint64Array,
  float32: Float32Array,
  float64: Float64Array,
} as const;
