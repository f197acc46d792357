// Stops streams and tasks of all languages, and prints a line for each case; see stopping_test.go.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import * as mobula from "mobula";

const PACKAGE = "github.com/mobula-dev/mobula/tests/languages/tools.";
const go = (name) => mobula.goFunction(PACKAGE + name, "./tools");
const python = (name) => mobula.pythonFunction("endless", name);
const typescript = (name) => mobula.typescriptFunction("./endless.js", name);

async function read(stream, onItem) {
  for await (const _ of stream) onItem();
}

const ways = {
  async leave(producer, path) {
    for await (const _ of producer.stream(path)) break;
  },
  async signal(producer, path) {
    const gone = new AbortController();
    const reading = read(producer.options({ signal: gone.signal }).stream(path), () => gone.abort());
    await assert.rejects(reading, { code: "CANCELLED" });
  },
  async cancel(producer, path) {
    const stream = producer.stream(path);
    const reading = read(stream, () => mobula.cancel(stream));
    await assert.rejects(reading, { code: "CANCELLED" });
  },
  async deadline(producer, path) {
    let items = 0;
    for (let timeoutMs = 10; items === 0; timeoutMs *= 2) {
      const reading = read(producer.options({ timeoutMs }).stream(path), () => items++);
      await assert.rejects(reading, { code: "DEADLINE_EXCEEDED" });
    }
  },
};

await mobula.init({ numCpus: 1 });
const goClock = mobula.goActor(`${PACKAGE}Clock`, "./tools");
const pythonClock = mobula.pythonClass("endless", "Clock");
const asyncClock = mobula.pythonClass("endless", "AsyncClock").remote();
const typescriptClock = mobula.typescriptClass("./endless.js", "Clock").remote();
const producers = {
  "go task": go("Ticks"),
  "go isolated task": go("Ticks").options({ isolated: true }),
  "go actor": goClock.remote().Ticks,
  "go concurrent actor": goClock.options({ maxConcurrency: 2 }).remote().Ticks,
  "python task": python("ticks"),
  "python async task": python("aticks"),
  "python actor": pythonClock.remote().ticks,
  "python threaded actor": pythonClock.options({ maxConcurrency: 2 }).remote().ticks,
  "python async actor": asyncClock.aticks,
  "python sync method of async actor": asyncClock.ticks,
  "typescript task": typescript("ticks"),
  "typescript async task": typescript("aticks"),
  "typescript actor": typescriptClock.ticks,
  "typescript async actor": typescriptClock.aticks,
};
for (const [kind, producer] of Object.entries(producers)) {
  // An iterator that is closed before its first item must not leave the actor or the only CPU busy.
  await producer.stream(resolve("unread"))[Symbol.asyncIterator]().return();
  for (const [way, stop] of Object.entries(ways)) {
    for (const backpressure of [0, 1]) {
      const name = `typescript stops ${kind} by ${way} ${backpressure}`;
      process.stdout.write(name);
      await stop(producer.options({ backpressure }), resolve(name));
      while (!existsSync(name)) await sleep(1);
      console.log(" ok");
    }
  }
}
for (const spin of [go("Spin"), python("spin"), typescript("spin")]) {
  await assert.rejects(mobula.get(spin.options({ timeLimitMs: 20 }).remote()), { code: "TIME_LIMIT_EXCEEDED" });
  console.log("time limit ok");
}
for (const wrong of [
  { timeLimitMs: 0 },
  { timeLimitMs: "1" },
  { timeLimitMs: Infinity },
  { retryDelayMs: -1 },
  { retryDelayMs: NaN },
]) {
  assert.throws(() => go("Spin").options(wrong), { code: "INVALID_ARGUMENT" });
}
