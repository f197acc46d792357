import type { Checker, Symbol as Sym, Type as TsType } from "typescript/sync";

import type { CodecOf, FoundCodec } from "./codecs.js";
import { Refusal } from "./problems.js";
import { compact, type Definition, type Field, type Type } from "./schema.js";

/** The compiler's flags, which it has when it is there. */
export type Flags = Pick<typeof import("typescript/sync"), "SignatureKind" | "SymbolFlags" | "TypeFlags">;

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

/** Ends the advice for a union whose cases cannot be told apart. */
const TAG_FIX = 'such as kind: "circle", with one literal that no other case has';

const maps = new Set(["Map", "ReadonlyMap"]);
/** What a function returns that gives its values one by one. */
export const streams = new Set([
  "Generator",
  "AsyncGenerator",
  "IterableIterator",
  "AsyncIterableIterator",
  "IteratorObject",
  "AsyncIterable",
]);

/** Converts the types of one module, and keeps the definitions of those that have a name. */
export class Types {
  readonly definitions = new Map<string, Definition>();
  readonly #checker: Checker;
  readonly #flags: Flags;
  readonly #codecOf: CodecOf;
  /** The declared types, by the id of a type, the ids of the cases of a union, or the name of a codec. */
  readonly #known = new Map<number | string, Type>();

  constructor(checker: Checker, flags: Flags, codecOf: CodecOf) {
    this.#codecOf = codecOf;
    this.#checker = checker;
    this.#flags = flags;
  }

