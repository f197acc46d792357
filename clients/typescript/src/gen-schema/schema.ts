/** Schemas as proto/mobula/schema/v1/schema.proto has them in JSON: what is not there is what protobuf leaves out. */

export interface Type {
  readonly kind: `KIND_${string}`;
  readonly bits?: number;
  /**
   * For bytes, a map or an optional, the JavaScript form that a worker makes: "Buffer", "ArrayBuffer", "Map", "Record"
   * or "undefined".
   */
  readonly id?: string;
  readonly key?: Type;
  readonly element?: Type;
  readonly elements?: readonly Type[];
  readonly rank?: number;
  readonly fields?: readonly Field[];
}

export interface Field {
  readonly name: string;
  readonly type: Type;
  readonly optional?: true;
  readonly doc?: string;
}

export interface Parameter {
  readonly name?: string;
  readonly type: Type;
  readonly optional?: true;
  readonly variadic?: true;
  readonly default?: string;
}

export interface Callable {
  readonly name: string;
  readonly id: string;
  readonly doc?: string;
  readonly parameters?: readonly Parameter[];
  readonly results?: readonly Parameter[];
  readonly stream?: true;
  readonly options?: Readonly<Record<string, string>>;
}

export interface Actor {
  readonly name: string;
  readonly id: string;
  readonly doc?: string;
  readonly constructors: readonly Callable[];
  readonly methods?: readonly Callable[];
  readonly options?: Readonly<Record<string, string>>;
}

export interface Definition {
  readonly id: string;
  readonly name: string;
  readonly doc?: string;
  readonly form: "FORM_STRUCTURE" | "FORM_ENUM" | "FORM_UNION" | "FORM_PLAIN";
  /** The property whose value says which of `fields` a union holds. */
  readonly discriminator?: string;
  /** The name of the codec of a plain type. Only workers of TypeScript read this key. */
  readonly codec?: string;
  readonly type?: Type;
  readonly fields?: readonly Field[];
  readonly values?: readonly { readonly name: string; readonly text?: string; readonly number?: string }[];
}

export interface Schema {
  readonly language: "LANGUAGE_TYPESCRIPT";
  /**
   * Says that `x?: T | null` has an optional type, which it does not in schemas of earlier versions. Only workers of
   * TypeScript read this key.
   */
  readonly marksNull?: true;
  readonly module: string;
  readonly name: string;
  readonly functions?: readonly Callable[];
  readonly actors?: readonly Actor[];
  readonly definitions?: readonly Definition[];
}

/** Returns an object without the entries that are undefined, empty lists and empty texts. */
export function compact<T extends object>(value: { readonly [K in keyof T]: T[K] | undefined }): T {
  const entries = Object.entries(value).filter(
    ([, v]) => v !== undefined && v !== "" && !(Array.isArray(v) && v.length === 0),
  );
  return Object.fromEntries(entries) as T;
}
