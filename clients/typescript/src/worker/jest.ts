// Jest compiles TypeScript inside its own sandbox, so no Node.js option passes that ability on. Workers compile such
// modules to CommonJS with esbuild.
import Module from "node:module";
import { dirname, resolve } from "node:path";

import { JEST_VARIABLE } from "../launch.js";
import { PACKAGE_FILE, requireFrom } from "../package-files.js";

/** The parts of Node.js's CommonJS loader that compilers hook. */
interface Loader {
  _load(request: string, parent: { readonly filename?: string } | undefined, isMain: boolean): unknown;
}

const EXTENSIONS = [".ts", ".tsx", ".cts"];
const TEST_API =
  "afterAll afterEach beforeAll beforeEach describe expect fdescribe fit it jest test xdescribe xit xtest".split(" ");

/** Stands for any part of Jest's API, so that a worker can load a test file that defines tasks. */
const nothing: unknown = new Proxy(() => {}, {
  get: (_, name) => (name === "then" ? undefined : nothing),
  apply: () => nothing,
});

/** Reports whether a file is TypeScript, and the driver runs under Jest. */
export function needsCompiler(file: string): boolean {
  return Boolean(process.env[JEST_VARIABLE]) && EXTENSIONS.some((extension) => file.endsWith(extension));
}

/** Loads a file for which `needsCompiler` is true. */
export async function requireCompiled(file: string): Promise<object> {
  return requireFrom(file)(file);
}

/** If the driver runs under Jest, it makes `require` load TypeScript, and defines Jest's global variables. */
export function prepareForJest(): void {
  if (!process.env[JEST_VARIABLE]) return;
  const api = Object.fromEntries(TEST_API.map((name) => [name, nothing]));
  Object.assign(globalThis, api);
  for (const extension of EXTENSIONS) {
    requireFrom(PACKAGE_FILE).extensions[extension] = (module, file) => {
      const { outputFiles } = build({
        entryPoints: [file],
        target: `node${process.versions.node}`,
        supported: { "dynamic-import": false },
      });
      (module as unknown as { _compile(code: string, file: string): void })._compile(outputFiles[0]?.text ?? "", file);
    };
  }
  const loader = Module as unknown as Loader;
  const load = loader._load.bind(loader);
  loader._load = (request, parent, isMain) => {
    if (request === "@jest/globals") return api;
    const importer = parent?.filename ?? "";
    return load(needsCompiler(importer) ? locate(request, importer) : request, parent, isMain);
  };
}

/**
 * Asks esbuild for an import that Node.js cannot find, such as an alias of tsconfig.json, or "./tools.js" for tools.ts.
 */
function locate(request: string, importer: string): string {
  try {
    requireFrom(importer).resolve(request);
    return request;
  } catch (missing) {
    try {
      const stdin = { contents: `require(${JSON.stringify(request)})`, resolveDir: dirname(importer) };
      const { metafile } = build({ stdin, bundle: true, packages: "external", absWorkingDir: process.cwd() });
      const found = metafile.inputs["<stdin>"]?.imports[0];
      if (found && !found.external) return resolve(found.path);
    } catch {
      // The error of Node.js is the one that programs expect.
    }
    throw missing;
  }
}

function build(options: import("esbuild").BuildOptions) {
  const esbuild = requireFrom(PACKAGE_FILE)("esbuild") as typeof import("esbuild");
  return esbuild.buildSync({
    ...options,
    format: "cjs",
    platform: "node",
    logLevel: "silent",
    write: false,
    metafile: true,
  });
}
