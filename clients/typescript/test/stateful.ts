// The actors and tasks of the tests of placement groups, checkpoints, pools and metrics.
import { existsSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";

import * as mobula from "../src/index.js";

export class Gates {
  readonly #gates = new Map<string, { opened: Promise<void>; open: () => void }>();
  readonly #entered: string[] = [];
  readonly #disposalFile: string | undefined;

  constructor(disposalFile?: string) {
    this.#disposalFile = disposalFile;
  }

  #gate(name: string) {
    let open = () => {};
    const opened = new Promise<void>((resolve) => (open = resolve));
    const gate = this.#gates.get(name) ?? { opened, open };
    this.#gates.set(name, gate);
    return gate;
  }

  async pass(name: string): Promise<string> {
    this.#entered.push(name);
    await this.#gate(name).opened;
    return name;
  }

  /** Opens a gate, and returns the gates at which calls had arrived before. */
  open(name: string): string[] {
    this.#gate(name).open();
    return [...this.#entered];
  }

  /** Exits, and lets the call at a gate finish only after this method has returned. */
  leave(name: string): string {
    mobula.exitActor();
    setImmediate(this.#gate(name).open);
    return "left";
  }

  repeat(text: string): string {
    return text;
  }

  echo(n: number): number {
    if (n < 0) throw new RangeError("negative");
    return n;
  }

  [Symbol.dispose](): void {
    if (this.#disposalFile) writeFileSync(this.#disposalFile, "");
  }
}
export const RemoteGates = mobula.actor("Gates", Gates);

class Store implements mobula.Checkpointed<Uint8Array> {
  #bytes: Uint8Array = new Uint8Array();

  resize(length: number): void {
    this.#bytes = new Uint8Array(length).fill(7);
  }

  describe(): [length: number, last: number | undefined] {
    return [this.#bytes.length, this.#bytes.at(-1)];
  }

  crash(): void {
    process.exit(1);
  }

  async [mobula.checkpoint](): Promise<Uint8Array | undefined> {
    if (this.#bytes.length === 13) throw new Error("this state cannot be saved");
    return this.#bytes.length === 0 ? undefined : this.#bytes;
  }

  [mobula.restore](bytes: Uint8Array): void {
    this.#bytes = bytes;
  }
}
export const RemoteStore = mobula.actor("Store", Store, { maxRestarts: -1 });

/** Lists its entries. It cannot save a negative one. */
export class Ledger implements mobula.Checkpointed<number[]> {
  #entries: number[] = [];
  readonly #release: string;

  /** The release "broken" cannot restore a state. */
  constructor(release = "") {
    this.#release = release;
  }

  release(): string {
    return this.#release;
  }

  /** Adds an entry. If the file `crashOnce` does not exist, it creates that file and crashes. */
  add(entry: number, crashOnce?: string): number {
    this.#entries.push(entry);
    if (crashOnce && !existsSync(crashOnce)) {
      writeFileSync(crashOnce, "");
      process.exit(1);
    }
    return this.#entries.length;
  }

  /** Adds an entry. If the file `failOnce` does not exist, it creates that file and throws. */
  addAndFailOnce(entry: number, failOnce: string): number {
    this.#entries.push(entry);
    if (!existsSync(failOnce)) {
      writeFileSync(failOnce, "");
      throw new Error("the receipt could not be sent");
    }
    return this.#entries.length;
  }

  [mobula.checkpoint](): number[] {
    if (this.#entries.some((entry) => entry < 0)) throw new Error("this state cannot be saved");
    return this.#entries;
  }

  [mobula.restore](entries: number[]): void {
    if (this.#release === "broken") throw new Error("this release cannot read this state");
    this.#entries = entries;
  }
}
export const RemoteLedger = mobula.actor("Ledger", Ledger, { maxRestarts: -1, maxTaskRetries: -1, durable: true });

/** Counts its calls. The checkpoint of the first call is slow, and the second call begins during it. */
class SlowCounter implements mobula.Checkpointed<number> {
  #count = 0;
  #onSlowSave = () => {};
  readonly #slowSave = new Promise<void>((resolve) => (this.#onSlowSave = resolve));

  async add(isSecond: boolean): Promise<number> {
    if (isSecond) await this.#slowSave;
    return ++this.#count;
  }

  async [mobula.checkpoint](): Promise<number> {
    const count = this.#count;
    if (count === 1) {
      this.#onSlowSave();
      await sleep(200);
    }
    return count;
  }

  [mobula.restore](count: number): void {
    this.#count = count;
  }

  crash(): void {
    process.exit(1);
  }
}
export const RemoteSlowCounter = mobula.actor("SlowCounter", SlowCounter, { maxRestarts: 1, maxConcurrency: 2 });

export const HalfStore = mobula.actor(
  "HalfStore",
  class {
    ping(): void {}
    [mobula.restore](): void {}
  },
);

export const Saver = mobula.actor(
  "Saver",
  class {
    #file = "";

    leave(file: string): void {
      this.#file = file;
      mobula.exitActor();
    }

    async [Symbol.asyncDispose](): Promise<void> {
      process.emit("SIGTERM"); // The node sends both Exit and this signal.
      await writeFile(this.#file, "saved");
    }
  },
);

export const exitFromTask = mobula.remote("exitFromTask", () => mobula.exitActor());

export const parentPid = mobula.remote("parentPid", () => process.ppid);

export const parentPidIn = mobula.remote("parentPidIn", (placementGroup: mobula.PlacementGroup, bundle: number) =>
  mobula.get(parentPid.options({ scheduling: { placementGroup, bundle } }).remote()),
);

export const Meter = mobula.actor(
  "Meter",
  class {
    record(): void {
      mobula.metrics.counter("orders", { tags: ["shop"] }).add(2, { shop: "north" });
      mobula.metrics.gauge("stock").set(5);
      for (const value of [1, 1.5, 9]) mobula.metrics.histogram("weight", [1, 2]).observe(value);
    }
  },
);
