import { dirname, relative, resolve } from "node:path";

import type { Checker, Project, Signature, Type as TsType } from "typescript/sync";

import { NUMBERS } from "../gen/options.js";
import { findCodecs } from "./codecs.js";
import type { Compiler } from "./compiler.js";
import { type Problem, Refusal } from "./problems.js";
import { type Actor, type Callable, compact, type Parameter, type Schema, type Type } from "./schema.js";
import { type Flags, pascal, streams, Types } from "./types.js";

/** The parts of the compiler's nodes that are read here. */
interface Node {
  readonly pos: number;
  readonly end: number;
  readonly name?: Node;
  readonly text?: string;
  readonly expression?: Node;
  readonly arguments?: readonly Node[];
  readonly initializer?: Node;
  readonly dotDotDotToken?: Node;
  readonly questionToken?: Node;
  readonly properties?: readonly Node[];
  readonly declarationList?: { readonly declarations: readonly Node[] };
}

/** Describes one module: what `remote` and `actor` register at its top level. */
export class Module {
  readonly problems: Problem[] = [];
  readonly #path: string;
  readonly #text: string;
  readonly #statements: readonly Node[];
  readonly #project: Project;
  readonly #checker: Checker;
  readonly #flags: Flags;
  readonly #types: Types;

  /** Opens the module at an absolute path; undefined when there is none. */
  static open({ open, flags }: Compiler, path: string): Module | undefined {
    const project = open(path);
    const file = project?.program.getSourceFile(path);
    return project && file
      ? new Module(path, project, file as unknown as { text: string; statements: readonly Node[] }, flags)
      : undefined;
  }

  private constructor(
    path: string,
    project: Project,
    file: { text: string; statements: readonly Node[] },
    flags: Flags,
  ) {
    this.#path = path;
    this.#text = file.text;
    this.#statements = file.statements;
    this.#project = project;
    this.#checker = project.checker;
    this.#flags = flags;
    this.#types = new Types(project.checker, flags, findCodecs(project, path));
  }

