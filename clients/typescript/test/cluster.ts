import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { type Cluster, type InitOptions, init } from "../src/index.js";

/** Where the functions that the tests call are, and what serves them. */
export const TESTS = fileURLToPath(new URL("../../test/", import.meta.url));
export const GO_PROGRAM = fileURLToPath(new URL("../actors", import.meta.url));

/** Starts a node whose workers find the functions of the tests. */
export function testNode(options: InitOptions = {}): Promise<Cluster> {
  process.chdir(TESTS);
  return init({ numCpus: 2, address: "", ...options });
}

/** Looks until something is so, for a minute at most. */
export async function eventually(what: string, isSo: () => boolean): Promise<void> {
  for (const end = performance.now() + 60_000; !isSo(); ) {
    if (performance.now() > end) throw new Error(`within a minute it was not so that ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

/** Reports whether a process lives. */
export function lives(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

/** Creates a package named mobula that exports the modules under test. It has no dependencies, so npm can install it without a registry. */
export function installPackage(directory: string): void {
  mkdirSync(directory, { recursive: true });
  const exports = { ".": "./index.js", "./worker": "./worker.js" };
  writeFileSync(join(directory, "package.json"), JSON.stringify({ name: "mobula", version: "0.1.0", type: "module", exports }));
  writeFileSync(join(directory, "index.js"), `export * from "${new URL("../src/index.js", import.meta.url)}";`);
  writeFileSync(join(directory, "worker.js"), `export * from "${new URL("../src/worker/index.js", import.meta.url)}";`);
}
