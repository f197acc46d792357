// Compares the stubs' contract with the module's schema before any of its functions runs. Types do not exist at run
// time, so they are known only if `mobula-gen --beside` has written the schema.
import { readFileSync } from "node:fs";

import { CONNECT } from "../connect.js";
import { Declared } from "../declared.js";
import { MobulaError } from "../errors.js";
import { type Template, TemplateKind } from "../gen/mobula/v1/task_pb.js";
import type { Schema } from "../gen-schema/schema.js";
import { schemaFile } from "../modules.js";
import { requireFrom } from "../package-files.js";
import type { Session } from "../session.js";
import type { Finder } from "./find.js";

const SCHEMA_BYTES = 1000 << 10; // with the contract: they go in one frame

/** Compares the contracts of templates, each once, and converts arguments to the types in the schema. */
export class Contracts {
  readonly #session: Session;
  readonly #finder: Finder;
  readonly #resolve = requireFrom(`${process.cwd()}/`).resolve;
  readonly #compared = new WeakMap<Template, Promise<void>>();
  readonly #converters = new WeakMap<Template, (args: unknown[]) => void>();
  // as they were when their modules were first called: a later build is not what runs here
  readonly #schemas = new Map<string, string>();
  #actorModule = "";

  constructor(session: Session, finder: Finder) {
    this.#session = session;
    this.#finder = finder;
  }

  /** Records the class of this process's actor. Its callers may know that class from an earlier module. */
  serveActor(className: string): void {
    this.#actorModule = moduleOf(className);
    this.schemaOf(className); // for stubs that find the actor later
  }

  /** Returns the full name of the code that serves a template. */
  #servedName({ kind, name }: Template): string {
    const isMethod = kind === TemplateKind.METHOD && this.#actorModule && name.includes("#");
    return isMethod ? this.#actorModule + name.slice(name.lastIndexOf("#")) : name;
  }

  /** Rejects if the module of a template does not match the template's contract. */
  kept(template: Template): Promise<void> {
    let outcome = this.#compared.get(template);
    if (!outcome) {
      outcome = this.#compare(template);
      this.#compared.set(template, outcome);
    }
    return outcome;
  }

  /**
   * Converts the arguments of a call, in place, to the types that its function declares. Without a schema it does
   * nothing.
   */
  convert(template: Template, args: unknown[]): void {
    let converter = this.#converters.get(template);
    if (!converter) {
      const name = this.#servedName(template);
      converter = converterOf(this.schemaOf(name), name.slice(name.lastIndexOf("#") + 1));
      this.#converters.set(template, converter);
    }
    converter(args);
  }

  /** Returns the schema of the module of a function or a class; empty if it has none. */
  schemaOf(name: string): string {
    const module = moduleOf(name);
    const schema = this.#schemas.get(module) ?? this.#read(module);
    this.#schemas.set(module, schema);
    return schema;
  }

  async #compare(template: Template): Promise<void> {
    const [name, contract] = [this.#servedName(template), template.contract];
    const [module, schema] = [moduleOf(name), this.schemaOf(name)];
    if (schema && Buffer.byteLength(schema + contract) <= SCHEMA_BYTES) {
      const file = `${module} (by ${schemaFile(module)}, which mobula-gen --beside has to write after each change)`;
      await this.#session.query({ case: "servedModule", value: { schema, contract, file } });
    } else if (name.endsWith(CONNECT)) {
      await this.#compareNames(module, contract);
    }
  }

  async #compareNames(module: string, contract: string): Promise<void> {
    const gone: string[] = [];
    for (const [line, name = ""] of contract.matchAll(/^([^.({\n]+)\(.*/gm)) {
      if (!(await this.#finder.lookUp(module, name))) gone.push(`${name}: it is gone\n  stubs:  ${line}`);
    }
    if (gone.length === 0) return;
    throw new MobulaError(
      "STALE_STUBS",
      `the caller's stubs were generated for another version of ${module}:\n${gone.join("\n")}`,
      {
        hint: "generate them again with mobula-gen, or go back to the version that they were generated for",
      },
    );
  }

  #read(module: string): string {
    try {
      return readFileSync(schemaFile(this.#resolve(module)), "utf8");
    } catch {
      return ""; // it has none, or is missing itself, which the call will tell
    }
  }
}

/** Returns a function that converts arguments, in place, to the types that a schema declares for a function. */
export function converterOf(text: string, id: string): (args: unknown[]) => void {
  const { functions = [], actors = [], definitions, marksNull = false } = JSON.parse(text || "{}") as Partial<Schema>;
  const callables = [...functions, ...actors.flatMap((actor) => [...actor.constructors, ...(actor.methods ?? [])])];
  const parameters = callables.find((callable) => callable.id === id)?.parameters ?? [];
  const declared = new Declared(definitions, marksNull);
  const fits = parameters.map((parameter) =>
    parameter.variadic ? declared.fit(parameter.type) : declared.fitOf(parameter),
  );
  if (!fits.some(Boolean)) return () => {};
  const last = parameters.at(-1)?.variadic ? fits.length - 1 : fits.length;
  return (args) => {
    const seen = new Set<object>();
    for (const [i, arg] of args.entries()) {
      const fit = fits[Math.min(i, last)];
      if (fit) args[i] = fit(arg, seen);
    }
  };
}

function moduleOf(name: string): string {
  return name.slice(0, name.lastIndexOf("#"));
}
