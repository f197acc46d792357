// A bundle contains this package, so there is no other file from which a worker could start. The worker imports the
// bundle itself, and this module takes over the process before the program's own modules are evaluated.
import { BUNDLE_KEY } from "../launch.js";
import { PACKAGE_FILE } from "../package-files.js";
import { enterLoad, runOutside } from "../task.js";
import type { Import } from "./find.js";
import { ModuleLoad } from "./module-load.js";
import { start } from "./start.js";

/** The data that the command of `workerArgs` stores in a global variable. */
interface Handover {
  readonly load: Import;
  readonly imported: Promise<object>;
  readonly program: string;
}

/** Makes this process a worker if it was started as the worker of a bundle. */
export function serveIfWorkerOfBundle(): void {
  const key = Symbol.for(BUNDLE_KEY);
  const handover = Reflect.get(globalThis, key) as Handover | undefined;
  if (!handover) return;
  Reflect.deleteProperty(globalThis, key);
  const bundle = new ModuleLoad(true);
  bundle.follow(handover.imported);
  enterLoad(bundle);
  runOutside(() => start(handover.load, handover.program, new Map([[PACKAGE_FILE, bundle]])));
}
