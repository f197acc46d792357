// TypeScript 5 and 6 have a different compiler API than TypeScript 7. This module gives it the form of the parts of the
// newer API that the generator uses.
import { dirname } from "node:path";

import type { Project } from "typescript/sync";

import type { Compiler } from "./compiler.js";
import type { Flags } from "./types.js";

interface ClassicSymbol {
  readonly name: string;
  readonly flags: number;
  readonly valueDeclaration?: unknown;
  readonly declarations?: readonly { getSourceFile(): { readonly fileName: string } }[];
  getDocumentationComment(checker: ClassicChecker): readonly { text: string }[];
}

interface ClassicType {
  readonly id: number;
  readonly flags: number;
  readonly objectFlags?: number;
  readonly intrinsicName?: string;
  readonly value?: unknown;
  readonly types?: readonly ClassicType[];
  readonly symbol?: ClassicSymbol;
  readonly aliasSymbol?: ClassicSymbol;
}

interface ClassicSignature {
  readonly parameters: readonly ClassicSymbol[];
  getReturnType(): ClassicType;
}

interface ClassicChecker {
  getTypeAtLocation(node: unknown): ClassicType;
  getSymbolAtLocation(node: unknown): ClassicSymbol | undefined;
  getTypeOfSymbol(symbol: ClassicSymbol): ClassicType;
  getSignaturesOfType(type: ClassicType, kind: number): readonly ClassicSignature[];
  getPropertiesOfType(type: ClassicType): readonly ClassicSymbol[];
  getTypeArguments(type: ClassicType): readonly ClassicType[];
  getIndexInfosOfType(type: ClassicType): readonly { keyType: ClassicType; type: ClassicType }[];
  getNonNullableType(type: ClassicType): ClassicType;
  isArrayType(type: ClassicType): boolean;
  isTupleType(type: ClassicType): boolean;
}

/** A parsed tsconfig.json. */
interface Config {
  readonly fileNames: readonly string[];
  readonly options: { readonly configFilePath?: string };
  readonly projectReferences?: readonly unknown[];
}

interface Program {
  getSourceFile(path: string): unknown;
  getCommonSourceDirectory(): string;
  getTypeChecker(): ClassicChecker;
}

/** The parts of the package typescript, version 5 or 6, that are used here. */
export interface ClassicApi extends Flags {
  readonly ObjectFlags: { readonly Reference: number };
  readonly sys: { fileExists(path: string): boolean };
  findConfigFile(directory: string, exists: (path: string) => boolean): string | undefined;
  getParsedCommandLineOfConfigFile(path: string, options: undefined, host: object): Config | undefined;
  resolveProjectReferencePath(reference: unknown): string;
  convertCompilerOptionsFromJson(json: object, directory: string): Pick<Config, "options">;
  createProgram(files: readonly string[], options: object): Program;
}

/** An object in the newer form, with the object that it stands for. */
interface Adapted<T> {
  readonly original: T;
}

/** The options of a file that belongs to no project. */
const LOOSE_OPTIONS = { target: "esnext", module: "esnext", moduleResolution: "bundler", allowJs: true };

/** Returns the compiler of TypeScript 5 or 6. */
export function classicCompiler(ts: ClassicApi): Compiler {
  const projects = new Map<string, Project>();
  function projectOf(config: Config, key: string): Project {
    const project = projects.get(key) ?? openProject(ts, config);
    projects.set(key, project);
    return project;
  }
  function open(path: string): Project {
    for (const [file, config] of configsAbove(ts, path)) {
      const project = projectOf(config, file);
      if (project.program.getSourceFile(path)) return project;
    }
    return projectOf(
      { fileNames: [path], options: ts.convertCompilerOptionsFromJson(LOOSE_OPTIONS, dirname(path)).options },
      path,
    );
  }
  return { flags: ts, open, close: () => projects.clear() };
}

/** Yields the tsconfig.json nearest to a file, and then the projects that it refers to. */
function* configsAbove(ts: ClassicApi, path: string): Generator<[string, Config]> {
  const nearest = ts.findConfigFile(dirname(path), ts.sys.fileExists);
  const files = new Set(nearest ? [nearest] : []);
  for (const file of files) {
    const config = ts.getParsedCommandLineOfConfigFile(file, undefined, {
      ...ts.sys,
      onUnRecoverableConfigFileDiagnostic: () => {},
    });
    if (!config) continue;
    yield [file, config];
    for (const reference of config.projectReferences ?? []) files.add(ts.resolveProjectReferencePath(reference));
  }
}

