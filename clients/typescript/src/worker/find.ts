import { resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

import type { AnyFunction } from "../calls.js";
import { MobulaError } from "../errors.js";
import { lookUp, names } from "../modules.js";
import { awaitLoad, runWithin } from "../task.js";
import { mayWaitFor } from "./imports.js";
import { needsCompiler, requireCompiled } from "./jest.js";
import { type Exports, ModuleLoad } from "./module-load.js";
import { nearestFirst } from "./nearest.js";
import { importWithVite, needsVite } from "./vitest.js";

/** Imports a module as one does in the directory in which the worker was started. */
export type Import = (specifier: string) => Promise<object>;

/**
 * How long an import may take before the worker checks whether it waits for another module, which is paused at
 * `await init()`.
 */
const IMPORT_MS = 2000;

const NEXT_HINT =
  'wrap the configuration of Next.js with withMobula from "mobula/next", and call mobula.remote() directly at the top level of a module';

/** Finds functions and classes by their names. */
export class Finder {
  readonly #import: Import;
  readonly #program: string;
  readonly #loads: Map<string, ModuleLoad>;
  readonly #found = new Map<string, AnyFunction>();
  readonly #directory = process.cwd();

  /** `program` is the driver's file. `loads` has the modules whose evaluation has already begun, by file. */
  constructor(load: Import, program: string, loads: Map<string, ModuleLoad>) {
    this.#import = load;
    this.#program = program;
    this.#loads = loads;
  }

  /** Returns the function or class with a full name, "./tools.js#square". */
  async find(fullName: string): Promise<AnyFunction> {
    const known = this.#found.get(fullName);
    if (known) return known;
    const at = fullName.lastIndexOf("#");
    if (at < 0) throw missing(`${fullName} is not the name of a TypeScript function, which has the form "module#name"`);
    const [module, name] = [fullName.slice(0, at), fullName.slice(at + 1)];
    const found = await this.lookUp(module, name);
    if (typeof found === "function") {
      this.#found.set(fullName, found as AnyFunction);
      return found as AnyFunction;
    }
    const exported = this.#load(module).exports;
    const own = names(this.#directory)
      .filter((one) => one.startsWith(`${module}#`))
      .map((one) => one.slice(at + 1));
    const others = nearestFirst(
      name,
      new Set([...own, ...Object.keys(exported).filter((key) => typeof exported[key] === "function")]),
    );
    const has = others.length > 0 ? `it has ${others.slice(0, 10).join(", ")}` : "it has no function at all";
    const what =
      found === undefined
        ? `neither exports nor registers ${name} when it is imported`
        : `exports ${name}, which is not a function`;
    throw missing(
      `${module} ${what}; ${has}`,
      module.includes("/.next/")
        ? NEXT_HINT
        : "export the function, or call remote() for it at the top level of the module, before the module first waits for a result",
    );
  }

  /** Returns what a module registers or exports under a name. */
  async lookUp(module: string, name: string): Promise<unknown> {
    const [file, load] = [this.#fileOf(module), this.#load(module)];
    const found = () =>
      lookUp(file, name) ?? load.exports[name] ?? (load.exports.default as Exports | undefined)?.[name];
    const timer = setTimeout(() => this.#resumeOthers(file), IMPORT_MS);
    try {
      await awaitLoad(load, () => load.runUntil(() => found() !== undefined));
      return found();
    } catch (error) {
      this.#loads.delete(file); // the file may exist at the next call
      const code = (error as { code?: unknown } | undefined)?.code;
      if (code !== "ERR_MODULE_NOT_FOUND" && code !== "ERR_UNSUPPORTED_DIR_IMPORT") throw error;
      throw missing(
        `${module} cannot be imported in ${this.#directory}: ${(error as Error).message.replace(/ imported from \S*\[eval\d*\]/, "")}`,
        "name the compiled file as the driver's working directory sees it, and install what it imports",
      );
    } finally {
      clearTimeout(timer);
    }
  }

  #fileOf(module: string): string {
    return module.startsWith("file:") ? fileURLToPath(module) : resolve(this.#directory, module);
  }

  /** Returns the evaluation of a module, and begins it if necessary. */
  #load(module: string): ModuleLoad {
    const file = this.#fileOf(module);
    const known = this.#loads.get(file);
    if (known) return known;
    const load = new ModuleLoad(file === this.#program);
    this.#loads.set(file, load);
    const specifier = /^\.{0,2}\//.test(module) ? pathToFileURL(file).href : module;
    const begin = () => {
      if (needsVite(file)) return importWithVite(file, this.#directory, this.#import);
      return needsCompiler(file) ? requireCompiled(file) : this.#import(specifier);
    };
    load.follow(runWithin(load, begin));
    return load;
  }

  /**
   * Resumes the paused modules that the module in `file` may import. No module can wait for the driver's own file,
   * since that is evaluated last.
   */
  #resumeOthers(file: string): void {
    for (const [other, load] of this.#loads) {
      if (other !== file && load.hasCalledInit && !load.isProgram && mayWaitFor(file, other)) load.resume();
    }
  }
}

function missing(message: string, hint = ""): MobulaError {
  return new MobulaError("NOT_FOUND", message, { execution: "not executed", hint });
}
