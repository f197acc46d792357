import * as mobula from "../../src/index.js";

export type Format = "png" | "jpg";

/** How large a page is. */
export interface Size {
  readonly width: number;
  /** As wide as high, if it is not given. */
  readonly height?: number;
  readonly inner?: Size | null;
}

export enum Level {
  Low = 1,
  High = 2,
}

/** Draws a page. */
export const render = mobula.remote("render", (url: string, format: Format = "png", size?: Size): Uint8Array => {
  return new Uint8Array([url.length, format.length, size?.width ?? 0]);
});

export const lines = mobula.remote("lines", function* (text: string): Generator<string, void, undefined> {
  yield* text.split("\n");
});

export const later = mobula.remote("later", async (when: Date | null): Promise<Date | null> => when, {
  numCpus: 0.5,
  maxRetries: 1,
});

const total = mobula.remote("total", (...numbers: number[]): number => numbers.reduce((a, b) => a + b, 0));

export const divide = mobula.remote("divide", (a: number, b: number): [number, number] => [Math.floor(a / b), a % b], {
  numReturns: 2,
});

export const everything = mobula.remote(
  "everything",
  (
    level: Level,
    table: ReadonlyMap<string, readonly boolean[]>,
    record: Record<string, bigint>,
    vector: Float32Array,
    pair: readonly [string, number],
    ref: mobula.Ref<string>,
    anything: unknown,
    mixed: string | number | undefined,
    inline: { readonly x: number },
    took: mobula.Duration,
  ): void => {
    void [level, table, record, vector, pair, ref, anything, mixed, inline, took, total];
  },
);

/** Counts. */
export const Counter = mobula.actor(
  "Counter",
  class {
    #n: number;
    constructor(start = 0) {
      this.#n = start;
    }
    /** Adds to the count and returns it. */
    add(by: number): number {
      this.#n += by;
      return this.#n;
    }
    async *steps(n: number): AsyncGenerator<number> {
      for (let i = 0; i < n; i++) yield this.add(1);
    }
  },
  { maxRestarts: 2 },
);
