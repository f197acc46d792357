import { MobulaError } from "../errors.js";
import { decodeSetup, type Middleware, type SetupContext, setupValues } from "../setup.js";
import type { TaskContext } from "../task.js";
import { unpack } from "../values/read.js";
import { ids } from "../values/stored.js";
import { decodeValue } from "../wire.js";
import { describe } from "./failure.js";
import { shortName } from "./output.js";

const SETUP_MS = 5 * 60_000; // limits.md: typescriptSetupMs
const RETRY_MS = 1000; // so that the queued calls of a job do not each connect to a server that is down

/** Runs a job's set-up function in this process, and keeps its middleware and its teardown. */
export class WorkerSetup {
  /** Whether the function has not returned in time. It may still be running, so the process must not try again. */
  isStuck = false;
  readonly #name: string;
  readonly #config: Uint8Array;
  readonly #find: (name: string) => Promise<unknown>;
  readonly #teardowns: (() => unknown)[] = [];
  #middleware: readonly Middleware[] = [];
  #attempt: Promise<void> | undefined;
  #failedAt = Infinity;

  /** `encoded` is the value of SETUP_VARIABLE. `find` returns a function by its full name. */
  constructor(encoded: string, find: (name: string) => Promise<unknown>) {
    ({ name: this.#name, config: this.#config } = decodeSetup(encoded));
    this.#find = find;
  }

  /** Runs the function unless it has succeeded, or has failed a moment ago. It rejects with WORKER_START. */
  ready(): Promise<void> {
    if (!this.isStuck && performance.now() - this.#failedAt > RETRY_MS) this.#attempt = undefined;
    this.#attempt ??= this.#try();
    return this.#attempt;
  }

  /** Runs a task inside the middleware. */
  async around<T>(task: TaskContext, run: () => Promise<T>, depth = 0): Promise<T> {
    const middleware = this.#middleware[depth];
    if (!middleware) return run();
    let result: Promise<T> | undefined;
    await middleware(task, async () => {
      if (result) throw new Error("middleware called next() twice: use the option retryExceptions to run a task again");
      result = this.around(task, run, depth + 1);
      await result;
    });
    if (!result) throw new Error("middleware returned without calling next(): throw an error to refuse a task");
    return result;
  }

  /** Runs the deferred functions. It never rejects. */
  async tearDown(): Promise<void> {
    for (let teardown = this.#teardowns.pop(); teardown; teardown = this.#teardowns.pop()) {
      try {
        await teardown();
      } catch (error) {
        console.error(`The teardown of ${this.#name} has failed:`, error);
      }
    }
    setupValues.delete(shortName(this.#name));
  }

  async #try(): Promise<void> {
    this.#failedAt = Infinity;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        this.isStuck = true;
        reject(new Error(`it did not return within ${SETUP_MS / 60_000} minutes`));
      }, SETUP_MS);
    });
    try {
      await Promise.race([this.#run(), late]);
    } catch (cause) {
      this.#failedAt = performance.now();
      const hint = "correct the function or its configuration; workers run it again for later calls";
      throw new MobulaError("WORKER_START", `the set-up ${this.#name} has failed: ${describe(cause)}`, {
        cause,
        hint,
        execution: "not executed",
      });
    } finally {
      clearTimeout(timer);
    }
  }

  async #run(): Promise<void> {
    const code = (await this.#find(this.#name)) as (config: unknown, worker: SetupContext) => unknown;
    const { meta, buffers, refs } = decodeValue(this.#config);
    const config = unpack(
      { meta, buffers: buffers.map((buffer) => new Uint8Array(buffer)), refs: ids(refs) },
      () => undefined,
    );
    const middleware: Middleware[] = [];
    const adder =
      <F>(name: string, list: F[]) =>
      (added: F) => {
        if (typeof added !== "function") throw new TypeError(`${name} takes a function`);
        list.push(added);
      };
    try {
      setupValues.set(
        shortName(this.#name),
        await code(config, { defer: adder("defer", this.#teardowns), use: adder("use", middleware) }),
      );
      this.#middleware = middleware;
    } catch (error) {
      await this.tearDown();
      throw error;
    }
  }
}
