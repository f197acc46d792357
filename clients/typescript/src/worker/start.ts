import { SETUP_VARIABLE } from "../launch.js";
import type { Import } from "./find.js";
import { prepareForJest } from "./jest.js";
import { type ModuleLoad, suppressDriverServers } from "./module-load.js";
import { takeOver } from "./takeover.js";
import { recoverLostWakeups } from "./thread-pool.js";

/** The global variables that `node -e` defines for its script. Modules would take them for signs of CommonJS. */
const SCRIPT_GLOBALS = ["require", "module", "exports", "__filename", "__dirname"];

/**
 * Makes this process a worker. `program` is the driver's file, and `loads` has the modules whose evaluation has already
 * begun, by file.
 */
export async function start(load: Import, program: string, loads: Map<string, ModuleLoad>): Promise<void> {
  for (const name of SCRIPT_GLOBALS) Reflect.deleteProperty(globalThis, name);
  const setup = process.env[SETUP_VARIABLE] ?? "";
  delete process.env[SETUP_VARIABLE]; // Child processes must not inherit the configuration.
  prepareForJest();
  suppressDriverServers();
  recoverLostWakeups();
  const role = await takeOver(); // before the rest is loaded: the node waits for it
  const [{ serveNode }, { Finder }] = await Promise.all([import("./serve.js"), import("./find.js")]);
  await serveNode(role, new Finder(load, program, loads), setup);
}
