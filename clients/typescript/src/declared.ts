// Converts the plain data that another language sent to the type that a schema declares. A value that already has its
// type is not changed or copied, and a value of another kind is left as it is.
import type { Definition, Field, Type } from "./gen-schema/schema.js";
import { heldBy, Ref } from "./refs.js";
import { codecOf, decode } from "./values/codecs.js";
import { Tensor, TYPED_ARRAYS } from "./values/types.js";

/**
 * Returns a value as its declared type. It may change the value in place. `seen` has the structures that were already
 * converted, for values with cycles.
 */
export type Fit = (value: unknown, seen: Set<object>) => unknown;

export type Fields = Record<string, unknown>;

export interface TypedArrayClass {
  new (length: number): object;
  from(elements: never): object;
}

function isPlainObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

/** Returns the letters and digits of a name in lower case, so that OwnerID, ownerId and owner_id are equal. */
function fold(name: string): string {
  return name.replace(/[^\p{L}\p{N}]/gu, "").toLowerCase() || name;
}

/**
 * Returns the key of an object that is another language's spelling of a field's name. Keys that are `known` belong to
 * other fields.
 */
export function otherSpelling(value: object, name: string, known: ReadonlySet<string>): string | undefined {
  return Object.keys(value).find((key) => !known.has(key) && fold(key) === fold(name));
}

/** Returns the characters of a name before its first letter or digit. */
function prefixOf(name: string): string {
  return name.replace(/[\p{L}\p{N}].*/su, "");
}

/**
 * Returns the key of an object that holds a field. An optional field may really be missing, so `_id` is not taken for
 * `id`, or `id` for `_id`.
 */
function keyOf(value: object, { name, optional }: Field, known: ReadonlySet<string>): string | undefined {
  if (Object.hasOwn(value, name)) return name;
  return Object.keys(value).find(
    (key) => !known.has(key) && fold(key) === fold(name) && (!optional || prefixOf(key) === prefixOf(name)),
  );
}

/** Reports whether an object is not empty, and all of its keys are spellings of these fields. */
export function hasOnlyFields(value: object, fields: readonly Field[]): boolean {
  const keys = Object.keys(value);
  return keys.length > 0 && keys.every((key) => fields.some(({ name }) => fold(name) === fold(key)));
}

