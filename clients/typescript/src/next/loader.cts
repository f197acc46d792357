// Turbopack loads a loader with `require`, so this one file is CommonJS.
import type { LoaderContext } from "./rewrite.js" with { "resolution-mode": "import" };

module.exports = async function (this: LoaderContext, source: string): Promise<string> {
  return (await import("./rewrite.js")).rewrite(this, source);
};
