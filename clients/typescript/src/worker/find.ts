import { pathToFileURL } from "node:url";

import type { AnyFunction } from "../calls.js";
import { MobulaError } from "../errors.js";
import { lookUp, names } from "../modules.js";
import { nearestFirst } from "./nearest.js";

/** Imports a module as one does in the directory in which the worker was started. */
export type Import = (specifier: string) => Promise<object>;

/** What a module that asks for a session while it is loaded waits for: nothing, since it is the program of a driver, of which a worker needs the functions. */
const asked = new Set<() => void>();
let loading = 0;

/** Stops a module that is being loaded where it would open a session; undefined outside of that. */
export function halted(): Promise<never> | undefined {
  if (loading === 0) return undefined;
  for (const tell of asked) tell();
  return new Promise<never>(() => {});
}

/** Finds functions and classes by their names. */
export class Finder {
  readonly #import: Import;
  readonly #modules = new Map<string, Promise<Readonly<Record<string, unknown>>>>();
  readonly #directory = process.cwd();

  constructor(load: Import) {
    this.#import = load;
  }

  /** Returns the function or class with a full name, "./tools.js#square". */
  async find(fullName: string): Promise<AnyFunction> {
    const at = fullName.lastIndexOf("#");
    if (at < 0) throw missing(`${fullName} names no function of TypeScript: that is "module#name"`);
    const [module, name] = [fullName.slice(0, at), fullName.slice(at + 1)];
    const found = await this.lookUp(module, name);
    if (typeof found === "function") return found as AnyFunction;
    const exported = await this.#load(module);
    const own = names(this.#directory)
      .filter((one) => one.startsWith(`${module}#`))
      .map((one) => one.slice(at + 1));
    const others = nearestFirst(name, new Set([...own, ...Object.keys(exported).filter((key) => typeof exported[key] === "function")]));
    const has = others.length > 0 ? `it has ${others.slice(0, 10).join(", ")}` : "it has no function at all";
    const what = found === undefined ? `neither exports nor registers ${name} when it is imported` : `exports ${name}, which is no function`;
    throw missing(
      `${module} ${what}; ${has}`,
      "export the function, or call remote() for it at the top level of the module and not within a function",
    );
  }

  /** Returns what a module registers or exports under a name. */
  async lookUp(module: string, name: string): Promise<unknown> {
    const exported = await this.#load(module);
    const file = new URL(module, pathToFileURL(`${this.#directory}/`)).pathname;
    return lookUp(decodeURIComponent(file), name) ?? exported[name] ?? (exported.default as typeof exported | undefined)?.[name];
  }

  #load(module: string): Promise<Readonly<Record<string, unknown>>> {
    let loaded = this.#modules.get(module);
    if (!loaded) {
      loaded = this.#begin(module);
      this.#modules.set(module, loaded);
      loaded.catch(() => this.#modules.delete(module));
    }
    return loaded;
  }

  async #begin(module: string): Promise<Readonly<Record<string, unknown>>> {
    const specifier = module.startsWith("/") ? pathToFileURL(module).href : module;
    let tell = () => {};
    const halts = new Promise<object>((resolve) => {
      tell = () => resolve({});
    });
    asked.add(tell);
    loading++;
    try {
      return (await Promise.race([this.#import(specifier), halts])) as Record<string, unknown>;
    } catch (error) {
      const code = (error as { code?: unknown }).code;
      if (code !== "ERR_MODULE_NOT_FOUND" && code !== "ERR_UNSUPPORTED_DIR_IMPORT") throw error;
      throw missing(
        `${module} cannot be imported in ${this.#directory}: ${(error as Error).message.replace(/ imported from \S*\[eval\d*\]/, "")}`,
        "name the compiled file as the driver's working directory sees it, and install what it imports",
      );
    } finally {
      asked.delete(tell);
      loading--;
    }
  }
}

function missing(message: string, hint = ""): MobulaError {
  return new MobulaError("NOT_FOUND", message, { execution: "not executed", hint });
}
