// Adds the entry point for `require` to the compiled package.
//
// Node.js can require the ES modules, and must do so, because a worker may have only one copy of the package. Jest has
// a loader of its own that cannot, so its tests get a CommonJS copy. The workers of such a test run on Node.js's loader
// again.
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

const dist = (name) => fileURLToPath(new URL(`dist/${name}`, import.meta.url));

await build({
  entryPoints: [dist("index.js")],
  outfile: dist("sandboxed.cjs"),
  bundle: true,
  packages: "external",
  platform: "node",
  target: "node20",
  format: "cjs",
  supported: { "dynamic-import": false }, // Jest has no import() by default.
  logLevel: "warning",
});
writeFileSync(
  dist("index.cjs"),
  `// In Jest's sandbox, the modules of Node.js come from another context.
if (require("node:path") instanceof Object) module.exports = require("./index.js");
else module.exports = require("./sandboxed.cjs");
`,
);
writeFileSync(dist("index.d.cts"), 'export * from "./index.js";\n');
