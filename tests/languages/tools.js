// Functions and a class of JavaScript that all languages call; see languages_test.go.
import { createRequire } from "node:module";

import { currentTask, get, goFunction } from "mobula";

export const add = (a, b) => a + b;

export const echo = (value) => value;

export class Relay {
  add(a, b) {
    const { context, propagation } = createRequire(import.meta.resolve("mobula"))("@opentelemetry/api");
    const baggage = propagation.createBaggage({
      way: { value: `${propagation.getActiveBaggage()?.getEntry("way")?.value} typescript` },
    });
    const add = goFunction("github.com/mobula-dev/mobula/tests/languages/tools.Add", "./tools");
    return context.with(propagation.setBaggage(context.active(), baggage), () => get(add.remote(a, b)));
  }
}

export function* count(n) {
  for (let i = 0; i < n; i++) yield i;
}

export function fail(text) {
  throw new RangeError(text);
}

export function die() {
  process.exit(3);
}

export function wait() {
  const { signal } = currentTask();
  return new Promise((_, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason));
  });
}

export const double = (xs) => xs.map((x) => 2 * x);

export class Counter {
  constructor(n) {
    this.n = n;
  }
  add(by) {
    this.n += by;
    return this.n;
  }
}
