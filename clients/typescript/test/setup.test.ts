import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { inspect } from "node:util";

import * as mobula from "../src/index.js";
import * as app from "./application.js";
import { installPackage, lives, ownWorker, testNode } from "./cluster.js";
import { eventually, long } from "./framework.js";
import { project } from "./project.js";

const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
const config: app.Config = {
  log: join(directory, "log"),
  password: "secret",
  since: new Date(5),
  outage: join(directory, "outage"),
};
const log = () => readFileSync(config.log, "utf8");
const double = app.double.options(ownWorker("set-up"));

before(() => testNode({ numCpus: 1, setup: app.services.with(config) }));
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

test("a failed set-up is torn down, fails calls with its error, and is tried again", async () => {
  writeFileSync(config.outage, "");
  await assert.rejects(double.call(1), (error: mobula.MobulaError) => {
    assert.deepEqual(
      [error.code, error.execution, error.cause instanceof app.TooLong],
      ["WORKER_START", "not executed", true],
    );
    return /^the set-up .*application\.js#services has failed: TooLong: the limit is 9$/.test(error.message);
  });
  assert.equal(log(), "second first ");
  rmSync(config.outage);
  await eventually("a call succeeds", () => double.call(1).catch(() => false));
});

test("a set-up runs once with its configuration, and its middleware surrounds tasks", async () => {
  await assert.rejects(double.call(-1), /negative/, "middleware cannot hide an error");
  const seen = await app.inspect.options(ownWorker("set-up")).call();
  assert.deepEqual([seen.config, seen.setups], [config, 1]);
  assert.equal(
    seen.calls.slice(-6).join(),
    "outer double,inner double,inner saw an error,outer saw an error,outer inspect,inner inspect",
  );
  assert.doesNotMatch(seen.variables, /SETUP/);
  await assert.rejects(app.pair.call(1), /middleware returned without calling next/);
});

test("a set-up that is used wrongly says what to do", async () => {
  assert.throws(() => app.services.get(), /call get\(\) inside a task/);
  assert.throws(() => app.services.with({ ...config, password: "x".repeat(1 << 16) }), /the limit is 65536/);
  assert.throws(() => app.services.with({ ...config, password: app.double.remote(1) as never }), {
    message: /^the configuration\.password is a Ref/,
  });
  assert.equal(inspect(app.services.with(config)), "ConfiguredSetup {}");
});

test("at shutdown, an actor is disposed of before its worker's set-up is torn down", async () => {
  // Workers import the package from where they start.
  if (process.env.MOBULA_TEST_REMOTE) installPackage(join(directory, "node_modules", "mobula"));
  const journal = app.Journal.options({ workingDir: directory }).remote(config.log);
  await journal.add.call("disposed");
  writeFileSync(config.log, "");
  await mobula.shutdown();
  // The worker of the tasks writes to the same file.
  await eventually(log, () => /disposed.*second.*first/.test(log()) && log().split("first").length > 2);
  assert.ok(journal, "its handle was kept");
  await assert.rejects(mobula.init({ setup: app.services as never }), /pass mySetup\.with\(config\)/);
});

const HANGS = `
import * as mobula from "mobula";
const services = mobula.setup("services", (_, { defer }) => defer(() => new Promise(() => {})));
const pid = mobula.remote("pid", () => process.pid);
await mobula.init({ numCpus: 1, setup: services.with() });
console.log(await pid.call());
`;

test(
  "a teardown that hangs is reported, and its worker is killed",
  long("it waits for the limit of five seconds"),
  async (t) => {
    const [pid, ...rest] = (await project(t, { "driver.mjs": HANGS }).sh("node driver.mjs 2>&1")).split("\n");
    assert.match(rest.join(), /The teardown of the set-up function is still running/);
    assert.ok(!lives(Number(pid)));
  },
);

const FAILS = `
import * as mobula from "mobula";
const Log = mobula.actor("Log", class {
  write() { console.log("written"); }
  [Symbol.dispose]() { throw new Error("the disk is full"); }
});
await mobula.init({ numCpus: 1 });
const write = process.stdout.write.bind(process.stdout);
process.stdout.write = (text) => {
  setImmediate(process.argv[2] === "exit" ? () => process.exit(0) : mobula.shutdown);
  clearInterval(alive);
  return write(text);
};
const alive = setInterval(() => {}, 1000);
globalThis.log = Log.remote();
log.write.remote();
`;

for (const end of ["shutdown", "exit"]) {
  test(`the error of a dispose method is shown after ${end}, and no earlier line is repeated`, async (t) => {
    const output = await project(t, { "driver.mjs": FAILS }).sh(`node driver.mjs ${end} 2>&1`);
    assert.match(output, /The dispose method of .*Log has failed: Error: the disk is full/);
    assert.equal(output.match(/written/g)?.length, 1, output);
  });
}
