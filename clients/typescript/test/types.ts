// What the compiler must accept and refuse. This is never run.
import * as mobula from "../src/index.js";

interface Counter {
  readonly n: number;
  add(by: number): Promise<number>;
}

export async function typed(): Promise<[number, string, number]> {
  const mean = mobula.pythonFunction<(values: number[], digits?: number) => number>("statistics", "mean");
  const name = mobula.pythonFunction<() => string>("module", "name");
  const counter = mobula.pythonClass<Counter, [start: number]>("module", "Counter").remote(1);
  const [a, b] = await mobula.get([mean.remote([1]), name.remote()]);
  const c = await mobula.get(counter.add.remote(mean.remote([1], 2)));

  // @ts-expect-error: text is no list of numbers
  mean.remote("x");
  // @ts-expect-error: the ref is one to text
  mean.remote([1], name.remote());
  // @ts-expect-error: there is no such method
  counter.subtract;
  // @ts-expect-error: a field is no method
  counter.n;
  // @ts-expect-error: a function has no lifetime
  mean.options({ lifetime: "detached" });
  return [a, b, c];
}

export function forward<F extends (...args: never[]) => unknown>(f: mobula.Remote<F, object>, args: mobula.Arguments<Parameters<F>>): unknown {
  return f.remote(...args);
}