/** Returns an integer as a number, if a number holds it exactly. */
function narrow(value: unknown): unknown {
  return typeof value === "bigint" && Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

/**
 * Returns the elements of a list, of an array of numbers or of a nil slice. It returns undefined for any other value.
 */
export function elementsOf(value: unknown): unknown[] | undefined {
  if (Array.isArray(value)) return value;
  if (value === null) return [];
  if (ArrayBuffer.isView(value) && !(value instanceof DataView))
    return Array.from(value as unknown as ArrayLike<unknown>, narrow);
  if (value instanceof Tensor && value.dtype === "bool" && value.shape.length === 1)
    return Array.from(value.data, (byte) => byte !== 0);
  return undefined;
}

/**
 * Returns a list of numbers as a typed array. It returns the value itself if an integer array cannot hold its elements.
 */
export function toTypedArray(of: TypedArrayClass, value: unknown): unknown {
  const elements = value instanceof of ? undefined : elementsOf(value);
  if (!elements) return value;
  if (of === Float32Array || of === Float64Array) return of.from(elements.map(Number) as never);
  if (!elements.every((n) => typeof n === "bigint" || Number.isInteger(n))) return value;
  const exact = (elements as number[]).map((n) =>
    of === BigInt64Array || of === BigUint64Array ? BigInt(n) : Number(n),
  );
  const made = of.from(exact as never) as ArrayLike<unknown>;
  return exact.every((n, i) => made[i] === n) ? made : value;
}

/** The conversions for the types of one schema. */
export class Declared {
  readonly #definitions: ReadonlyMap<string, Definition>;
  readonly #structures = new Map<string, Fit>();
  readonly #marksNull: boolean;

  /** `marksNull` is false for a schema that describes `x?: T | null` and `x?: T` alike. */
  constructor(definitions: readonly Definition[] = [], marksNull = true) {
    this.#marksNull = marksNull;
    this.#definitions = new Map(definitions.map((definition) => [definition.id, definition]));
  }

  /** Returns the conversion to a type, or undefined if its values need none. */
  fit(type: Type | undefined): Fit | undefined {
    switch (type?.kind) {
      case "KIND_INT":
        return type.bits ? undefined : (value) => (Number.isInteger(value) ? BigInt(value as number) : value);
      case "KIND_FLOAT":
        return (value) => (typeof value === "bigint" ? Number(value) : value);
      case "KIND_BYTES":
        return (value) => toBytes(value, type.id);
      case "KIND_TENSOR": {
        const of = typedArrayOf(type);
        return of && ((value) => toTypedArray(of, value));
      }
      case "KIND_LIST": {
        const element = this.fit(type.element);
        return list(element && (() => element));
      }
      case "KIND_TUPLE": {
        const elements = type.elements?.map((element) => this.fit(element)) ?? [];
        return list((i) => elements[i]);
      }
      case "KIND_MAP":
        return map(type.id, this.fit(type.key), this.fit(type.element));
      case "KIND_OPTIONAL":
        return optional(this.fit(type.element), type.id === "undefined");
      case "KIND_UNION":
        return this.#union(type.elements ?? []);
      case "KIND_REF":
        return ref(this.fit(type.element));
      case "KIND_DECLARED":
        return this.#declared(this.#definitions.get(type.id ?? ""));
      default:
        return undefined;
    }
  }

  /**
   * Returns the conversion for a field or a parameter. If it may be left out and its type has no null, nil means that
   * it is left out.
   */
  fitOf({ type, optional: mayBeMissing }: Pick<Field, "type" | "optional">): Fit | undefined {
    const fit = this.fit(type);
    return mayBeMissing && !["KIND_OPTIONAL", "KIND_ANY", "KIND_NIL"].includes(type.kind)
      ? optional(fit, this.#marksNull)
      : fit;
  }

  #declared(definition: Definition | undefined): Fit | undefined {
    if (definition?.form === "FORM_STRUCTURE") return this.#structure(definition);
    if (definition?.form === "FORM_UNION") return this.#discriminated(definition);
    return definition?.codec === undefined ? undefined : this.#instance(definition.codec, definition.type);
  }

  /** Decodes an instance of a class that has a codec. A caller in TypeScript has sent the instance itself. */
  #instance(codec: string, wire: Type | undefined): Fit {
    let fit: Fit | undefined; // made on first use, because the encoded type may contain the class
    return (value, seen) => {
      if (value === undefined || (typeof value === "object" && value !== null && codecOf(value))) return value;
      fit ??= this.fit(wire) ?? ((plain) => plain);
      const encoded = fit(value, seen);
      return encoded === null && wire?.kind !== "KIND_OPTIONAL" ? null : decode(codec, encoded);
    };
  }

  /** Converts a value to the case that its tag names. */
  #discriminated({ discriminator = "", fields = [] }: Definition): Fit {
    const cases = new Map(fields.map(({ name, type }) => [name, this.fit(type)]));
    return (value, seen) => {
      if (!isPlainObject(value)) return value;
      const sent = Object.hasOwn(value, discriminator) ? discriminator : otherSpelling(value, discriminator, new Set());
      if (sent === undefined) return value;
      if (sent !== discriminator) {
        value[discriminator] = value[sent];
        delete value[sent];
      }
      return cases.get(String(value[discriminator]))?.(value, seen) ?? value;
    };
  }

  #structure(definition: Definition): Fit {
    const { id } = definition;
    const known = new Set(definition.fields?.map(({ name }) => name));
    // made on first use, because types may refer to each other
    let fields: readonly (readonly [Field, Fit | undefined])[] | undefined;
    const fit: Fit =
      this.#structures.get(id) ??
      ((value, seen) => {
        if (!isPlainObject(value) || seen.has(value)) return value;
        seen.add(value);
        fields ??= definition.fields?.map((field) => [field, this.fitOf(field)] as const) ?? [];
        for (const [field, fit] of fields) {
          const { name } = field;
          const sent = keyOf(value, field, known);
          if (sent === undefined) continue;
          const before = value[sent];
          const after = fit ? fit(before, seen) : before;
          if (sent !== name || after !== before) {
            if (sent !== name || after === undefined) delete value[sent];
            if (after !== undefined) value[name] = after;
          }
        }
        return value;
      });
    this.#structures.set(id, fit);
    return fit;
  }

  /** Converts a value to the first alternative of its kind, unless it already is one of the alternatives. */
  #union(types: readonly Type[]): Fit {
    const alternatives = types.map((type) => ({ type, fit: this.fit(type) }));
    return (value, seen) => {
      for (const kind of kindsOf(value)) {
        const matching = alternatives.filter(({ type, fit }) => type.kind === kind && fit);
        if (matching.length > 1) return value; // nothing in the value says which one is meant
        if (matching[0]?.fit) return matching[0].fit(value, seen);
        // an enum
        if (typeof value === "number" && types.some((type) => type.kind === "KIND_DECLARED" && !this.fit(type)))
          return value;
      }
      return value;
    };
  }
}

