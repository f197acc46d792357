// The tasks, actors and errors of application.test.ts and setup.test.ts.
import { once } from "node:events";
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import * as mobula from "../src/index.js";

export const double = mobula.remote("double", (n: number) => {
  if (n < 0) throw new RangeError("negative");
  return 2 * n;
});
export const pair = mobula.remote("pair", (n: number): [number, string] => [n, String(n)]);
export const crash = mobula.remote("crash", () => process.exit(1), { maxRetries: 0 });

const aborted = () => once(mobula.currentTask()?.signal as AbortSignal, "abort");

/** Notes in a file that it has started, and that it was cancelled. */
export const hang = mobula.remote("hang", async (file: string): Promise<number> => {
  appendFileSync(file, "started ");
  await aborted();
  appendFileSync(file, "cancelled");
  return 0;
});

export class TooLong extends Error {
  override readonly name = "TooLong";
  readonly limit: number;

  constructor(limit: number, options?: ErrorOptions) {
    super(`the limit is ${limit}`, options);
    this.limit = limit;
  }
}
class FarTooLong extends TooLong {}
mobula.registerError(TooLong);

export const throwTooLong = mobula.remote("throwTooLong", () => {
  throw new FarTooLong(3, { cause: new TooLong(2) });
});
export const throwSeveral = mobula.remote("throwSeveral", (count: number, cause?: string) => {
  throw new AggregateError(
    Array(count).fill(new TooLong(5)),
    "all have failed",
    cause ? { cause: new Error(cause) } : {},
  );
});
export const passSeveralOn = mobula.remote("passSeveralOn", (count: number) =>
  throwSeveral.call(count).catch((error: Error) => Promise.reject(error.cause)),
);
export const isAggregate = mobula.remote("isAggregate", (error: unknown) => error instanceof AggregateError);
export const passOn = mobula.remote("passOn", () => throwTooLong.call());
export const limitOf = mobula.remote("limitOf", (error: Error) =>
  error instanceof TooLong ? new TooLong(error.limit + 1) : undefined,
);

// A worker's next task triggers the stray error that its last task has prepared.
let trigger: (() => void) | undefined;

function prepareStray(kind: "rejection" | "exception"): number {
  const fail = () => {
    throw new Error("the mail server is down");
  };
  void new Promise<void>((resolve) => (trigger = resolve)).then(kind === "rejection" ? fail : () => setImmediate(fail));
  return process.pid;
}

async function triggerStray(): Promise<number> {
  trigger?.();
  await sleep(1);
  await sleep(1);
  return process.pid;
}

/** The promise never settles, because its rejection is lost. */
function loseRejection(): Promise<void> {
  return new Promise((resolve) => void Promise.reject(new TooLong(7)).then(resolve));
}

export const leaveStray = mobula.remote("leaveStray", prepareStray);
export const meetStray = mobula.remote("meetStray", triggerStray, { maxRetries: 0 });
export const ownStray = mobula.remote("ownStray", loseRejection);

export const Journal = mobula.actor(
  "Journal",
  class {
    readonly #file: string;
    #text = "";

    constructor(file: string) {
      this.#file = file;
    }

    add(text: string): string {
      this.#text += text;
      return this.#text;
    }

    async hang(): Promise<void> {
      appendFileSync(this.#file, "started ");
      await aborted();
    }

    leaveStray = prepareStray;
    meetStray = triggerStray;
    ownStray = loseRejection;

    async [Symbol.asyncDispose](): Promise<void> {
      await sleep(20);
      appendFileSync(this.#file, `${this.#text} `);
    }
  },
);

export interface Config {
  readonly log: string;
  readonly password: string;
  readonly since: Date;
  /** The set-up fails while this file exists. */
  readonly outage: string;
}

let setups = 0;

export const services = mobula.setup("services", async (config: Config, { defer, use }) => {
  const calls: string[] = [];
  defer(() => appendFileSync(config.log, "first "));
  defer(async () => appendFileSync(config.log, await sleep(1, "second ")));
  if (existsSync(config.outage)) throw new TooLong(9);
  for (const name of ["outer", "inner"]) {
    use(async (task, next) => {
      calls.push(`${name} ${task.function.split("#")[1]}`);
      if (task.function.endsWith("#pair")) return;
      await next().catch(() => calls.push(`${name} saw an error`));
    });
  }
  return { config, calls, setups: ++setups };
});

export const inspect = mobula.remote("inspect", () => ({
  ...services.get(),
  variables: JSON.stringify(Object.keys(process.env)),
}));
