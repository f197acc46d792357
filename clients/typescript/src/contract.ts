// A contract is the text of the signatures that a generated module expects. internal/contract has the grammar. The
// serving program compares the contract with its functions, and this file checks calls at run time.
import { Keywords } from "./calls.js";
import { MobulaError } from "./errors.js";
import { Ref } from "./refs.js";
import { isBytes, isDate, isMap } from "./values/realms.js";
import { Complex, Duration, Float, Tensor } from "./values/types.js";

/**
 * Returns nothing for a value that fits, else the path within it and what is wrong there: ".Cents is a string, where
 * int is declared".
 */
type Check = (value: unknown) => string | undefined;

interface Field {
  readonly name: string;
  readonly check: Check;
  readonly optional: boolean;
}

/**
 * Throws for arguments, in the form in which they are sent, that the function cannot take. It returns them as they are
 * submitted.
 */
export type CheckArguments = (args: readonly unknown[]) => readonly unknown[];

const isReal = (value: unknown) => typeof value === "number" || typeof value === "bigint" || value instanceof Float;
const isRecord = (value: unknown): value is Record<string, unknown> =>
  Object.prototype.toString.call(value) === "[object Object]";

/** What the words take. Those that are missing take anything. */
const WORDS = new Map<string, (value: unknown) => boolean>([
  ["bool", (value) => typeof value === "boolean"],
  ["int", (value) => Number.isSafeInteger(value) || typeof value === "bigint"],
  ["float", isReal],
  ["complex", (value) => isReal(value) || value instanceof Complex],
  ["text", (value) => typeof value === "string"],
  ["bytes", (value) => isBytes(value) || value instanceof ArrayBuffer],
  ["time", isDate],
  ["duration", (value) => value instanceof Duration],
]);

/** The functions and types of one package. */
export class Contract {
  readonly #lines: ReadonlyMap<string, string>;
  readonly #structures = new Map<string, readonly Field[]>();
  readonly #unions = new Map<string, readonly { key: string; tag: string; check: Check }[]>();
  readonly #keywords: boolean;

  /** With `keywords` its functions take arguments by name too. */
  constructor(text: string, keywords = false) {
    this.#keywords = keywords;
    this.#lines = new Map(text.split("\n").map((line) => [line.split(/[({]/, 1)[0] ?? "", line]));
  }

  /** Returns the lines that concern a function: its own, and those of the types that it mentions. */
  concerning(name: string): string {
    const found = new Set<string>();
    for (const left = [name]; left.length > 0;) {
      const next = left.pop() ?? "";
      const line = this.#lines.get(next);
      // a field may be called as a function is
      if (!line || found.has(line) || (found.size > 0 && line[next.length] !== "{")) continue;
      found.add(line);
      left.push(...(line.slice(next.length).match(/[\p{L}_][\p{L}\p{N}_]*/gu) ?? []));
    }
    return [...found].join("\n");
  }

  /** Returns the check of a function's arguments; one that the contract lacks takes any. */
  checker(name: string): CheckArguments {
    if (!this.#lines.has(name)) return (args) => args;
    const parameters = this.#fields(name);
    const refuse = (what: string) =>
      new MobulaError("INVALID_ARGUMENT", `${name}: ${what}`, {
        execution: "not executed",
        hint: `it is declared as ${this.#lines.get(name)}`,
      });
    const rest = parameters.findIndex(({ name }) => name.startsWith("..."));
    const places = rest < 0 ? parameters.length : rest;
    return (args) => {
      if (rest < 0 && args.length > places) throw refuse(`${args.length} arguments were given, but it takes ${places}`);
      for (let i = 0; i < places || i < args.length; i++) {
        const { name, check } = parameters[Math.min(i, places)] as Field;
        const wrong = args[i] instanceof Ref ? undefined : check(args[i]);
        if (wrong) throw refuse(`argument ${name.replace("=", "")}${wrong}`);
      }
      return this.#keywords && args.length <= places ? named(args, parameters) : args;
    };
  }

  /** Returns the parameters of a function or the fields of a structure. */
  #fields(name: string): readonly Field[] {
    let fields = this.#structures.get(name);
    if (!fields) {
      fields = parts(this.#lines.get(name)?.slice(name.length) ?? "", ",").map((part) => {
        const space = part.indexOf(" ");
        return { name: part.slice(0, space), check: this.#check(part.slice(space + 1)), optional: part.endsWith("?") };
      });
      this.#structures.set(name, fields);
    }
    return fields;
  }

