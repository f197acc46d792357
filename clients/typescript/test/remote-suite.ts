// Runs this package's tests as a remote driver, first with a plain connection and then with one that is cut and
// delayed. `make remote-test` runs it.

import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

const NO_NODE = "it uses no node";

/** The files and the tests that are left out, each with its reason. */
const LEFT_OUT: Readonly<Record<string, string>> = {
  "declared.test.js": NO_NODE,
  "imports.test.js": NO_NODE,
  "vectors.test.js": NO_NODE,
  "gateway.test.js": "it is a remote driver already",
  "export.test.js":
    "it exports the spans of workers through the driver's OTEL_ variables, which a remote driver does not send",
  "modules.test.js": "it runs programs of its own, whose projects have no lock file",
  "nodes.test.js": "the nodes of startCluster have no gateway",
  "program.test.js": "it is about nodes that the program starts, or joins by their directories",
  "reconnect.test.js": "it starts nodes of its own",
  "reconnect-cluster.test.js": "it starts nodes of its own, and is a remote driver already",
  "standing.test.js": "it is about finding a node on the driver's machine",
};

const directory = fileURLToPath(new URL(".", import.meta.url));
const files = readdirSync(directory).filter((name) => name.endsWith(".test.js") && !LEFT_OUT[name]);
const names = Object.keys(LEFT_OUT).map((name) => name.replace(/\W/g, "\\$&"));
const report = process.env.JUNIT_REPORT;
const reporters = Object.entries({ spec: "stdout", ...(report ? { junit: report } : {}) }).flatMap(
  ([format, destination]) => [`--test-reporter=${format}`, `--test-reporter-destination=${destination}`],
);
const args = [
  "--test",
  "--test-timeout=900000",
  ...reporters,
  `--test-name-pattern=^(?!(${names.join("|")})$)`,
  ...files,
];
for (const mode of process.argv.length > 2 ? process.argv.slice(2) : ["plain", "cut"]) {
  console.log(`==> node --test: a remote driver, ${mode}`);
  const { status } = spawnSync(process.execPath, args, {
    cwd: directory,
    env: { ...process.env, MOBULA_TEST_REMOTE: mode },
    stdio: "inherit",
  });
  if (status !== 0) process.exitCode = 1;
}