  /** Returns the type of values of a type. The name is for what has none of its own. Throws a Refusal. */
  convert(type: TsType, name: string): Type {
    const known = this.#known.get(type.id);
    if (known) return known;
    const codec = this.#codecOf(type);
    if (codec) return this.#encoded(codec);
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
    if (type.isTypeParameter())
      throw new Refusal("callers in other languages cannot choose its type", "write the type");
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
      const members = some.map(
        (t, i) => (t.flags & f.EnumLike ? t.getSymbol()?.name : undefined) ?? word(String(values[i])),
      );
      return wrap(this.#enum(alias, alias?.name ?? name, members, values as (string | number)[], isText));
    }
    if (some.length === 1) return wrap(this.convert(some[0] as TsType, name));
    const elements = some.filter(
      (t, i) => !(t.flags & f.BooleanLike) || some.findIndex((o) => o.flags & f.BooleanLike) === i,
    );
    if (elements.some((t) => this.#codecOf(t))) {
      throw new Refusal(
        "a value from another language does not say whether it needs a codec",
        `wrap each alternative in an object with a tag, ${TAG_FIX}`,
      );
    }
    const cases = elements.filter((t) => this.#isStructure(t));
    if (cases.length < 2)
      return wrap({ kind: "KIND_UNION", elements: elements.map((t, i) => this.convert(t, `${name}${i + 1}`)) });
    const others = elements.filter((t) => !cases.includes(t)).map((t, i) => this.convert(t, `${name}${i + 1}`));
    const alias =
      others.length > 0 ? undefined : (optional ? this.#checker.getNonNullableType(type) : type)?.getAliasSymbol();
    const union = this.#discriminated(cases, alias, alias?.name ?? name);
    return wrap(others.length > 0 ? { kind: "KIND_UNION", elements: [...others, union] } : union);
  }

  /** Describes a union of structures, each of which has its own literal in one property. */
  #discriminated(cases: readonly TsType[], alias: Sym | undefined, name: string): Type {
    const key = cases
      .map((t) => t.id)
      .sort()
      .join();
    const known = this.#known.get(key);
    if (known) return known;
    const literals = cases.map((t) => this.#literals(t));
    // The names are sorted, so that the choice does not depend on the order of the cases.
    const discriminator = [...(literals[0]?.keys() ?? [])].sort().find((property) => {
      const tags = literals.map((of) => of.get(property));
      return (
        !tags.includes(undefined) &&
        new Set(tags).size === cases.length &&
        new Set(tags.map((tag) => typeof tag)).size === 1
      );
    });
    if (discriminator === undefined) {
      const refusal = new Refusal(
        "nothing in a value says which of several structures it is",
        `give each a tag, ${TAG_FIX}`,
      );
      if (!cases.some((t) => isForeign(t.getAliasSymbol() ?? t.getSymbol()))) throw refusal;
      throw new Refusal(refusal.why, `wrap each in an object of your own with a tag, ${TAG_FIX}`, "", true);
    }
    const tags = literals.map((of) => of.get(discriminator));
    const type: Type =
      typeof tags[0] === "string"
        ? { kind: "KIND_STRING" }
        : typeof tags[0] === "boolean"
          ? { kind: "KIND_BOOL" }
          : number("INT", 64);
    return this.#define(key, name, (id) => {
      const fields = cases.map((t, i): Field => {
        const tag = String(tags[i]);
        return { name: tag, type: this.#inside(t, id + word(tag).split("_").map(pascal).join(""), "") };
      });
      return {
        doc: this.#doc(alias),
        form: "FORM_UNION",
        type,
        discriminator,
        fields: fields.sort((a, b) => (a.name < b.name ? -1 : 1)),
      };
    });
  }

  /** Returns the properties of a structure that can have only one value, with those values. */
  #literals(type: TsType): Map<string, string | number | boolean> {
    const found = new Map<string, string | number | boolean>();
    for (const property of this.#checker.getPropertiesOfType(type)) {
      const t = this.#checker.getTypeOfSymbol(property);
      if (!t || property.flags & this.#flags.SymbolFlags.Optional) continue;
      const value = t.isStringLiteralType() || t.isNumberLiteralType() || t.isBooleanLiteralType() ? t.value : "";
      if (value !== "" && (typeof value !== "number" || Number.isSafeInteger(value))) found.set(property.name, value);
    }
    return found;
  }

  /** Reports whether values of a type are sent as maps of their properties. */
  #isStructure(type: TsType): boolean {
    const [checker, f] = [this.#checker, this.#flags.TypeFlags];
    if (!(type.flags & (f.Object | f.Intersection)) || checker.isTupleType(type) || checker.isArrayType(type))
      return false;
    const name = type.getSymbol()?.name ?? "";
    if (
      Object.hasOwn(classes, name) ||
      maps.has(name) ||
      streams.has(name) ||
      ["Ref", "Set", "ReadonlySet", "Promise"].includes(name)
    )
      return false;
    if (type.getAliasSymbol()?.name === "Actor") return false;
    return checker.getPropertiesOfType(type).length > 0 || checker.getIndexInfosOfType(type).length === 0;
  }

  /** Describes a class that has a codec as the type that the codec sends. */
  #encoded({ name, wire }: FoundCodec): Type {
    if (this.#codecOf(wire))
      throw new Refusal(`the codec ${name} returns a class that has a codec itself`, "return plain data", "", true);
    const key = `codec ${name}`;
    return (
      this.#known.get(key) ??
      this.#define(key, pascal(word(name)), (id) => ({
        form: "FORM_PLAIN",
        type: this.#inside(wire, `${id}Value`, ".encode()"),
        codec: name,
      }))
    );
  }

  /** Adds a definition. It is known before `describe` runs, because its parts may have the same type. */
  #define(key: number | string, name: string, describe: (id: string) => Omit<Definition, "id" | "name">): Type {
    const id = this.#fresh(name);
    const declared: Type = { kind: "KIND_DECLARED", id };
    this.#known.set(key, declared);
    this.definitions.set(id, { id, name: id, form: "FORM_STRUCTURE" });
    try {
      this.definitions.set(id, compact<Definition>({ id, name: id, ...describe(id) }));
    } catch (e) {
      this.definitions.delete(id);
      this.#known.delete(key);
      throw e;
    }
    return declared;
  }

  #enum(
    alias: Sym | undefined,
    name: string,
    members: readonly string[],
    values: readonly (string | number)[],
    isText: boolean,
  ): Type {
    const same = [...this.definitions.values()].find((d) => d.name === name && d.values?.length === values.length);
    const id = same?.id ?? this.#fresh(name);
    const listed = values
      .map((value, i) => ({ name: members[i] as string, value }))
      .sort((a, b) => (isText ? (a.name < b.name ? -1 : 1) : Number(a.value) - Number(b.value))) // the compiler has them in an order of its own
      .map(({ name, value }) => (isText ? { name, text: value as string } : { name, number: String(value) }));
    const type = isText ? ({ kind: "KIND_STRING" } as const) : number("INT", 64);
    this.definitions.set(
      id,
      compact<Definition>({ id, name: id, doc: this.#doc(alias), form: "FORM_ENUM", type, values: listed }),
    );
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
      return {
        kind: "KIND_MAP",
        id: "Map",
        key: this.#inside(args()[0], `${name}Key`, "[key]"),
        element: this.#inside(args()[1], name, "[]"),
      };
    }
    if (symbol?.name === "Ref") return { kind: "KIND_REF", element: this.#inside(args()[0], name, ".get()") };
    if (called === "Actor") return { kind: "KIND_HANDLE" };
    const own = classes[symbol?.name ?? ""];
    if (own) return own;
    if (symbol && (symbol.name === "Set" || symbol.name === "ReadonlySet")) {
      throw new Refusal("sets cannot be sent to other languages", "use an array");
    }
    if (symbol?.name === "Promise") throw new Refusal("a promise does not cross processes", "await it, or use a Ref");
    if (symbol && streams.has(symbol.name))
      throw new Refusal("a stream is the result of a function, and cannot be part of a value", "use an array");
    const { Call, Construct } = this.#flags.SignatureKind;
    if (checker.getSignaturesOfType(type, Call).length + checker.getSignaturesOfType(type, Construct).length > 0) {
      throw new Refusal("functions do not cross processes", "send the function's name instead");
    }
    try {
      return this.#structure(type, called, name);
    } catch (e) {
      throw e instanceof Refusal ? this.#advise(e, type, called) : e;
    }
  }

  /**
   * Returns the refusal of a structure with a fix that the user can follow. That depends on who has declared the
   * structure.
   */
  #advise(refusal: Refusal, type: TsType, called: string): Refusal {
    const { Class, Interface, Variable } = this.#flags.SymbolFlags;
    const flags = type.getSymbol()?.flags ?? 0;
    if (flags & Class || (flags & Interface && flags & Variable)) {
      const call = `mobula.codec("${called}", ${called}, { encode, decode })`;
      return new Refusal(
        `${called} is a class without a codec`,
        `call ${call} at the top level of this module, or of a source file that it imports`,
        "",
        true,
      );
    }
    // A type such as Readonly<Order> or Record<string, Order> belongs to the compiler, but its properties are the
    // user's.
    const property = this.#checker.getPropertiesOfType(type).find(({ name }) => refusal.path.split(/[.[]/)[1] === name);
    if (!property || refusal.settled) return refusal;
    if (!isForeign(property)) return new Refusal(refusal.why, refusal.fix, refusal.path, true);
    return new Refusal(
      refusal.why,
      `the property belongs to another package, so send a type of your own without ${property.name}`,
      refusal.path,
      true,
    );
  }

  #structure(type: TsType, called: string, name: string): Type {
    const checker = this.#checker;
    const properties = checker.getPropertiesOfType(type);
    const index = checker.getIndexInfosOfType(type)[0];
    if (index && properties.length === 0) {
      return {
        kind: "KIND_MAP",
        id: "Record",
        key: this.convert(index.keyType, name),
        element: this.#inside(index.valueType, name, "[]"),
      };
    }
    return this.#define(
      type.id,
      /^[A-Z_a-z]\w*$/.test(called) && called !== "__type" && called !== "__object" ? called : name,
      (id) => {
        const fields = properties.map((p): Field => {
          const optional = (p.flags & this.#flags.SymbolFlags.Optional) !== 0;
          const held = this.#inside(checker.getTypeOfSymbol(p), `${id}${pascal(p.name)}`, `.${p.name}`);
          const given =
            optional && held.kind === "KIND_OPTIONAL" && held.id === "undefined" ? (held.element as Type) : held;
          return compact<Field>({ name: p.name, type: given, optional: optional || undefined, doc: this.#doc(p) });
        });
        return { doc: this.#doc(type.getAliasSymbol() ?? type.getSymbol()), form: "FORM_STRUCTURE", fields };
      },
    );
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

/**
 * Reports whether a declaration belongs to another package, or to the compiler's library, so that the user cannot
 * change it.
 */
function isForeign(symbol: Sym | undefined): boolean {
  return symbol?.declarations.some(({ path }) => /[/]node_modules[/]|[/]lib\.[\w.]+\.d\.ts$/.test(path)) ?? false;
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
