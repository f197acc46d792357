// Calls functions and actors of all languages, and prints a line for each thing that it has tried; see
// languages_test.go.
import assert from "node:assert/strict";
import * as mobula from "mobula";

const PACKAGE = "github.com/mobula-dev/mobula/tests/languages/tools.";
const capital = (name) => name[0].toUpperCase() + name.slice(1);

const languages = [
  {
    name: "go",
    of: (name) => mobula.goFunction(PACKAGE + capital(name), "./tools"),
    counter: (n) => {
      const counter = mobula.goActor(`${PACKAGE}Counter`, "./tools").remote(n);
      return (by) => counter.Add.remote(by);
    },
  },
  {
    name: "python",
    of: (name) => mobula.pythonFunction("tools", name),
    counter: (n) => {
      const counter = mobula.pythonClass("tools", "Counter").remote(n);
      return (by) => counter.add.remote(by);
    },
  },
  {
    name: "typescript",
    of: (name) => mobula.typescriptFunction("./tools.js", name),
    counter: (n) => {
      const counter = mobula.typescriptClass("./tools.js", "Counter").remote(n);
      return (by) => counter.add.remote(by);
    },
  },
];

const fails = (ref, code, text = "") =>
  assert.rejects(mobula.get(ref), (e) => e.code === code && `${e} ${e.cause}`.includes(text));

const things = {
  async task({ of }) {
    assert.equal(await mobula.get(of("add").remote(2, 3)), 5);
  },
  async actor({ counter }) {
    const add = counter(10);
    add(1);
    assert.equal(await mobula.get(add(5)), 16);
  },
  async ref({ of }, other) {
    assert.equal(await mobula.get(other.of("add").remote(of("add").remote(2, 3), 7)), 12);
  },
  async stream({ of }) {
    const got = [];
    for await (const n of of("count").stream(5)) got.push(n);
    assert.deepEqual(got, [0, 1, 2, 3, 4]);
  },
  async cancel({ of }) {
    const ref = of("wait").remote();
    mobula.cancel(ref);
    await fails(ref, "CANCELLED");
  },
  async deadline({ of }) {
    await fails(of("wait").options({ timeoutMs: 100 }).remote(), "DEADLINE_EXCEEDED");
  },
  async error({ of }) {
    await fails(of("fail").remote("no luck"), "TASK_FAILED", "no luck");
  },
  async crash({ of }) {
    await fails(of("die").options({ maxRetries: 0 }).remote(), "WORKER_CRASHED");
  },
  async values({ name, of }) {
    const echo = (value) => mobula.get(of("echo").remote(value));
    const deep = Array.from({ length: 100 }).reduce((inner) => [inner], "bottom");
    const numbers = [
      -(2n ** 63n),
      2n ** 63n - 1n,
      2n ** 64n - 1n,
      10n ** 30n,
      Number.NaN,
      Infinity,
      -Infinity,
      -0,
      Number.MIN_VALUE,
    ];
    const buffers = [
      new Uint8Array(),
      new Uint8Array(15 << 20).fill(7),
      new Float32Array([0.5]),
      new BigInt64Array([-(2n ** 63n)]),
    ];
    const texts = ["", "Zoë \0 🐟", "é".repeat(100_000)];
    const others = [
      null,
      true,
      new mobula.Complex(1, -2),
      new mobula.Time(1e9, 1),
      new mobula.Duration(1n),
      [],
      { "": [null] },
      new Map([[1, 2]]),
      deep,
    ];
    for (const value of [...numbers, ...buffers, ...texts, ...others]) assert.deepEqual(await echo(value), value);
    assert.equal(await mobula.get((await echo([of("add").remote(1, 2)]))[0]), 3);
    const cycle = [];
    cycle.push(cycle);
    if (name === "typescript") {
      const echoed = await echo(cycle);
      assert.equal(echoed[0], echoed);
    } else {
      assert.throws(() => echo(cycle), /args\[0\]\[0\] is a value that contains itself/);
    }
  },
  async misspelt({ of }) {
    await assert.rejects(mobula.get(of("dooble").remote()), /(did you mean|it has) \S*double/i);
  },
  async array({ of }) {
    const xs = new Float64Array(1_000_000);
    xs[xs.length - 1] = 21;
    const ys = await mobula.get(of("double").remote(xs));
    assert.equal(ys.length, xs.length);
    assert.equal(ys[ys.length - 1], 42);
  },
};

await mobula.init();
if (process.argv[2] === "trace") {
  for (const language of languages) await things.task(language);
  await process.stdin.toArray();
  await mobula.shutdown();
  process.exit();
}
for (const [i, language] of languages.entries()) {
  for (const [what, thing] of Object.entries(things)) {
    let verdict = "ok";
    try {
      await thing(language, languages[(i + 1) % 3]);
    } catch (e) {
      verdict = String(e).replaceAll("\n", " ");
    }
    console.log(language.name, what, verdict);
  }
}
