import type { Checker, Symbol as Sym, Type as TsType } from "typescript/unstable/sync";

import { Refusal } from "./problems.js";
import { compact, type Definition, type Field, type Type } from "./schema.js";

/** The compiler's flags, which it has when it is there. */
export type Flags = Pick<typeof import("typescript/unstable/sync"), "SignatureKind" | "SymbolFlags" | "TypeFlags">;

const number = (kind: "INT" | "UINT" | "FLOAT", bits: number): Type => ({ kind: `KIND_${kind}`, bits });
const vector = (element: Type): Type => ({ kind: "KIND_TENSOR", element, rank: 1 });

/** Classes whose values have a form of their own, by name. */
const classes: Readonly<Record<string, Type>> = {
  Uint8Array: { kind: "KIND_BYTES" },
  Buffer: { kind: "KIND_BYTES", id: "Buffer" },
  ArrayBuffer: { kind: "KIND_BYTES", id: "ArrayBuffer" },
  Int8Array: vector(number("INT", 8)),
  Int16Array: vector(number("INT", 16)),
  Int32Array: vector(number("INT", 32)),
  BigInt64Array: vector(number("INT", 64)),
  Uint16Array: vector(number("UINT", 16)),
  Uint32Array: vector(number("UINT", 32)),
  BigUint64Array: vector(number("UINT", 64)),
  Float32Array: vector(number("FLOAT", 32)),
  Float64Array: vector(number("FLOAT", 64)),
  Tensor: { kind: "KIND_TENSOR" },
  Date: { kind: "KIND_TIME" },
  Time: { kind: "KIND_TIME" },
  Duration: { kind: "KIND_DURATION" },
  Complex: { kind: "KIND_COMPLEX", bits: 128 },
  Float: number("FLOAT", 64),
  Error: { kind: "KIND_ERROR" },
  ProtobufMessage: { kind: "KIND_MESSAGE" },
};

const maps = new Set(["Map", "ReadonlyMap"]);
/** What a function returns that gives its values one by one. */
export const streams = new Set(["Generator", "AsyncGenerator", "IterableIterator", "AsyncIterableIterator", "IteratorObject", "AsyncIterable"]);

/** Converts the types of one module, and keeps the definitions of those that have a name. */
export class Types {
  readonly definitions = new Map<string, Definition>();
  readonly #checker: Checker;
  readonly #flags: Flags;
  readonly #known = new Map<number, Type>();

  constructor(checker: Checker, flags: Flags) {
    this.#checker = checker;
    this.#flags = flags;
  }

  /** Returns the type of values of a type. The name is for what has none of its own. Throws a Refusal. */
  convert(type: TsType, name: string): Type {
    const known = this.#known.get(type.id);
    if (known) return known;
    const f = this.#flags.TypeFlags;
    if (type.flags & (f.Any | f.Unknown)) {
      if (type.isErrorType()) throw new Refusal("its type cannot be resolved", "fix the compiler's errors first");
      return { kind: "KIND_ANY" };
    }
    if (type.flags & f.BooleanLike) return { kind: "KIND_BOOL" };
    if (type.isUnionType()) return this.#union(type, type.getTypes(), name);
    if (type.isStringLiteralType() || type.isNumberLiteralType()) return this.#union(type, [type], name);
    if (type.flags & f.StringLike) return { kind: "KIND_STRING" };
    if (type.flags & f.NumberLike) return number("FLOAT", 64);
    if (type.flags & f.BigIntLike) return { kind: "KIND_INT" };
    if (type.flags & (f.Null | f.Undefined | f.Void)) return { kind: "KIND_NIL" };
    if (type.flags & f.ESSymbolLike) throw new Refusal("symbols cannot be sent to other languages", "use text");
    if (type.isTypeParameter()) throw new Refusal("callers in other languages cannot choose its type", "write the type");
    return this.#object(type, name);
  }

