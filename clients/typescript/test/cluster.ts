import { copyFileSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { type Cluster, type InitOptions, init } from "../src/index.js";
import { startCutProxy, startGateway } from "./gateway.js";

/** Where the functions that the tests call are, and what serves them. */
export const TESTS = fileURLToPath(new URL("../../test/", import.meta.url));
export const GO_PROGRAM = fileURLToPath(new URL("../actors", import.meta.url));

/**
 * Starts a node whose workers find the functions of the tests. Under `make remote-test`, the test becomes a remote
 * driver of that node.
 */
export function testNode(options: InitOptions = {}): Promise<Cluster> {
  if (process.env.MOBULA_TEST_REMOTE) return remoteTestNode(options);
  process.chdir(TESTS);
  return init({ numCpus: 2, address: "", ...options });
}

async function remoteTestNode({ numCpus = 2, storeBytes, ...options }: InitOptions): Promise<Cluster> {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), "mobula-test-")));
  installPackage(join(directory, "node_modules", "mobula"));
  copyFileSync(join(TESTS, "functions.py"), join(directory, "functions.py"));
  process.chdir(directory);
  process.env.MOBULA_RECONNECT_GRACE_SECONDS = "10"; // A driver cannot tell a killed node from a network that is down.
  const gateway = await startGateway(directory, [
    "--cpus",
    String(numCpus),
    ...(storeBytes ? ["--store-bytes", String(storeBytes)] : []),
  ]);
  process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
  process.env.RAY_AUTH_TOKEN = gateway.token;
  const host = process.env.MOBULA_TEST_REMOTE === "cut" ? await startCutProxy(gateway.host) : gateway.host;
  return init({ ...options, address: `mobula://${host}`, project: false });
}

/**
 * Returns options with which consecutive tasks run in the same worker. A node with one CPU does not ensure that: it
 * starts a spare worker for the job's own environment, which takes the next task as soon as it is ready.
 */
export function ownWorker(name: string): { env: Record<string, string> } {
  return { env: { TEST_WORKER: name } };
}

/** Reports whether a process lives. */
export function lives(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

/**
 * Creates a package named mobula that exports the modules under test. It has no dependencies, so npm can install it
 * without a registry.
 */
export function installPackage(directory: string): void {
  mkdirSync(directory, { recursive: true });
  const exports = { ".": "./index.js", "./worker": "./worker.js" };
  writeFileSync(
    join(directory, "package.json"),
    JSON.stringify({ name: "mobula", version: "0.1.0", type: "module", exports }),
  );
  writeFileSync(join(directory, "index.js"), `export * from "${new URL("../src/index.js", import.meta.url)}";`);
  writeFileSync(join(directory, "worker.js"), `export * from "${new URL("../src/worker/index.js", import.meta.url)}";`);
}
