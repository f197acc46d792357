// Where this package's code is. It is found on the stack, because a CommonJS bundle has no `import.meta`.
import modules from "node:module";
import { basename, dirname, isAbsolute } from "node:path";
import { fileURLToPath } from "node:url";

const STACK_FRAMES = 64;

/**
 * The file that contains this module. A development build of webpack evaluates each module from a string, so its file
 * is further out on the stack.
 */
export const PACKAGE_FILE = callSites().map(fileOf).find(Boolean) ?? process.execPath;

/** The directory of this package's modules, or of the bundle. */
export const PACKAGE_DIRECTORY = dirname(PACKAGE_FILE);

/** Whether this is the copy of the package that Jest loads. See commonjs.js. */
export const IS_SANDBOXED = basename(PACKAGE_FILE) === "sandboxed.cjs";

/** Whether a bundler has copied this package into a file of the program. */
export const IS_BUNDLED = basename(PACKAGE_FILE) !== "package-files.js" && !IS_SANDBOXED;

/**
 * Returns the `require` of a file. webpack would follow a direct call of `createRequire`, and fail on optional packages
 * that are not installed.
 */
export function requireFrom(file: string): NodeJS.Require {
  return Reflect.get(modules, "createRequire")(file);
}

/** Returns the stack, from the caller of the function `below` outwards. */
export function callSites(below: (...args: never[]) => unknown = callSites): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.stackTraceLimit = STACK_FRAMES;
    Error.prepareStackTrace = (_, found) => found;
    const holder: { stack?: unknown } = {};
    Error.captureStackTrace(holder, below);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}

/**
 * Returns the file of a stack frame; undefined for Node.js itself, and for code that was typed in or created from text.
 */
export function fileOf(site: NodeJS.CallSite | undefined): string | undefined {
  const name = site?.getFileName() ?? site?.getEvalOrigin() ?? "";
  const file = name.startsWith("file:") ? fileURLToPath(name) : name;
  return isAbsolute(file) && !file.endsWith("]") ? file : undefined; // …/[eval1]
}