function openProject(ts: ClassicApi, { fileNames, options }: Config): Project {
  // These are the defaults of TypeScript 7. Without `strict`, the compiler drops null and undefined from all types.
  const program = ts.createProgram(fileNames, { strict: true, stableTypeOrdering: true, ...options });
  return {
    configFileName: options.configFilePath ?? "",
    checker: adaptChecker(ts, program.getTypeChecker()),
    program: {
      getSourceFile: (path: string) => program.getSourceFile(path),
      // Without the option rootDir, TypeScript 5 derives the root from the source files.
      getCompilerOptions: () => ({ ...options, rootDir: program.getCommonSourceDirectory() }),
    },
  } as unknown as Project;
}

function adaptChecker(ts: ClassicApi, checker: ClassicChecker): Partial<Record<keyof Project["checker"], unknown>> {
  const type = (original: ClassicType) => adaptType(ts, original);
  const signature = (original: ClassicSignature) => ({
    original,
    getParameters: () => original.parameters.map(adaptSymbol),
  });
  return {
    getTypeAtLocation: (node: unknown) => type(checker.getTypeAtLocation(node)),
    getSymbolAtLocation: (node: unknown) => adaptSymbol(checker.getSymbolAtLocation(node)),
    getTypeOfSymbol: (s: Adapted<ClassicSymbol>) => type(checker.getTypeOfSymbol(s.original)),
    getDocumentationCommentOfSymbol: (s: Adapted<ClassicSymbol>) =>
      s.original
        .getDocumentationComment(checker)
        .map((part) => part.text)
        .join(""),
    getSignaturesOfType: (t: Adapted<ClassicType>, kind: number) =>
      checker.getSignaturesOfType(t.original, kind).map(signature),
    getReturnTypeOfSignature: (s: Adapted<ClassicSignature>) => type(s.original.getReturnType()),
    getPropertiesOfType: (t: Adapted<ClassicType>) => checker.getPropertiesOfType(t.original).map(adaptSymbol),
    getTypeArguments: (t: Adapted<ClassicType>) => checker.getTypeArguments(t.original).map(type),
    getIndexInfosOfType: (t: Adapted<ClassicType>) =>
      checker
        .getIndexInfosOfType(t.original)
        .map((index) => ({ keyType: type(index.keyType), valueType: type(index.type) })),
    getNonNullableType: (t: Adapted<ClassicType>) => type(checker.getNonNullableType(t.original)),
    isArrayType: (t: Adapted<ClassicType>) => checker.isArrayType(t.original),
    isTupleType: (t: Adapted<ClassicType>) => checker.isTupleType(t.original),
  };
}

function adaptType(ts: ClassicApi, original: ClassicType): object {
  const { id, flags, value, objectFlags = 0 } = original;
  const has = (flag: number) => (flags & flag) !== 0;
  return {
    original,
    id,
    flags,
    value: has(ts.TypeFlags.BooleanLiteral) ? original.intrinsicName === "true" : value,
    getSymbol: () => adaptSymbol(original.symbol),
    getAliasSymbol: () => adaptSymbol(original.aliasSymbol),
    getTypes: () => original.types?.map((member) => adaptType(ts, member)),
    isErrorType: () => original.intrinsicName === "error" || original.intrinsicName === "unresolved",
    isUnionType: () => has(ts.TypeFlags.Union),
    isStringLiteralType: () => has(ts.TypeFlags.StringLiteral),
    isNumberLiteralType: () => has(ts.TypeFlags.NumberLiteral),
    isBooleanLiteralType: () => has(ts.TypeFlags.BooleanLiteral),
    isTypeParameter: () => has(ts.TypeFlags.TypeParameter),
    isTypeReference: () => has(ts.TypeFlags.Object) && (objectFlags & ts.ObjectFlags.Reference) !== 0,
  };
}

function adaptSymbol(original: ClassicSymbol | undefined): object | undefined {
  if (!original) return undefined;
  const declarations = original.declarations?.map((node) => ({ path: node.getSourceFile().fileName })) ?? [];
  return {
    original,
    name: original.name,
    flags: original.flags,
    declarations,
    valueDeclaration: { resolve: () => original.valueDeclaration },
  };
}
