// What a program uses to set up its workers. worker/setup.ts runs the function.
//
// The configuration travels in SETUP_VARIABLE of the job's workers. No listing shows those variables, and a worker
// removes this one before any code of the program runs.

import { existsSync } from "node:fs";

import type { AnyFunction } from "./calls.js";
import { fullName, register } from "./modules.js";
import { invalid } from "./options.js";
import type { TaskContext } from "./task.js";
import { pack } from "./values/write.js";
import { encodeValue } from "./wire.js";

// In base64 and with two paths, it must fit a variable of 128 KiB.
const CONFIG_BYTES = 64 << 10; // limits.md: typescriptSetupConfig

/**
 * Runs around each task, constructor and method call of a worker. It must call `next` once, which runs the function and
 * rejects with its error. If the middleware throws, the call fails with that error. It cannot change the result, or
 * turn a failure into a success.
 */
export type Middleware = (task: TaskContext, next: () => Promise<void>) => unknown;

/** The hooks with which a set-up function adds teardowns and middleware to its worker. */
export interface SetupContext {
  /**
   * Adds a teardown, which runs when the worker exits gracefully or the set-up fails. Teardowns run in reverse order.
   */
  readonly defer: (teardown: () => unknown) => void;
  /** Adds middleware. The middleware that was added first is the outermost. */
  readonly use: (middleware: Middleware) => void;
}

/** A function that prepares each worker of a job. */
export interface Setup<Config, T> {
  /**
   * Returns the value for the option `setup` of `init`. The configuration is captured now. It is data of up to 64 KiB,
   * without refs and actors.
   */
  with(config: Config): ConfiguredSetup;
  /**
   * Returns what the function has returned in this worker. It throws in the driver, and in a job that has not passed
   * this set-up to `init`.
   */
  get(): T;
}

/** A set-up function with its configuration. */
export class ConfiguredSetup {
  readonly #file: string;
  readonly #name: string;
  readonly #config: string; // private, so that a log of the options does not show it

  constructor(file: string, name: string, config: unknown) {
    const encoded = encodeValue(pack(config, undefined, "the configuration"));
    if (encoded.length > CONFIG_BYTES) {
      throw invalid(
        `the configuration of ${name} has ${encoded.length} bytes, and the limit is ${CONFIG_BYTES}: let the function load large data`,
      );
    }
    this.#file = file;
    this.#name = name;
    this.#config = Buffer.from(encoded).toString("base64");
  }

  /** Returns the value of the variable for workers that start in a directory. It is empty without a set-up. */
  static encode(setup: ConfiguredSetup | undefined, directory: string): string {
    return setup
      ? JSON.stringify([fullName(setup.#file, setup.#name, directory), `${setup.#file}#${setup.#name}`, setup.#config])
      : "";
  }
}

/** Returns the full name of the function and the encoded configuration in the variable's value. */
export function decodeSetup(text: string): { name: string; config: Uint8Array } {
  const [near, absolute, config] = JSON.parse(text) as [string, string, string];
  // A call with the option workingDir starts its worker outside the job's directory.
  const exists = (name: string) => existsSync(name.slice(0, name.lastIndexOf("#")));
  return { name: exists(near) || !exists(absolute) ? near : absolute, config: Buffer.from(config, "base64") };
}

/** Throws if the option `setup` has a value of another kind. */
export function checkSetup(option: unknown): void {
  if (option !== undefined && !(option instanceof ConfiguredSetup))
    throw invalid("the option setup needs a configuration: pass mySetup.with(config)");
}

/**
 * What set-up functions have returned in this process. The key is the name alone, because Next.js copies a module into
 * each bundle that imports it.
 */
export const setupValues = new Map<string, unknown>();

/**
 * Defines a function that runs once in each TypeScript worker, before its first call:
 * `init({ setup: mySetup.with(config) })`. It builds what tasks share, such as a logger or a database pool, and tasks
 * read its result with `mySetup.get()`. If it throws, the worker's calls fail with WORKER_START. Call `setup` at the
 * top level of a module, like `remote`.
 */
export function setup<Config = void, T = void>(
  name: string,
  code: (config: Config, worker: SetupContext) => T,
): Setup<Config, Awaited<T>> {
  const file = register(name, code as AnyFunction, setup);
  return {
    with: (config) => new ConfiguredSetup(file, name, config),
    get: () => {
      if (setupValues.has(name)) return setupValues.get(name) as Awaited<T>;
      throw invalid(
        `the set-up ${name} has not run in this process: call get() inside a task, and pass { setup: ${name}.with(config) } to init`,
      );
    },
  };
}
