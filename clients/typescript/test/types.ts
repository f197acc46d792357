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

export async function promised(): Promise<[number, string[]]> {
  const mean = mobula.pythonFunction<(values: number[]) => number>("statistics", "mean");
  const services = mobula.setup("services", async (config: { url: string }) => ({ host: config.url }));
  const seen = [services.get().host];
  for await (const outcome of mobula.map(["a"], (text) => mean.remote([text.length])))
    seen.push(outcome.ok ? outcome.value.toFixed() : outcome.input);

  // @ts-expect-error: text is no list of numbers
  await mean.call("x");
  // @ts-expect-error: the configuration has a field of another type
  services.with({ url: 1 });
  // @ts-expect-error: a set-up needs its configuration
  await mobula.init({ setup: services });
  // @ts-expect-error: a promise cannot be cancelled
  mobula.map([1], (n) => mean.call([n]));
  return [await mean.call([1]), seen];
}

interface Grid {
  readonly rows: number;
}
interface Board {
  readonly place: mobula.stubs.Method<(grid: Grid) => number>;
  readonly split: mobula.stubs.MethodOfSeveral<(grid: Grid) => [number, string]>;
}

export async function pointers(stored: Board): Promise<[Board, number, [number, string]]> {
  const go = mobula.stubs.goPackage("example.com/grids");
  const grid = go.function<() => Grid | null>("Square").remote();
  const cells = go.function<(grid: Grid, scale: number) => number>("Cells");
  let board = go.actor<Board, [grid: Grid]>({ name: "Board", maker: "NewBoard", methods: {} }).remote(grid);
  const results = [await board.place.call(grid), await board.split.call(grid)] as const;
  board = stored;
  cells.remote(grid, 1);

  // @ts-expect-error: only a ref may be null
  cells.remote(null, 1);
  // @ts-expect-error: a number is no pointer
  cells.remote(grid, go.function<() => number | null>("Scale").remote());
  // @ts-expect-error: Python has no pointers
  mobula.stubs.pythonModule("grids").function<(grid: Grid) => number>("cells").remote(grid);
  return [board, ...results];
}

export function forward<F extends (...args: never[]) => unknown>(
  f: mobula.Remote<F, object>,
  args: mobula.Arguments<Parameters<F>>,
): unknown {
  return f.remote(...args);
}

type Double = mobula.Remote<(n: number) => number, mobula.MethodOptions>;
type Halves = mobula.RemoteSeveral<(n: number) => [number, number], mobula.MethodOptions>;

function unused(): never {
  throw new Error("the fake does not support this");
}

class FakeDouble implements Double {
  remote = unused;
  stream = unused;
  options = unused;
}

/** A fake may omit `call`, as those for version 0.2.0 do. */
export function fakes(): [Double[], Halves, mobula.Actor<Counter>] {
  const without = { remote: unused, stream: unused, options: unused };
  const doubles: Double[] = [without, new FakeDouble(), { ...without, call: async (n) => Number(n) }];

  // @ts-expect-error: the result is no text
  doubles.push({ ...without, call: async () => "x" });
  return [doubles, { remote: unused, options: unused }, { add: without }];
}

/** A program needs no check before it uses `call`. */
export async function injected(double: Double, halves: Halves): Promise<[number, [number, number], number]> {
  const call: (n: number) => Promise<number> = double.call;
  const result: Awaited<ReturnType<Double["call"]>> = await call(1);

  // @ts-expect-error: the result is no text
  (await double.call(1)).toUpperCase();
  return [await double.call(1), await halves.call(2), result];
}

export function forwardCall<F extends (...args: never[]) => unknown>(
  f: mobula.Remote<F, object>,
  args: mobula.Arguments<Parameters<F>>,
): Promise<Awaited<ReturnType<F>>> {
  return f.call(...args);
}

/** In version 0.2.0, a Go package had the type of every other source. */
export const goSource: mobula.stubs.Source = mobula.stubs.goPackage("example.com/grids");