  #inside(type: TsType | undefined, name: string, step: string): Type {
    if (!type) throw new Refusal("its type is not known", "write it", step);
    try {
      return this.convert(type, name);
    } catch (e) {
      throw e instanceof Refusal ? e.under(step) : e;
    }
  }

  #union(type: TsType, all: readonly TsType[], name: string): Type {
    const f = this.#flags.TypeFlags;
    const some = all.filter((t) => !(t.flags & (f.Null | f.Undefined | f.Void)));
    const optional = some.length < all.length;
    const id = all.some((t) => t.flags & f.Null) ? undefined : "undefined";
    const wrap = (element: Type): Type => (optional ? compact<Type>({ kind: "KIND_OPTIONAL", id, element }) : element);
    if (some.length === 0) return { kind: "KIND_NIL" };
    if (some.every((t) => t.flags & f.BooleanLike)) return wrap({ kind: "KIND_BOOL" });
    const values = some.map((t) => (t.isStringLiteralType() || t.isNumberLiteralType() ? t.value : undefined));
    const isText = values.every((v) => typeof v === "string");
    if (isText || values.every((v) => Number.isSafeInteger(v))) {
      const alias = type.getAliasSymbol() ?? (type.flags & f.EnumLike ? type.getSymbol() : undefined);
      const members = some.map((t, i) => (t.flags & f.EnumLike ? t.getSymbol()?.name : undefined) ?? word(String(values[i])));
      return wrap(this.#enum(alias, alias?.name ?? name, members, values as (string | number)[], isText));
    }
    if (some.length === 1) return wrap(this.convert(some[0] as TsType, name));
    const elements = some.filter((t, i) => !(t.flags & f.BooleanLike) || some.findIndex((o) => o.flags & f.BooleanLike) === i);
    const converted = elements.map((t, i) => this.convert(t, `${name}${i + 1}`));
    if (converted.filter((t) => t.kind === "KIND_DECLARED" && this.definitions.get(t.id as string)?.form === "FORM_STRUCTURE").length > 1) {
      throw new Refusal("nothing in a value says which of several structures it is", "use one with optional properties");
    }
    return wrap({ kind: "KIND_UNION", elements: converted });
  }

  #enum(alias: Sym | undefined, name: string, members: readonly string[], values: readonly (string | number)[], isText: boolean): Type {
    const same = [...this.definitions.values()].find((d) => d.name === name && d.values?.length === values.length);
    const id = same?.id ?? this.#fresh(name);
    const listed = values
      .map((value, i) => ({ name: members[i] as string, value }))
      .sort((a, b) => (isText ? (a.name < b.name ? -1 : 1) : Number(a.value) - Number(b.value))) // the compiler has them in an order of its own
      .map(({ name, value }) => (isText ? { name, text: value as string } : { name, number: String(value) }));
    const type = isText ? ({ kind: "KIND_STRING" } as const) : number("INT", 64);
    this.definitions.set(id, compact<Definition>({ id, name: id, doc: this.#doc(alias), form: "FORM_ENUM", type, values: listed }));
    return { kind: "KIND_DECLARED", id };
  }

  #object(type: TsType, name: string): Type {
    const checker = this.#checker;
    const symbol = type.getSymbol();
    const called = type.getAliasSymbol()?.name ?? symbol?.name ?? "";
    const args = () => (type.isTypeReference() ? checker.getTypeArguments(type) : []);
    if (checker.isTupleType(type)) {
      return { kind: "KIND_TUPLE", elements: args().map((t, i) => this.#inside(t, `${name}${i + 1}`, `[${i}]`)) };
    }
    if (checker.isArrayType(type)) return { kind: "KIND_LIST", element: this.#inside(args()[0], name, "[]") };
    if (symbol && maps.has(symbol.name)) {
      return { kind: "KIND_MAP", id: "Map", key: this.#inside(args()[0], `${name}Key`, "[key]"), element: this.#inside(args()[1], name, "[]") };
    }
    if (symbol?.name === "Ref") return { kind: "KIND_REF", element: this.#inside(args()[0], name, ".get()") };
    if (called === "Actor") return { kind: "KIND_HANDLE" };
    const own = classes[symbol?.name ?? ""];
    if (own) return own;
    if (symbol && (symbol.name === "Set" || symbol.name === "ReadonlySet")) {
      throw new Refusal("sets cannot be sent to other languages", "use an array");
    }
    if (symbol?.name === "Promise") throw new Refusal("a promise does not cross processes", "await it, or use a Ref");
    if (symbol && streams.has(symbol.name)) throw new Refusal("a stream is the result of a function, and cannot be part of a value", "use an array");
    const { Call, Construct } = this.#flags.SignatureKind;
    if (checker.getSignaturesOfType(type, Call).length + checker.getSignaturesOfType(type, Construct).length > 0) {
      throw new Refusal("functions do not cross processes", "send the function's name instead");
    }
    return this.#structure(type, called, name);
  }

  #structure(type: TsType, called: string, name: string): Type {
    const checker = this.#checker;
    const properties = checker.getPropertiesOfType(type);
    const index = checker.getIndexInfosOfType(type)[0];
    if (index && properties.length === 0) {
      return { kind: "KIND_MAP", id: "Record", key: this.convert(index.keyType, name), element: this.#inside(index.valueType, name, "[]") };
    }
    const id = this.#fresh(/^[A-Z_a-z]\w*$/.test(called) && called !== "__type" && called !== "__object" ? called : name);
    const declared: Type = { kind: "KIND_DECLARED", id };
    this.#known.set(type.id, declared); // before its properties, which may have the same type
    this.definitions.set(id, { id, name: id, form: "FORM_STRUCTURE" });
    try {
      const fields = properties.map((p): Field => {
        const optional = (p.flags & this.#flags.SymbolFlags.Optional) !== 0;
        const held = this.#inside(checker.getTypeOfSymbol(p), `${id}${pascal(p.name)}`, `.${p.name}`);
        const given = optional && held.kind === "KIND_OPTIONAL" && held.id === "undefined" ? (held.element as Type) : held;
        return compact<Field>({ name: p.name, type: given, optional: optional || undefined, doc: this.#doc(p) });
      });
      this.definitions.set(
        id,
        compact<Definition>({ id, name: id, doc: this.#doc(type.getAliasSymbol() ?? type.getSymbol()), form: "FORM_STRUCTURE", fields }),
      );
    } catch (e) {
      this.definitions.delete(id);
      this.#known.delete(type.id);
      throw e;
    }
    return declared;
  }

  #doc(symbol: Sym | undefined): string {
    return symbol ? this.#checker.getDocumentationCommentOfSymbol(symbol).trim() : "";
  }

  /** Returns a name that no definition has. */
  #fresh(name: string): string {
    let fresh = name;
    for (let i = 2; this.definitions.has(fresh); i++) fresh = `${name}${i}`;
    return fresh;
  }
}

/** Writes a name as MaxRetries. */
export function pascal(name: string): string {
  return name.slice(0, 1).toUpperCase() + name.slice(1);
}

/** Returns a name for a value of an enum that has none. */
function word(value: string): string {
  const name = value.replace(/\W+/g, "_").replace(/^_+|_+$/g, "");
  return /^[A-Za-z_]/.test(name) ? name : `value_${name}`;
}
