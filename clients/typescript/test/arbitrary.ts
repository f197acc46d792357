// Random values of the kinds that structuredClone copies, and an exact description by which two values are compared.
import { types } from "node:util";

const VIEWS = [
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  DataView,
];
const NUMBERS = [0, -0, 1, -1, 127, 128, 0.1, 2 ** 32, 2 ** 53, -(2 ** 53) + 1, Number.NaN, -Infinity];
const BIGINTS = [0n, 5n, -5n, 2n ** 63n, -(10n ** 40n)];
const TEXTS = ["", "a", "\ufeffé😀", "\ud800", "x".repeat(1500), "é".repeat(5000), `\udc00${"y".repeat(900)}`];
const KEYS = ["name", "b", "a", "id", "10", "2", "__proto__", "", "é", "k".repeat(80)];

/** Returns the value for a seed. Its objects are often shared, and may form cycles. */
export function arbitrary(seed: number): unknown {
  let state = seed;
  const below = (n: number) => {
    state = (state + 0x6d2b79f5) | 0; // mulberry32
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) % n;
  };
  const pick = <T>(all: readonly T[]) => all[below(all.length)] as T;
  const objects: object[] = [];
  const memories: ArrayBuffer[] = [];
  const add = <T extends object>(object: T, fill: (object: T) => unknown = () => {}) => {
    objects.push(object);
    for (let left = below(4); left > 0; left--) fill(object);
    return object;
  };
  const memory = () => Uint8Array.from({ length: pick([0, 16, 1024, 4800]) }, () => below(256)).buffer;
  const set = (object: object, key: string, value: unknown) =>
    Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true });
  const value = (depth: number): unknown => {
    const child = () => value(depth + 1);
    const leaves = [
      () => pick([undefined, null, true, false]),
      () => pick(NUMBERS),
      () => pick(BIGINTS),
      () => pick(TEXTS),
      () => (objects.length > 0 ? pick(objects) : null),
      () => add(new Date(pick([0, -1, 1.7e12 + 1, 8.64e15, Number.NaN]))),
      () => add(pick([/a+/gi, /\/\n/u, /(?:)/])),
      () => add(Object(pick([1, "a", true, 5n]))),
      () => add(new (pick(VIEWS) as Uint8ArrayConstructor)(memory())),
      () => memories[memories.push(add(memory())) - 1],
    ];
    const containers = [
      () => add({}, (object) => set(object, pick(KEYS), child())),
      () => add<unknown[]>([], (array) => array.push(child())),
      () => add<unknown[]>(new Array(below(3)), (array) => set(array, pick(KEYS), child())),
      () => add(new Map(), (map) => map.set(below(2) ? pick(KEYS) : child(), child())),
      () => add(new Set(), (values) => values.add(child())),
      // structuredClone cannot copy an error whose cause leads back to it.
      () =>
        add(new (pick([Error, TypeError, RangeError]))(pick(TEXTS), below(2) ? { cause: pick(BIGINTS) } : undefined)),
      () => {
        const shared = memories.length > 0 ? pick(memories) : memory();
        const offset = shared.byteLength > 0 ? pick([0, 8]) : 0;
        return [new (pick(VIEWS) as Uint8ArrayConstructor)(shared, offset), shared];
      },
    ];
    return pick(depth < 4 && below(5) < 3 ? containers : leaves)();
  };
  return value(0);
}

/** Describes a value with its classes, the order of its keys, and which objects and memory it shares. */
export function fingerprint(root: unknown): unknown {
  const numbers = new Map<object, number>();
  const describe = (value: unknown): unknown => {
    if (typeof value !== "object" || value === null) return value;
    if (numbers.has(value)) return `object ${numbers.get(value)}`;
    numbers.set(value, numbers.size);
    const type = Object.getPrototypeOf(value).constructor.name;
    if (ArrayBuffer.isView(value)) {
      // Only an ArrayBuffer that is itself in the value is compared, at the end: a large view may lie in the memory of
      // the whole value.
      const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex");
      views.push(value);
      return [type, bytes];
    }
    if (types.isAnyArrayBuffer(value)) return [type, Buffer.from(value).toString("hex")];
    if (value instanceof Map || value instanceof Set)
      return [type, [...value.entries()].map((entry) => entry.map(describe))];
    if (value instanceof Date || types.isBoxedPrimitive(value)) return [type, value.valueOf()];
    if (value instanceof RegExp) return [type, String(value)];
    if (value instanceof Error) return [type, value.message, value.stack, "cause" in value, describe(value.cause)];
    return [
      type,
      Array.isArray(value) && value.length,
      Object.entries(value).map(([key, one]) => [key, describe(one)]),
    ];
  };
  const views: ArrayBufferView[] = [];
  const description = describe(root);
  return [description, views.map(({ buffer, byteOffset }) => numbers.has(buffer) && [numbers.get(buffer), byteOffset])];
}
