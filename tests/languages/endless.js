// JavaScript code that never finishes by itself; see stopping_test.go.
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

export function* ticks(path) {
  try {
    for (; ; block(1)) yield 1;
  } finally {
    writeFileSync(path, "");
  }
}

export async function* aticks(path) {
  try {
    for (; ; await sleep(1)) yield 1;
  } finally {
    writeFileSync(path, "");
  }
}

export const spin = () => block(Infinity);

export class Clock {
  ticks = ticks;
  aticks = aticks;
}
