// The tasks of values.test.ts.
import { readFileSync } from "node:fs";

import * as mobula from "../src/index.js";

export const echo = mobula.remote("echo", (value: unknown) => value);
export const first = mobula.remote("first", (samples: Float64Array) => samples[0]);

export const yields = mobula.remote("yields", function* (value: unknown) {
  yield value;
});

export const fail = mobula.remote("fail", () => {
  try {
    readFileSync("no-such-file");
  } catch (cause) {
    throw Object.assign(new Error("not found", { cause }), {
      retry: () => {},
      body: "x".repeat(1 << 20),
      status: 404n,
    });
  }
});
