import { isAbsolute, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

import type { AnyFunction } from "./calls.js";
import { MobulaError } from "./errors.js";

// A function or class of TypeScript is found by its module and its name there. Between processes they are one text, "./tools.js#square": the module's path is
// that from the working directory if it lies there.

/** What the modules of this process have registered, by "file#name". */
const registered = new Map<string, AnyFunction>();
const PACKAGE = new URL(".", import.meta.url).href;

/** Has a function found by the name under which its module registers it. It returns the module's file. */
export function register(name: string, code: AnyFunction): string {
  const file = callingFile();
  if (file === undefined) {
    throw new MobulaError("INVALID_ARGUMENT", `${name} is in no module that a worker could import: it was typed in, or made from text`, {
      execution: "not executed",
      hint: "put it into a file of its own, and import that",
    });
  }
  registered.set(`${file}#${name}`, code);
  return file;
}

/** Returns what a module has registered under a name. */
export function lookUp(file: string, name: string): AnyFunction | undefined {
  return registered.get(`${file}#${name}`);
}

/** Lists what this process has registered, as processes in a directory call it. */
export function names(directory: string): string[] {
  return [...registered.keys()].map((key) => {
    const at = key.lastIndexOf("#");
    return fullName(key.slice(0, at), key.slice(at + 1), directory);
  });
}

/** Returns the name of a function for processes that start in a directory. */
export function fullName(module: string, name: string, directory: string): string {
  const path = module.startsWith("file:") ? fileURLToPath(module) : module;
  if (!isAbsolute(path)) return `${path}#${name}`;
  const inside = relative(directory, path);
  return inside.startsWith("..") || isAbsolute(inside) ? `${path}#${name}` : `./${inside.replaceAll(sep, "/")}#${name}`;
}

/** Returns where the schema of a module lies, by the file that workers import. */
export function schemaFile(file: string): string {
  return `${file}.schema.json`;
}

/** Returns the file of the module that called this package; undefined if it has none. */
function callingFile(): string | undefined {
  const { prepareStackTrace, stackTraceLimit } = Error;
  let sites: NodeJS.CallSite[] = [];
  try {
    Error.stackTraceLimit = 20;
    Error.prepareStackTrace = (_, found) => found;
    sites = new Error().stack as unknown as NodeJS.CallSite[];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
  for (const site of sites) {
    const name = site.getFileName() ?? site.getEvalOrigin() ?? "";
    if (name.startsWith(PACKAGE) || name.startsWith("node:")) continue;
    if (name.startsWith("file:")) {
      const url = new URL(name);
      return url.pathname.endsWith("]") ? undefined : fileURLToPath(url); // …/[eval1]
    }
    return isAbsolute(name) && !name.endsWith("]") ? name : undefined;
  }
  return undefined;
}
