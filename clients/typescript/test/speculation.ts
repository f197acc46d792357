// The task and the actor with which speculation.test.ts makes an attempt lose.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import * as mobula from "../src/index.js";
import { eventually } from "./framework.js";

function signal(): AbortSignal {
  return (mobula.currentTask() as mobula.TaskContext).signal;
}

/** Records whether its calls are cancelled. Each case of the test has a directory. */
class Witness {
  readonly #signals = new Map<string, AbortSignal>();

  async step(directory: string): Promise<void> {
    this.#signals.set(directory, signal());
    writeFileSync(join(directory, "called"), "");
    await eventually("the verdict is given", () => existsSync(join(directory, "verdict")));
  }

  async *steps(directory: string): AsyncGenerator<void> {
    yield await this.step(directory);
  }

  /** Writes down whether the step was cancelled, and thereby lets it finish. */
  judge(directory: string): void {
    writeFileSync(join(directory, "verdict"), this.#signals.get(directory)?.aborted ? "cancelled" : "running");
  }
}
export const RemoteWitness = mobula.actor("Witness", Witness, { maxConcurrency: 10, numCpus: 0 });

/** The ways in which an attempt calls the witness, and waits until it is cancelled. */
export const WAYS = {
  signal: (witness, directory) => witness.step.options({ signal: signal() }).call(directory),
  controller: async (witness, directory) => {
    const stop = new AbortController();
    const call = witness.step.options({ signal: stop.signal }).call(directory);
    await call.finally(() => stop.abort());
  },
  map: async (witness, directory) => {
    for await (const _ of mobula.map([directory], (one) => witness.step.remote(one)));
  },
  chains: async (witness, directory) => {
    for await (const _ of mobula.map([directory], (one) => witness.step.remote(one), { cancelChains: true }));
  },
  stream: async (witness, directory) => {
    for await (const _ of witness.steps.stream(directory));
  },
} satisfies Record<string, (witness: mobula.Actor<Witness>, directory: string) => Promise<void>>;

/** The first attempt calls the witness, and the extra attempt then wins. Without a directory, it returns at once. */
export const compete = mobula.remote(
  "compete",
  async (witness: mobula.Actor<Witness>, way: keyof typeof WAYS, directory: string): Promise<string> => {
    if (!directory) return "";
    if (mobula.currentTask()?.attempt !== 1) {
      writeFileSync(join(directory, "extra"), "");
      await eventually("the witness is called", () => existsSync(join(directory, "called")));
      return "extra";
    }
    // A task that waits for a call on its submitter's node does not count as slow.
    await eventually("the extra attempt runs", () => existsSync(join(directory, "extra")));
    await WAYS[way](witness, directory).finally(() => witness.judge.remote(directory));
    return "first";
  },
  { speculativeAttempts: 1 },
);
