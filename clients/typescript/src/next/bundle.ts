import { resolve, sep } from "node:path";
import { build, type Plugin } from "esbuild";

/** A bundled CommonJS module of the application may call `require`, which an ES module lacks. */
const REQUIRE =
  'import { createRequire as __mobulaCreateRequire } from "node:module"; const require = __mobulaCreateRequire(import.meta.url);';
const RESOLVING = Symbol("resolving");

/**
 * Leaves installed packages to Node.js, because they may have native code. Aliases and the packages of a workspace are
 * bundled.
 */
const installedPackages: Plugin = {
  name: "installed-packages",
  setup(plugin) {
    // A definition is a side effect, so the module is kept even if its package declares that it has none.
    plugin.onResolve({ filter: /^\// }, ({ path, importer }) =>
      importer === "<stdin>" ? { path, sideEffects: true } : undefined,
    );
    // Next.js provides this marker itself, and the package of that name throws outside Next.js.
    plugin.onResolve({ filter: /^server-only$/ }, ({ path }) => ({ path, namespace: "empty" }));
    plugin.onLoad({ filter: /./, namespace: "empty" }, () => ({ contents: "" }));
    // Next.js has no map of exports, so Node.js needs the extension. An unused import is dropped, because a standalone
    // build lacks these files.
    plugin.onResolve({ filter: /^next\/[\w-]+$/ }, ({ path }) => ({
      path: `${path}.js`,
      external: true,
      sideEffects: false,
    }));
    plugin.onResolve({ filter: /^[^./]/ }, async ({ path, kind, importer, resolveDir, pluginData }) => {
      if (pluginData === RESOLVING) return undefined;
      const found = await plugin.resolve(path, { kind, importer, resolveDir, pluginData: RESOLVING });
      return found.path.includes(`${sep}node_modules${sep}`) ? { path, external: true } : undefined;
    });
  },
};

/**
 * Compiles a module and the application's modules that it imports into one ES module. The result has no exports, so
 * that handlers and components that no task uses are left out. `inputs` are the files that were read.
 */
export async function bundle(file: string, root: string): Promise<{ code: string; inputs: string[] }> {
  const { outputFiles, metafile } = await build({
    stdin: { contents: `import ${JSON.stringify(file)};`, resolveDir: root },
    absWorkingDir: root,
    bundle: true,
    platform: "node",
    target: "node20",
    format: "esm",
    jsx: "automatic",
    loader: { ".js": "jsx", ".css": "empty" },
    banner: { js: REQUIRE },
    external: ["mobula"],
    plugins: [installedPackages],
    metafile: true,
    write: false,
    logLevel: "silent",
  });
  const inputs = Object.keys(metafile.inputs).filter((input) => input !== "<stdin>" && !input.startsWith("empty:"));
  return { code: outputFiles.map(({ text }) => text).join(""), inputs: inputs.map((input) => resolve(root, input)) };
}