  /** Returns the schema. What cannot be described is in `problems`. */
  describe(specifier?: string): Schema {
    const functions: Callable[] = [];
    const actors: Actor[] = [];
    for (const declaration of this.#statements.flatMap((s) => s.declarationList?.declarations ?? [])) {
      const call = declaration.initializer;
      const made = call?.arguments && this.#checker.getTypeAtLocation(call as never);
      const kind = made && (made.getAliasSymbol() ?? made.getSymbol())?.name;
      const [label, code, options] = call?.arguments ?? [];
      const name = label?.text ?? "";
      if (!label || !code || !/^(remote|actor)$/.test(this.#callee(call))) continue;
      if (!/^["'`]/.test(this.#source(label)) || !/^[\p{L}_$][\p{L}\p{N}_$]*$/u.test(name)) {
        this.#problem(
          label,
          "the name of what is called is no plain text",
          "other languages find it by that",
          "write an identifier in quotes",
        );
      } else if (kind === "ActorClass") {
        actors.push(this.#actor(name, declaration, code, options));
      } else if (kind?.startsWith("Remote")) {
        const type = this.#checker.getTypeAtLocation(code as never);
        const signature = type && this.#checker.getSignaturesOfType(type, this.#flags.SignatureKind.Call)[0];
        if (signature) functions.push(this.#callable(name, name, this.#doc(declaration), signature, code, options));
      }
    }
    if (functions.length + actors.length === 0) {
      const nothing = "no function or class is registered at its top level";
      this.#problem(
        undefined,
        "the module has nothing to call",
        nothing,
        'declare some, as in const square = mobula.remote("square", …)',
      );
    }
    const module = specifier ?? this.specifier();
    const name = module.replace(/^.*\//, "").replace(/\.\w+$/, "");
    const byName = (a: { name: string }, b: { name: string }) => (a.name < b.name ? -1 : 1);
    const definitions = [...this.#types.definitions.values()].sort(byName);
    return compact<Schema>({
      language: "LANGUAGE_TYPESCRIPT",
      marksNull: true,
      module,
      name,
      functions: functions.sort(byName),
      actors: actors.sort(byName),
      definitions,
    });
  }

  /** Returns the name of the function that a call calls. */
  #callee(call: Node | undefined): string {
    return call?.expression?.name?.text ?? call?.expression?.text ?? "";
  }

  /** Returns what workers import: the file that the compiler writes, from the working directory. */
  specifier(): string {
    const { outDir, rootDir, noEmit } = this.#project.program.getCompilerOptions() as {
      outDir?: string;
      rootDir?: string;
      noEmit?: boolean;
    };
    const root = dirname(this.#project.configFileName || this.#path);
    let file = this.#path;
    if (outDir) file = resolve(root, outDir, relative(resolve(root, rootDir ?? "."), file));
    if (!noEmit) file = file.replace(/\.([cm]?)tsx?$/, ".$1js");
    return `./${relative(process.cwd(), file)}`.replace(/^\.\/\.\.\//, "../");
  }

  #problem(node: Node | undefined, what: string, why: string, fix: string): void {
    const start = node
      ? node.pos + (/^(\s|\/\/.*\n|\/\*[\s\S]*?\*\/)*/.exec(this.#text.slice(node.pos)) as RegExpExecArray)[0].length
      : 0;
    const near = relative(process.cwd(), this.#path);
    const line = this.#text.slice(0, start).split("\n").length;
    this.problems.push({ path: near.length < this.#path.length ? near : this.#path, line, what, why, fix });
  }

  #doc(node: Node): string {
    const symbol = node.name && this.#checker.getSymbolAtLocation(node.name as never);
    return symbol ? this.#checker.getDocumentationCommentOfSymbol(symbol).trim() : "";
  }

  #actor(name: string, declaration: Node, code: Node, options: Node | undefined): Actor {
    const checker = this.#checker;
    const { Call, Construct } = this.#flags.SignatureKind;
    const type = checker.getTypeAtLocation(code as never) as TsType;
    const signature = checker.getSignaturesOfType(type, Construct)[0];
    const made = compact<Callable>({
      name,
      id: name,
      parameters: signature && this.#parameters(name, name, signature, code),
    });
    const instance = signature && checker.getReturnTypeOfSignature(signature);
    const methods: Callable[] = [];
    for (const member of instance ? checker.getPropertiesOfType(instance) : []) {
      const held = checker.getTypeOfSymbol(member);
      const method = held && checker.getSignaturesOfType(held, Call)[0];
      if (!method || !/^[\p{L}$][\p{L}\p{N}_$]*$/u.test(member.name)) continue; // private, or the state of the actor
      const node = (member.valueDeclaration?.resolve() ?? code) as unknown as Node;
      methods.push(
        this.#callable(
          member.name,
          `${name}.${member.name}`,
          checker.getDocumentationCommentOfSymbol(member).trim(),
          method,
          node,
          undefined,
        ),
      );
    }
    methods.sort((a, b) => (a.name < b.name ? -1 : 1));
    return compact<Actor>({
      name,
      id: name,
      doc: this.#doc(declaration),
      constructors: [made],
      methods,
      options: this.#options(options).texts,
    });
  }

  #callable(name: string, id: string, doc: string, signature: Signature, at: Node, given: Node | undefined): Callable {
    const { texts, returns } = this.#options(given);
    const parameters = this.#parameters(name, id, signature, at);
    const result = this.#results(id, pascal(name), this.#checker.getReturnTypeOfSignature(signature), at, returns);
    return compact<Callable>({ name, id, doc, parameters, ...result, options: texts });
  }

  #parameters(name: string, id: string, signature: Signature, at: Node): Parameter[] {
    const checker = this.#checker;
    const parameters: Parameter[] = [];
    for (const symbol of signature.getParameters()) {
      const node = symbol.valueDeclaration?.resolve() as unknown as Node | undefined;
      const variadic = node?.dotDotDotToken !== undefined;
      let type: TsType | undefined = checker.getTypeOfSymbol(symbol);
      if (variadic && type?.isTypeReference()) type = checker.getTypeArguments(type)[0];
      const converted = this.#typed(
        node ?? at,
        `parameter ${symbol.name} of ${id}`,
        type,
        pascal(name) + pascal(symbol.name),
      );
      if (!converted) continue;
      const optional = variadic || node?.questionToken !== undefined || node?.initializer !== undefined || undefined;
      parameters.push(
        compact<Parameter>({
          name: symbol.name,
          type:
            optional && converted.kind === "KIND_OPTIONAL" && converted.id === "undefined"
              ? (converted.element as Type)
              : converted,
          optional,
          variadic: variadic || undefined,
          default: this.#plain(node?.initializer),
        }),
      );
    }
    return parameters;
  }

  /** Describes what a function returns: nothing, one value, several, or a stream. */
  #results(
    id: string,
    name: string,
    type: TsType | undefined,
    at: Node,
    returns: number,
  ): { results: Parameter[]; stream: true | undefined } {
    const checker = this.#checker;
    const f = this.#flags.TypeFlags;
    const what = `the result of ${id}`;
    let symbol = type?.getSymbol();
    if (type?.isTypeReference() && symbol?.name === "Promise") {
      type = checker.getTypeArguments(type)[0];
      symbol = type?.getSymbol();
    }
    const none = { results: [], stream: undefined };
    if (!type || type.flags & (f.Void | f.Undefined | f.Never)) return none;
    if (symbol && streams.has(symbol.name) && type.isTypeReference()) {
      const item = this.#typed(at, `what ${id} yields`, checker.getTypeArguments(type)[0], name);
      return { results: item ? [{ type: item }] : [], stream: item && true };
    }
    if (returns > 1 && (checker.isTupleType(type) || checker.isArrayType(type)) && type.isTypeReference()) {
      const parts = checker.getTypeArguments(type);
      const all = Array.from({ length: returns }, (_, i) =>
        this.#typed(at, `result ${i + 1} of ${id}`, parts[i] ?? parts[0], `${name}${i + 1}`),
      );
      return { results: all.flatMap((t) => (t ? [{ type: t }] : [])), stream: undefined };
    }
    const converted = this.#typed(at, what, type, name);
    return converted ? { results: [{ type: converted }], stream: undefined } : none;
  }

  /** Converts a type; undefined when it cannot cross, which is a problem. */
  #typed(at: Node, what: string, type: TsType | undefined, name: string): Type | undefined {
    try {
      if (!type) throw new Refusal("its type is not known", "write it");
      return this.#types.convert(type, name);
    } catch (e) {
      if (!(e instanceof Refusal)) throw e;
      this.#problem(at, `${what}${e.path ? `, at ${e.path.replace(/^\./, "")},` : ""} cannot cross`, e.why, e.fix);
      return undefined;
    }
  }

  #source(node: Node): string {
    return this.#text.slice(node.pos, node.end).trim();
  }

  /** Returns a literal as JSON, for documentation. */
  #plain(node: Node | undefined): string {
    const text = node ? this.#source(node) : "";
    return /^(-?\d[\d.]*|true|false|"[^"\\]*")$/.test(text) ? text : "";
  }

  /** Returns the options that are written as numbers, and `durable`; the others are the program's own affair. */
  #options(node: Node | undefined): { texts: Record<string, string> | undefined; returns: number } {
    const texts: [string, string][] = [];
    let returns = 1;
    for (const property of node?.properties ?? []) {
      const name = property.name?.text ?? "";
      const value = property.initializer ? this.#source(property.initializer).replace(/(?<=\d)_/g, "") : "";
      if (name === "numReturns") returns = Number(value) || 1;
      if (name === "durable" && value === "true") texts.push([name, ""]);
      const number = NUMBERS.find((option) => option.name === name);
      if (number?.schemaName && /^-?[\d.]+$/.test(value))
        texts.push([number.schemaName, number.unit === "duration" ? `${value}ms` : value]);
    }
    texts.sort();
    return { texts: texts.length > 0 ? Object.fromEntries(texts) : undefined, returns };
  }
}