/** Lists the kinds of types that a value can have, the closest first. */
export function kindsOf(value: unknown): readonly string[] {
  if (typeof value === "number") return ["KIND_FLOAT", "KIND_INT"];
  if (typeof value === "bigint") return ["KIND_INT", "KIND_FLOAT"];
  if (value instanceof Uint8Array) return ["KIND_BYTES"];
  if (value instanceof Ref) return ["KIND_REF"];
  if (value instanceof Map) return ["KIND_MAP"];
  if (isPlainObject(value)) return ["KIND_DECLARED", "KIND_MAP"];
  if (ArrayBuffer.isView(value) || value instanceof Tensor) return ["KIND_TENSOR", "KIND_LIST", "KIND_TUPLE"];
  return value === null || Array.isArray(value)
    ? ["KIND_LIST", "KIND_TUPLE", "KIND_TENSOR", "KIND_MAP", "KIND_BYTES"]
    : [];
}

function typedArrayOf({ element, rank }: Type): TypedArrayClass | undefined {
  const name = `${element?.kind.slice("KIND_".length).toLowerCase()}${element?.bits}`;
  return rank === 1 ? (TYPED_ARRAYS as Record<string, TypedArrayClass | undefined>)[name] : undefined;
}

function toBytes(sent: unknown, className: string | undefined): unknown {
  const value = sent === null ? new Uint8Array() : sent;
  if (!(value instanceof Uint8Array)) return value;
  if (className === "Buffer" && !Buffer.isBuffer(value))
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return className === "ArrayBuffer" ? new Uint8Array(value).buffer : value;
}

function optional(fit: Fit | undefined, nilIsUndefined: boolean): Fit | undefined {
  if (!fit && !nilIsUndefined) return undefined;
  return (value, seen) => {
    if (value === null) return nilIsUndefined ? undefined : null;
    return value === undefined || !fit ? value : fit(value, seen);
  };
}

function list(fitAt: ((index: number) => Fit | undefined) | undefined): Fit {
  return (value, seen) => {
    const elements = elementsOf(value);
    if (fitAt) {
      elements?.forEach((element, i) => {
        const fit = fitAt(i);
        if (fit) elements[i] = fit(element, seen);
      });
    }
    return elements ?? value;
  };
}

/** Converts maps. `className` is "Map" or "Record"; a schema of an earlier version has neither. */
function map(className: string | undefined, key: Fit | undefined, element: Fit | undefined): Fit {
  return (sent, seen) => {
    let value = sent === null ? {} : sent;
    if (className === "Map" && isPlainObject(value)) value = new Map(Object.entries(value));
    else if (className === "Record" && value instanceof Map) value = Object.fromEntries(value);
    if (value instanceof Map && (key || element)) {
      const entries = [...value];
      value.clear();
      for (const [k, v] of entries) value.set(key ? key(k, seen) : k, element ? element(v, seen) : v);
    } else if (isPlainObject(value) && element) {
      for (const [k, v] of Object.entries(value)) value[k] = element(v, seen);
    }
    return value;
  };
}

function ref(fit: Fit | undefined): Fit | undefined {
  return (
    fit &&
    ((value) => {
      if (value instanceof Ref) heldBy(value).fit = (inner) => fit(inner, new Set());
      return value;
    })
  );
}

/** Describes a type, and adds the structures that it mentions to `definitions`, by the function that reads each. */
export type Describe = (definitions: Map<unknown, Definition>) => Type;

/** The types of the results of generated stubs, by the function that reads them. */
export const describers = new WeakMap<object, Describe>();
const descriptions = new WeakMap<object, string>();

/**
 * Returns the type of a ref from a generated stub as JSON, or null if its value needs no conversion. A call of
 * TypeScript sends it in the place of the ref, because the worker may not know the types of its function.
 */
export function descriptionOf(read: object | undefined): string | null {
  const describe = read && describers.get(read);
  if (!describe) return null;
  let description = descriptions.get(read);
  if (description === undefined) {
    const definitions = new Map<unknown, Definition>();
    description = JSON.stringify({ type: describe(definitions), definitions: [...definitions.values()] });
    descriptions.set(read, description);
  }
  return description;
}

const DESCRIBED_MAX = 1000;
const described = new Map<string, Fit | undefined>();

/** Converts the value of a ref to the type that `descriptionOf` gave for it. */
export function fitDescribed(description: string, value: unknown): unknown {
  if (!described.has(description)) {
    if (described.size >= DESCRIBED_MAX) described.clear();
    const { type, definitions } = JSON.parse(description) as { type: Type; definitions: Definition[] };
    described.set(description, new Declared(definitions).fit(type));
  }
  const fit = described.get(description);
  return fit ? fit(value, new Set()) : value;
}
