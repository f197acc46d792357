import { isAbsolute, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

import type { AnyFunction } from "./calls.js";
import { MobulaError } from "./errors.js";
import { programFile } from "./launch.js";
import { callSites, fileOf, IS_BUNDLED, IS_SANDBOXED, PACKAGE_DIRECTORY, PACKAGE_FILE } from "./package-files.js";
import { isWorker, loading } from "./task.js";

// A function or class of TypeScript is found by its module and its name there. Between processes they are one text,
// "./tools.js#square": the module's path is that from the working directory if it lies there.

/** What the modules of this process have registered, by "file#name". */
const registered = new Map<string, AnyFunction>();
let hasReadResult = false;
/** The file that `defineIn` has chosen for the current registration. */
let chosenFile: string | undefined;

/** Records that this process has read a result. A worker never evaluates the driver's file beyond that point. */
export function noteResult(): void {
  hasReadResult = true;
}

/**
 * Calls `define`, whose registrations belong to `file`. A bundler may evaluate its module many times, so a repeated
 * name is no error here. The worker that imports the file reports a name that is really used twice.
 */
export function defineIn<T>(file: string, define: () => T): T {
  chosenFile = file;
  try {
    return define();
  } finally {
    chosenFile = undefined;
  }
}

/**
 * Registers a function under a name in its module, and returns the module's file. `caller` is the function of this
 * package that the program has called.
 */
export function register(name: string, code: AnyFunction, caller: AnyFunction): string {
  if (chosenFile) return chosenFile;
  const file = definingFile(caller);
  if (file === undefined) {
    throw new MobulaError(
      "INVALID_ARGUMENT",
      `${name} is in no module that a worker could import: it was entered interactively, or evaluated from a string`,
      {
        execution: "not executed",
        hint: "put it into a file of its own, and import that",
      },
    );
  }
  if ((lookUp(file, name) ?? code) !== code) {
    throw new MobulaError("ALREADY_EXISTS", `${file} already has another remote function or class named ${name}`, {
      execution: "not executed",
      hint: "workers find a function by its module and its name: give each its own name, or define it once and pass the differences as arguments",
    });
  }
  registered.set(`${file}#${name}`, code);
  loading()?.notify();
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

/**
 * Returns the module that a worker must import for a registration to happen again: the one whose top-level code has led
 * to the call, possibly through helpers in other modules. If there is none on the stack, or if a worker cannot reach
 * the call in it, it is the file of the direct caller, which may export the function.
 */
function definingFile(caller: AnyFunction): string | undefined {
  const sites = callSites(caller).filter((site) => {
    const isOwn = !IS_BUNDLED && fileOf(site)?.startsWith(PACKAGE_DIRECTORY + sep);
    return !isOwn && !site.getFileName()?.startsWith("node:");
  });
  const direct = fileOf(sites[0]) ?? (IS_BUNDLED ? PACKAGE_FILE : undefined);
  const topLevel = fileOf(sites.find(isTopLevel)) ?? direct;
  return direct && (hasReadResult && !isWorker() && topLevel === programFile() ? direct : topLevel);
}

/** Reports whether a frame is the top-level code of a module: an anonymous function that begins where its file does. */
function isTopLevel(site: NodeJS.CallSite): boolean {
  const start = site as Partial<Record<"getEnclosingLineNumber" | "getEnclosingColumnNumber", () => number | null>>;
  const [line, column] = [start.getEnclosingLineNumber?.(), start.getEnclosingColumnNumber?.()];
  // Jest wraps a module in this function.
  if (IS_SANDBOXED && line === 1 && site.getFunctionName() === "Object.<anonymous>") return true;
  // Vite creates a function from the text of a module, and only that function begins in line 1.
  return line === 1 && (site.isEval() || (!site.getFunctionName() && (column ?? 1) <= 1)) && fileOf(site) !== undefined;
}
