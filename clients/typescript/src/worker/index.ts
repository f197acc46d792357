import type { Import } from "./find.js";
import { start } from "./start.js";

/**
 * Runs this process as a worker of a Mobula node, until the process exits. Nodes start processes that call it, and
 * programs have no use for it. `load` imports a module relative to the working directory. `program` is the file with
 * which a Node.js driver was started.
 */
export function serve(load: Import, program = ""): Promise<void> {
  return start(load, program, new Map());
}
