// The code that the loader adds to a module imports this file. Programs have no use for it.
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { actor, remote } from "../calls.js";
import { MobulaError } from "../errors.js";
import { defineIn } from "../modules.js";
import { setup } from "../setup.js";
import "../worker/index.js"; // With `output: "standalone"`, Next.js copies only the files that are imported.

/** The copy of a module that workers import. */
export interface WorkerModule {
  /** The application's directory when it was built. */
  readonly root: string;
  readonly distDir: string;
  readonly name: string;
  readonly code: string;
}

/**
 * Writes the file for workers, and returns versions of `remote`, `actor` and `setup` whose definitions belong to that
 * file.
 */
export function bind({
  root,
  distDir,
  name,
  code,
}: WorkerModule): Record<"remote" | "actor" | "setup", (...args: never[]) => unknown> {
  const file = join(existsSync(distDir) ? process.cwd() : root, distDir, "mobula", name);
  if (!existsSync(file)) write(file, code);
  return {
    remote: (...args) => defineIn(file, () => Reflect.apply(remote, undefined, args)),
    actor: (...args) => defineIn(file, () => Reflect.apply(actor, undefined, args)),
    setup: (...args) => defineIn(file, () => Reflect.apply(setup, undefined, args)),
  };
}

/** Writes a file atomically, because Next.js evaluates a module in several processes at once. */
function write(file: string, code: string): void {
  try {
    const partial = `${file}.${randomUUID()}`;
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(partial, code);
    renameSync(partial, file);
  } catch (cause) {
    throw new MobulaError("RUNTIME_ENV", `write the code for workers: ${(cause as Error).message}`, {
      cause,
      execution: "not executed",
      hint: `make ${dirname(file)} writable, or deploy it from the build's output`,
    });
  }
}
