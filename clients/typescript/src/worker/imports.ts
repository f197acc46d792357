// Node.js does not say what a pending import waits for, so this module reads the imports from the source text. In doubt
// it assumes a dependency.
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, join, resolve, sep } from "node:path";

import { requireFrom } from "../package-files.js";

const SPECIFIER = /\b(?:from|import|(?:import|require)\s*\()\s*["']([^"'\n]+)["']/g;
const COMPUTED_IMPORT = /\bimport\s*\((?!\s*["'][^"'\n]*["']\s*[,)])/;

/**
 * Reports whether the evaluation of `file` may wait for that of `other`. That needs a module with an `await` that both
 * of them are or import.
 */
export function mayWaitFor(file: string, other: string): boolean {
  try {
    const ours = sourcesOf(file);
    return [...sourcesOf(other)].some(([shared, text]) => ours.has(shared) && /\bawait\b/.test(text));
  } catch {
    return true; // an import could not be followed
  }
}

/**
 * Returns the text of a module and of all modules that it imports, by file. It leaves out installed packages, and
 * throws if it cannot follow an import.
 */
function sourcesOf(path: string, sources = new Map<string, string>()): Map<string, string> {
  const file = realpathSync(path);
  if (sources.has(file)) return sources;
  const text = readFileSync(file, "utf8");
  if (isInstalled(file) || COMPUTED_IMPORT.test(text)) throw new Error(`the imports of ${file} are unknown`);
  sources.set(file, text);
  for (const [, specifier = ""] of text.matchAll(SPECIFIER)) {
    if (/^\.{0,2}\//.test(specifier)) sourcesOf(resolve(dirname(file), specifier), sources);
    else if (!isLibrary(specifier, file)) throw new Error(`${specifier} may be a module of the program`);
  }
  return sources;
}

/**
 * Reports whether a specifier in `file` names Node.js, this package or an installed package. A linked package and an
 * alias are none of these.
 */
function isLibrary(specifier: string, file: string): boolean {
  const name = /^(@[^/]*\/)?[^/]*/.exec(specifier)?.[0] ?? specifier;
  if (isBuiltin(specifier) || name === "mobula") return true;
  const directories = requireFrom(file).resolve.paths(name) ?? [];
  const found = directories.map((directory) => join(directory, name)).find(existsSync);
  return found !== undefined && isInstalled(realpathSync(found));
}

function isInstalled(path: string): boolean {
  return path.includes(`${sep}node_modules${sep}`);
}
