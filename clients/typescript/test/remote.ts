// What the tests have workers in Node.js run.
import { appendFileSync } from "node:fs";
import { stat } from "node:fs/promises";

import * as mobula from "../src/index.js";
import { heldBy } from "../src/refs.js";

export const square = mobula.remote("square", (x: number) => x * x);

export const pid = mobula.remote("pid", () => process.pid);

/** Appends its number to a file, and then crashes, never yields to the event loop again, or returns the number. */
export const note = mobula.remote(
  "note",
  (path: string, number: number, behaviour: "crashes" | "is stuck" | "returns") => {
    appendFileSync(path, `${number}\n`);
    if (behaviour === "crashes") process.kill(process.pid, "SIGKILL");
    if (behaviour !== "returns") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    return number;
  },
);

export function twice(x: number): number {
  return 2 * x;
}

export const notCallable = 3;

/** Adds up squares, which are tasks of their own. */
export const sumOfSquares = mobula.remote("sumOfSquares", async (n: number): Promise<number> => {
  const squares = await mobula.get(Array.from({ length: n }, (_, i) => square.remote(i)));
  return squares.reduce((a, b) => a + b, 0);
});

/** Has a task for each level, of which each waits for the next. */
export const depth = mobula.remote(
  "depth",
  async (n: number): Promise<number> => (n === 0 ? 0 : 1 + (await mobula.get(depth.remote(n - 1)))),
);

export const fail = mobula.remote("fail", (): never => {
  throw new RangeError("too far", { cause: new Error("the map ends here") });
});

export const exit = mobula.remote("exit", () => process.exit(7));

export const say = mobula.remote("say", (text: string) => console.log(text));

/** Waits until it is cancelled, and writes down why. */
export const wait = mobula.remote("wait", async (file: string) => {
  const { writeFileSync } = await import("node:fs");
  const { signal } = mobula.currentTask() as mobula.TaskContext;
  writeFileSync(file, "waits");
  if (!signal.aborted) await new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));
  writeFileSync(file, String(signal.reason));
});

export const options = mobula.remote("options", (first: number, rest?: Record<string, unknown>) => [
  first,
  rest ?? null,
]);

export class Account {
  readonly owner: string;
  balance = 0;

  constructor(owner: string) {
    if (!owner) throw new Error("an account has an owner");
    this.owner = owner;
  }

  deposit(amount: number): number {
    this.balance += amount;
    return this.balance;
  }

  pid(): number {
    return process.pid;
  }
}
export const RemoteAccount = mobula.actor("RemoteAccount", Account);

/** Calls of a meeting wait for each other. */
export const Meeting = mobula.actor(
  "Meeting",
  class {
    #here = 0;
    #all: (() => void)[] = [];

    async join(count: number): Promise<number> {
      this.#here++;
      if (this.#here === count) for (const tell of this.#all) tell();
      else await new Promise<void>((resolve) => this.#all.push(resolve));
      return this.#here;
    }
  },
);

/** Counts up to a number, or without end, and writes down that it was left. */
export const count = mobula.remote("count", async function* (to: number, left?: string) {
  try {
    for (let i = 1; i <= to; i++) yield i;
  } finally {
    if (left) (await import("node:fs")).writeFileSync(left, "left");
  }
});

export const breaks = mobula.remote("breaks", function* () {
  yield "one";
  throw new Error("no more");
});

export const divide = mobula.remote("divide", (a: number, b: number): [quotient: number, rest: number] => [
  Math.floor(a / b),
  a % b,
]);

export class Teller {
  *tell(...words: string[]): Generator<string> {
    yield* words;
  }
}

export const sum = mobula.remote("sum", (numbers: Float64Array) => {
  let total = 0;
  for (let i = 0; i < numbers.length; i++) total += numbers[i] as number; // several times as fast as reduce
  return total;
});

export const ones = mobula.remote("ones", (n: number) => new Float64Array(n).fill(1));

export const blocks = mobula.remote("blocks", function* (count: number, bytes: number) {
  for (let i = 0; i < count; i++) yield new Uint8Array(bytes).fill(i);
});

export const surroundings = mobula.remote("surroundings", () => [process.cwd(), process.env.COLOUR ?? ""]);

/** Keeps a ref, which it shows to others. */
export const RefHolder = mobula.actor(
  "RefHolder",
  class {
    readonly #kept = square.remote(7);

    show() {
      return [this.#kept];
    }

    *showEach() {
      yield [this.#kept];
    }

    holds() {
      return heldBy(this.#kept).entry.holds;
    }

    read() {
      return mobula.get(this.#kept);
    }
  },
);

/** Appends a character to a file, and then crashes or throws. */
export const attempt = mobula.remote("attempt", (path: string, outcome: string) => {
  appendFileSync(path, "x");
  if (outcome === "crashes") process.kill(process.pid, "SIGKILL");
  throw new Error("the attempt has failed");
});

class Minified extends Error {}
mobula.registerError(Minified, "Overloaded");

/** Records an attempt, and throws a subclass of a class that is registered under another name. */
export const overloaded = mobula.remote("overloaded", (path: string) => {
  appendFileSync(path, "x");
  throw new (class extends Minified {})("the server is busy");
});

/** Sets the numbers to zero. */
export const erase = mobula.remote("erase", (numbers: Float64Array) => numbers.fill(0).length);

/** Records how its calls run. */
export const Probe = mobula.actor(
  "Probe",
  class {
    #started = 0;

    /** Waits, and returns how many calls have started by then. */
    async pause(ms: number): Promise<number> {
      this.#started++;
      await new Promise((resolve) => setTimeout(resolve, ms));
      return this.#started;
    }

    /** Appends a character to a file, and crashes. */
    crash(path: string): void {
      appendFileSync(path, "x");
      process.kill(process.pid, "SIGKILL");
    }
  },
);

/**
 * Sends requests to the thread pool until the library of lost-wakeup.test.ts has dropped three wakeups. Reports whether
 * that happened.
 */
export const readWithLostWakeup = mobula.remote("readWithLostWakeup", async () => {
  let lost = 0; // A thread that is still awake could hide a single loss.
  for (let i = 0; i < 1000 && lost < 3; i++) {
    process.env.LOSE_WAKEUP = "1";
    const read = stat("/");
    if (!process.env.LOSE_WAKEUP) lost++;
    delete process.env.LOSE_WAKEUP;
    await read;
  }
  return lost === 3;
});

/** Takes memory in Node.js's heap until it is killed. */
export const leak = mobula.remote("leak", async (): Promise<never> => {
  const kept: number[][] = [];
  for (;;) {
    kept.push(new Array(1 << 20).fill(0.5));
    await new Promise((resolve) => setTimeout(resolve, kept.length < 64 ? 5 : 3_600_000));
  }
});
