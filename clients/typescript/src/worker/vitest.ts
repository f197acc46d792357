// vitest compiles TypeScript with Vite inside its own process, so no Node.js option passes that ability on. Workers
// load such modules with the same Vite.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { requireFrom } from "../package-files.js";
import type { Import } from "./find.js";

/** The part of Vite's API that is used here. */
interface Vite {
  createServer(config: object): Promise<{ ssrLoadModule(file: string): Promise<object> }>;
}

const CONFIG_FILES = ["ts", "mts", "cts", "js", "mjs", "cjs"].map((extension) => `vitest.config.${extension}`);
const TEST_API =
  "afterAll afterEach assert beforeAll beforeEach bench describe expect expectTypeOf it suite test vi vitest".split(
    " ",
  );
const STUB_ID = "\0mobula-vitest";

/** Replaces vitest's API with functions that do nothing, so that a worker can load a test file that defines tasks. */
const withoutTests = {
  name: "mobula-without-tests",
  enforce: "pre",
  resolveId: (id: string) => (id === "vitest" ? STUB_ID : undefined),
  load: (id: string) => {
    if (id !== STUB_ID) return undefined;
    const nothing =
      'const nothing = new Proxy(() => {}, { get: (_, name) => (name === "then" ? undefined : nothing), apply: () => nothing });';
    return `${nothing} export { ${TEST_API.map((name) => `nothing as ${name}`).join(", ")} };`;
  },
};

let server: ReturnType<Vite["createServer"]> | undefined;

/** Reports whether a file is TypeScript, and the driver runs under vitest. */
export function needsVite(file: string): boolean {
  return Boolean(process.env.VITEST) && /\.[cm]?tsx?$/.test(file);
}

/** Imports a file with the Vite and the configuration of the project in `directory`. */
export async function importWithVite(file: string, directory: string, load: Import): Promise<object> {
  server ??= createServer(directory, load);
  return (await server).ssrLoadModule(file);
}

async function createServer(root: string, load: Import): ReturnType<Vite["createServer"]> {
  const vitest = requireFrom(`${root}/`).resolve("vitest/package.json");
  const vite = (await load(pathToFileURL(requireFrom(vitest).resolve("vite")).href)) as Vite & { default?: Vite };
  return (vite.default ?? vite).createServer({
    root,
    configFile: CONFIG_FILES.map((name) => join(root, name)).find(existsSync), // without one, Vite looks for its own
    mode: "test",
    appType: "custom",
    logLevel: "silent",
    plugins: [withoutTests],
    server: { middlewareMode: true, hmr: false, ws: false, watch: null },
    optimizeDeps: { noDiscovery: true, include: [] },
    // the module must use the copy of this package that runs the worker
    ssr: { external: ["mobula"], noExternal: ["vitest"] },
  });
}
