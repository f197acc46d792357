import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { MobulaError, RemoteError } from "../src/errors.js";
import { unpack } from "../src/values/read.js";
import { ids, open } from "../src/values/stored.js";
import {
  Complex,
  Duration,
  type ElementType,
  Float,
  ProtobufMessage,
  Tensor,
  Time,
  TYPED_ARRAYS,
} from "../src/values/types.js";
import { type Named, packPortable as pack } from "../src/values/write.js";

/** A value in the notation of tests/vectors/README.md. */
type Noted = Record<string, never>;
interface Parts {
  name: string;
  meta: string;
  buffers: string[];
  refs: string;
}
interface Vectors {
  values: (Parts & { value: Noted; decode_only?: boolean; not_portable?: string })[];
  malformed: Parts[];
  stored: (Parts & { stored: string })[];
  stored_malformed: { name: string; stored: string }[];
}

const vectors = JSON.parse(
  readFileSync(new URL("../../../../tests/vectors/values.json", import.meta.url), "utf8"),
) as Vectors;

class Name implements Named {
  constructor(
    readonly id: Uint8Array,
    readonly className?: string | undefined,
  ) {}
}

const hex = (text: string) => new Uint8Array(Buffer.from(text, "hex"));
const number = (text: string) => (text === "inf" ? Infinity : text === "-inf" ? -Infinity : Number(text));
const parts = (v: Parts) => ({ meta: hex(v.meta), buffers: v.buffers.map(hex), refs: ids(hex(v.refs)) });
const names = (o: object) => (o instanceof Name ? o : undefined);
const make = ({ id, className }: Named) => new Name(new Uint8Array(id), className);

/** Returns what a program sends to get the value, or what it reads. */
function value(noted: Noted, sent: boolean): unknown {
  // biome-ignore lint/suspicious/noExplicitAny: each kind of value is noted in its own way
  const [kind, v] = Object.entries(noted)[0] as [string, any];
  const float = (bits: 32 | 64) => (sent ? new Float(number(v), bits) : number(v));
  switch (kind) {
    case "nil":
    case "bool":
    case "text":
      return v;
    case "int":
      return Number.isSafeInteger(Number(v)) ? Number(v) : BigInt(v);
    case "float64":
      return float(64);
    case "float32":
      return float(32);
    case "bytes":
      return hex(v);
    case "list":
      return v.map((item: Noted) => value(item, sent));
    case "map": {
      const entries = v.map(([key, item]: Noted[]) => [value(key as Noted, sent), value(item as Noted, sent)]);
      return entries.every(([key]: unknown[]) => typeof key === "string")
        ? Object.fromEntries(entries)
        : new Map(entries);
    }
    case "array": {
      const type = TYPED_ARRAYS[v.dtype as keyof typeof TYPED_ARRAYS];
      if (type && v.shape.length === 1) return new type(hex(v.data).buffer as ArrayBuffer);
      return new Tensor(v.dtype as ElementType, v.shape, hex(v.data));
    }
    case "complex64":
    case "complex128":
      return new Complex(number(v[0]), number(v[1]), kind === "complex64" ? 32 : 64);
    case "time":
      return new Time(Number(v.seconds), v.nanoseconds);
    case "duration":
      return new Duration(BigInt(v));
    case "error":
      return sent ? new Error(v) : new RemoteError("Error", v);
    case "ref":
      return new Name(hex(v));
    case "actor":
      return new Name(hex(v.id), v.class);
    case "protobuf":
      return new ProtobufMessage(v.name, hex(v.data));
    default:
      throw new Error(`the notation ${kind} is not known here`);
  }
}

const badValue = (error: unknown) => error instanceof MobulaError && error.code === "BAD_VALUE";

test("values are written as the vectors say", () => {
  for (const v of vectors.values.filter((v) => !v.decode_only)) {
    const packed = pack(value(v.value, true), names);
    const got = [packed.meta, ...packed.buffers, ...packed.refs].map((b) => Buffer.from(b).toString("hex"));
    assert.deepEqual(
      got,
      [v.meta, ...v.buffers, ...ids(hex(v.refs)).map((r) => Buffer.from(r).toString("hex"))],
      v.name,
    );
  }
});

test("values are read as the vectors say", () => {
  for (const v of vectors.values) {
    if (v.not_portable) {
      assert.throws(
        () => unpack(parts(v), make),
        (e) => badValue(e) && (e as Error).message.includes(v.not_portable as string),
        v.name,
      );
    } else assert.deepEqual(unpack(parts(v), make), value(v.value, false), v.name);
  }
});

test("what is read is written again as it was, but for floats that are whole", () => {
  for (const v of vectors.values.filter((v) => !v.decode_only && !/float|complex|several types/.test(v.name))) {
    assert.equal(Buffer.from(pack(unpack(parts(v), make), names).meta).toString("hex"), v.meta, v.name);
  }
});

test("malformed values are refused", () => {
  for (const v of vectors.malformed) assert.throws(() => unpack(parts(v), make), badValue, v.name);
});

test("stored values are read as the vectors say", () => {
  for (const v of vectors.stored) assert.deepEqual(structuredClone(open(hex(v.stored))), parts(v), v.name);
  for (const v of vectors.stored_malformed) assert.throws(() => open(hex(v.stored)), badValue, v.name);
});

test("NaN and the extremes of numbers keep their values", () => {
  const values = [
    Number.NaN,
    -0,
    Number.MAX_VALUE,
    Number.MIN_VALUE,
    Number.MAX_SAFE_INTEGER,
    Number.MIN_SAFE_INTEGER,
    2 ** 53,
    2n ** 63n - 1n,
    -(2n ** 63n),
  ];
  assert.deepEqual(unpack(pack(values), make), values);
  assert.equal(unpack(pack(5n), make), 5, "an integer that a number can hold is read as a number");
});

test("what cannot cross is refused with the path to it", () => {
  const cycle: { list: unknown[] } = { list: [1] };
  cycle.list.push({ again: cycle });
  const deep = (n: number): unknown => (n ? [deep(n - 1)] : 1);
  const refused: [unknown, RegExp][] = [
    [cycle, /value\.list\[1\]\.again is a value that contains itself/],
    [{ a: { "b c": [0, () => 1] } }, /value\.a\["b c"\]\[1\] is a function/],
    [[new Set()], /value\[0\] is a Set/],
    ["\ud800", /value is text with half a character/],
    [new Date(Number.NaN), /value is an invalid Date/],
    [
      new Map<unknown, unknown>([
        [1, "a"],
        [1n, "b"],
      ]),
      /two keys that are equal/,
    ],
    [new Map([[{ f: Symbol() }, 1]]), /a key of value\.f is a symbol/],
    [deep(1001), /nested deeper than 1000 levels/],
  ];
  for (const [v, message] of refused)
    assert.throws(
      () => pack(v),
      (e) => badValue(e) && message.test((e as Error).message),
      String(message),
    );
  const shared = [1];
  assert.deepEqual(
    unpack(pack([shared, shared, deep(999)]), make),
    [[1], [1], deep(999)],
    "the same array twice is no cycle",
  );
});
