import assert from "node:assert/strict";
import { test } from "node:test";

import { long } from "./framework.js";
import { project } from "./project.js";

/** Tasks that use clients which run callbacks in the context in which they were created. */
const TASKS = `
import * as mobula from "mobula";
function connect() {
  const waiting = [];
  setInterval(() => waiting.splice(0).forEach((callback) => callback(21)), 5).unref();
  return { query: (callback) => waiting.push(callback) };
}
const ofModule = connect();
let ofTask;
export const database = mobula.setup("database", connect);
const double = mobula.remote("double", (n) => 2 * n);
const clients = { setup: () => database.get(), module: () => ofModule, task: () => ofTask };
const query = (name) => new Promise((resolve) => clients[name]().query((n) => resolve(double.call(n))));
export const report = mobula.remote("report", query);
export const Reporter = mobula.actor("Reporter", class {
  open() { ofTask = connect(); }
  report(name) { return query(name); }
});
`;

const DRIVER = `
import * as mobula from "mobula";
import { database, report, Reporter } from "./tasks.mjs";
await mobula.init({ numCpus: 1, setup: database.with() });
const get = (ref) => mobula.get(ref, { timeoutMs: 60_000 });
console.log(await get(report.remote("setup")), await get(report.remote("module")));
const reporter = Reporter.options({ numCpus: 1 }).remote();
await reporter.open.call();
console.log(await get(reporter.report.remote("task")));
`;

test("a call from the callback of a shared client releases the only CPU", async (t) => {
  const { sh } = project(t, { "tasks.mjs": TASKS, "driver.mjs": DRIVER });
  assert.equal(await sh("node driver.mjs"), "42 42\n42\n");
});

const STUCK = `${TASKS}
const slow = mobula.remote("slow", async () => {
  ofModule.query((n) => double.call(n));
  return new Promise((resolve) => setTimeout(resolve, 1500, "finished"));
});
await mobula.init({ numCpus: 3 });
const refs = [slow.remote(), report.remote("module"), Reporter.remote().report.remote("module")];
for (const ref of refs) console.log(await mobula.get(ref, { timeoutMs: 60_000 }).catch((error) => error.message));
`;

test("a task fails if it waits for a client of the driver's module, and no other task does", async (t) => {
  const { sh } = project(t, { "driver.mjs": STUCK });
  const output = await sh("node driver.mjs");
  assert.match(output, /^finished\n/);
  assert.equal(output.match(/can never finish, .* create the callback's client in a set-up/g)?.length, 2, output);
});

/** The first task makes its worker collect garbage. The second task then waits for a blocked callback there. */
const secondTask = (stallMs: number, second: string) => `${TASKS}
const collect = globalThis.gc;
let collected = () => {};
const nextCollection = () => new Promise((resolve) => (collected = resolve));
globalThis.gc = () => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${stallMs});
  collect();
  collected();
};
const first = mobula.remote("first", () => {
  ofModule.query((n) => double.call(n));
  return nextCollection();
});
const second = mobula.remote("second", ${second});
await mobula.init({ numCpus: 1 });
await first.call();
console.log(await mobula.get(second.remote(), { timeoutMs: 60_000 }).catch((error) => error.message));
`;

for (const [when, driver] of Object.entries({
  "its worker has stalled in an earlier collection": secondTask(1000, `() => query("module")`),
  "it begins to wait only after a collection": secondTask(
    0,
    `() => { const answer = query("module"); return nextCollection().then(() => answer); }`,
  ),
})) {
  test(`such a task fails if ${when}`, async (t) => {
    const { sh } = project(t, { "driver.mjs": driver });
    assert.match(await sh("node driver.mjs", { NODE_OPTIONS: "--expose-gc" }), /can never finish/);
  });
}

const KEPT = `${TASKS}
const kept = [];
const listen = mobula.remote("listen", () => new Promise((resolve) => {
  kept.push((n) => double.call(n).then(resolve));
  ofModule.query(kept[0]);
}));
await mobula.init({ numCpus: 1 });
const write = process.stderr.write.bind(process.stderr);
process.stderr.write = (text) => write(text, () => process.exit(0));
await mobula.get(listen.remote(), { timeoutMs: 60_000 });
`;

test("such a task is reported if its callback is kept", long("it waits ten seconds"), async (t) => {
  const { sh } = project(t, { "driver.mjs": KEPT });
  assert.match(await sh("node driver.mjs 2>&1"), /While .*listen ran, .* create the callback's client in a set-up/);
});
