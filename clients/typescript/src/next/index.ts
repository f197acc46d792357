// Next.js compiles modules into chunks that only its own runtime can load. So a loader builds a second copy of each
// module that defines tasks, for workers.
import { fileURLToPath } from "node:url";

import type { LoaderOptions } from "./rewrite.js";

/** The part of Next.js's configuration that is changed here. */
interface NextConfig {
  readonly distDir?: string;
  readonly serverExternalPackages?: readonly string[];
  readonly turbopack?: { readonly rules?: Readonly<Record<string, unknown>> };
  readonly webpack?: ((config: WebpackConfig, context: { readonly nextRuntime?: string }) => unknown) | null;
}

interface WebpackConfig {
  readonly module: { readonly rules: unknown[] };
}

const LOADER = fileURLToPath(new URL("loader.cjs", import.meta.url));
const SOURCE_GLOB = "*.{js,jsx,mjs,ts,tsx,mts}";
const SOURCE_PATTERN = /\.([jt]sx?|m[jt]s)$/;

/**
 * Returns a configuration of Next.js with which the application can define tasks and actors:
 * `export default withMobula({})`. `config` may also be a function that returns the configuration, or a promise of the
 * configuration.
 */
export function withMobula<Config extends object>(config: Config): Config {
  if (typeof config === "function")
    return (async (...args: unknown[]) => extend(await Reflect.apply(config, undefined, args))) as Config;
  return (config instanceof Promise ? config.then(extend) : extend(config)) as Config;
}

function extend(config: NextConfig): NextConfig {
  const options: LoaderOptions = { distDir: config.distDir ?? ".next" };
  const loader = { loader: LOADER, options };
  const rule = { condition: { all: ["node", { not: "foreign" }, { content: /["']mobula["']/ }] }, loaders: [loader] };
  const rules = config.turbopack?.rules ?? {};
  return {
    ...config,
    serverExternalPackages: [...new Set([...(config.serverExternalPackages ?? []), "mobula"])],
    turbopack: { ...config.turbopack, rules: { ...rules, [SOURCE_GLOB]: [rule, rules[SOURCE_GLOB] ?? []].flat() } },
    webpack(webpack, context) {
      if (context.nextRuntime === "nodejs")
        webpack.module.rules.push({ test: SOURCE_PATTERN, exclude: /node_modules/, enforce: "pre", use: loader });
      return config.webpack ? config.webpack(webpack, context) : webpack;
    },
  };
}
