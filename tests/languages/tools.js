// Functions and a class of JavaScript that all languages call; see languages_test.go.
import { currentTask, get, goFunction } from "mobula";

export const add = (a, b) => a + b;

export const echo = (value) => value;

export class Relay {
  add(a, b) {
    return get(goFunction("github.com/mobula-dev/mobula/tests/languages/tools.Add", "./tools").remote(a, b));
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
