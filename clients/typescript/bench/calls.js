// Calls per second from Node.js to an actor of Go, one at a time and pipelined, by name and through generated stubs.
// `make bench SUITES=typescript` runs it. It is stored here so that the generated stubs can import this package by its
// name.
import { appendFileSync } from "node:fs";

import { Account } from "../build/stubs/actors.js";
import * as mobula from "../dist/index.js";

const ROUNDS = process.env.BENCH_QUICK === "1" ? 1 : 15;
const PIPELINED = 20_000;
const ROUND_MS = 100;

const program = process.argv[2];
mobula.stubs.goProgram(program);
await mobula.init({ address: "", numCpus: 2 });
const ways = {
  "by name": mobula.goActor("github.com/mobula-dev/mobula/examples/actors.Account", program).remote("Ann", 0).Deposit,
  typed: Account.remote("Bob", 0).deposit,
};

async function oneAtATime(deposit) {
  const end = performance.now() + ROUND_MS;
  let calls = 0;
  for (; performance.now() < end; calls++) await mobula.get(deposit.remote(1));
  return calls;
}

async function pipelined(deposit) {
  return (await mobula.get(Array.from({ length: PIPELINED }, () => deposit.remote(1)))).length;
}

function record(table, name, column, unit, values) {
  appendFileSync(
    process.env.BENCH_SAMPLES,
    `${JSON.stringify({ table, case: `Node.js, ${name}`, column, unit, values })}\n`,
  );
}

for (const [name, measure] of Object.entries({ "one at a time": oneAtATime, pipelined })) {
  const lines = Object.entries(ways).map(([way, deposit]) => ({ way, deposit, rates: [], costs: [] }));
  for (const { deposit } of lines) await measure(deposit); // once for the compiler
  for (let round = 0; round < ROUNDS; round++) {
    for (const { deposit, rates, costs } of round % 2 ? lines.toReversed() : lines) {
      const [began, before] = [performance.now(), process.cpuUsage()];
      const calls = await measure(deposit);
      rates.push((1000 * calls) / (performance.now() - began));
      const { user, system } = process.cpuUsage(before);
      costs.push((user + system) / calls);
    }
  }
  for (const { way, rates, costs } of lines) {
    record("calls", name, way, "/s", rates);
    record("cpu", name, way, "µs", costs);
  }
}
