// Rewrites a module of a Next.js application, so that its tasks and actors refer to a bundle that workers can import.
import { createHash } from "node:crypto";
import { parse } from "node:path";

import { bundle } from "./bundle.js";
import type { WorkerModule } from "./runtime.js";

export interface LoaderOptions {
  /** The directory of Next.js's output, relative to the application. */
  readonly distDir: string;
}

/** The part of the loader API of webpack and Turbopack that is used here. */
export interface LoaderContext {
  readonly resourcePath: string;
  readonly rootContext: string;
  getOptions(): LoaderOptions;
  addDependency(file: string): void;
}

const IMPORT = /^[ \t]*import\s*(?:\*\s*as\s+([\w$]+)|\{([^}]*)\})\s*from\s*["']mobula["']/gm;
const COMMENT = /\/\/.*|\/\*[\s\S]*?\*\//g;
const DEFINER = /(?<=(?:^|,)\s*)(remote|actor|setup)(?:\s+as\s+([\w$]+))?(?=\s*(?:,|$))/g;

/** Returns the new source of a module. Each line keeps its number. */
export async function rewrite(context: LoaderContext, source: string): Promise<string> {
  const rewritten = rebindImports(source);
  if (rewritten === source) return source;
  const { code, inputs } = await bundle(context.resourcePath, context.rootContext);
  for (const input of inputs) context.addDependency(input);
  // A worker imports a file only once. With the hash in the name, a running worker uses the new code after an edit.
  const hash = createHash("sha256").update(code).digest("hex").slice(0, 12);
  // The code is embedded, because Next.js caches this result but empties its output directory before a build.
  const module: WorkerModule = {
    root: context.rootContext,
    distDir: context.getOptions().distDir,
    name: `${parse(context.resourcePath).name}.${hash}.mjs`,
    code,
  };
  return `${rewritten}
import { bind as __mobulaBind } from "mobula/next/runtime";
function __mobulaBound() { return __mobulaBind(${JSON.stringify(module)}); }
`;
}

/**
 * Makes the imported names `remote`, `actor` and `setup` refer to the functions of `__mobulaBound()`. A module that
 * uses none of them stays unchanged.
 */
export function rebindImports(source: string): string {
  return source.replace(IMPORT, (statement: string, namespace: string | undefined, list: string | undefined) => {
    const lineBreaks = statement.replace(/[^\n]/g, "");
    if (namespace) {
      const use = new RegExp(`${namespace.replaceAll("$", "\\$")}\\s*\\.\\s*(remote|actor|setup)\\b`);
      if (!use.test(source)) return statement;
      return `import * as __mobula_${namespace} from "mobula"; const ${namespace} = { ...__mobula_${namespace}, ...__mobulaBound() };${lineBreaks}`;
    }
    const bindings: string[] = [];
    const names = (list ?? "").replace(COMMENT, "").replace(DEFINER, (_, name: string, local: string = name) => {
      bindings.push(`${name}: ${local}`);
      return `${name} as __mobula_${local}`;
    });
    if (bindings.length === 0) return statement;
    return `import {${names.replace(/\s+/g, " ")}} from "mobula"; const { ${bindings.join(", ")} } = __mobulaBound();${lineBreaks}`;
  });
}