  /** Checks a value of a discriminated union, whose fields have names such as "kind=circle". */
  #checkCase(union: string, value: Record<string, unknown>): string | undefined {
    let cases = this.#unions.get(union);
    if (!cases) {
      cases = this.#fields(union).flatMap(({ name, check }) =>
        [...new URLSearchParams(name)].map(([key, tag]) => ({ key, tag, check })),
      );
      this.#unions.set(union, cases);
    }
    const found = cases.find(({ key, tag }) => String(value[key]) === tag);
    if (found) return found.check(value);
    const key = cases[0]?.key ?? "";
    return `.${key} is ${String(value[key] ?? "missing")}, where one of ${cases.map(({ tag }) => tag).join(", ")} is declared`;
  }

  #check(type: string): Check {
    const misfit = (value: unknown) => ` is ${kindOf(value)}, where ${type} is declared`;
    if (type.endsWith("?")) {
      const check = this.#check(type.slice(0, -1));
      return (value) => (value === null || value === undefined ? undefined : check(value));
    }
    if (type.startsWith("[")) {
      const check = this.#check(type.slice(1, -1));
      return (value) => {
        if (Array.isArray(value)) return each(value.entries(), check);
        return ArrayBuffer.isView(value) || value instanceof Tensor ? undefined : misfit(value);
      };
    }
    if (type.startsWith("{")) {
      const check = this.#check(parts(type, ":")[1] ?? "");
      return (value) =>
        isMap(value) ? each(value, check) : isRecord(value) ? each(Object.entries(value), check) : misfit(value);
    }
    if (/^\{[^ ]*=/.test(this.#lines.get(type)?.slice(type.length) ?? ""))
      return (value) => (isRecord(value) ? this.#checkCase(type, value) : misfit(value));
    if (this.#lines.get(type)?.[type.length] === "{") {
      return (value) => {
        if (!isRecord(value)) return misfit(value);
        for (const { name, check } of this.#fields(type)) {
          const wrong = check(value[name]);
          if (wrong) return `.${name}${wrong}`;
        }
        return undefined;
      };
    }
    const fits = WORDS.get(type);
    return fits ? (value) => (fits(value) ? undefined : misfit(value)) : () => undefined;
  }
}

/**
 * Has those arguments go by name that must: Python takes them only so, or one before them is left out and keeps its
 * default.
 */
function named(args: readonly unknown[], parameters: readonly Field[]): readonly unknown[] {
  const leftOut = (i: number) => i >= args.length || (args[i] === undefined && parameters[i]?.optional);
  const first = args.findIndex((_, i) => leftOut(i) || parameters[i]?.name.endsWith("="));
  if (first < 0) return args;
  const given = (_: unknown, i: number) => i >= first && !leftOut(i);
  return [
    ...args.slice(0, first),
    ...args.filter(given),
    new Keywords(parameters.filter(given).map(({ name }) => name.replace("=", ""))),
  ];
}

function each(entries: Iterable<readonly [unknown, unknown]>, check: Check): string | undefined {
  for (const [key, value] of entries) {
    const wrong = check(value);
    if (wrong) return `[${String(key)}]${wrong}`;
  }
  return undefined;
}

/** Returns what stands in the brackets with which a text begins, cut at the separators that are in no further ones. */
function parts(text: string, separator: string): string[] {
  const found: string[] = [];
  for (let i = 1, from = 1, depth = 1; i < text.length && depth > 0; i++) {
    const c = text.charAt(i);
    if ("([{<".includes(c)) depth++;
    else if (")]}>".includes(c)) depth--;
    if (depth === 0 || (depth === 1 && c === separator)) {
      if (i > from) found.push(text.slice(from, i).trim());
      from = i + 1;
    }
  }
  return found;
}

function kindOf(value: unknown): string {
  if (value === undefined) return "missing";
  if (value === null || typeof value === "number") return String(value);
  return typeof value === "object" ? `of type ${value.constructor?.name ?? "Object"}` : `a ${typeof value}`;
}
