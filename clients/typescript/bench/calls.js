// Calls per second from Node.js to an actor of Go, one at a time and pipelined, by name and through generated stubs: `make bench-typescript`.
import { loadavg } from "node:os";

import { Account } from "../build/stubs/actors.js";
import * as mobula from "../dist/index.js";

const ROUNDS = 101;
const PIPELINED = 20_000;
const ROUND_MS = 100;

const program = process.argv[2] ?? "clients/typescript/build/actors";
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

const median = (figures) => figures.toSorted((a, b) => a - b)[Math.floor(figures.length / 2)];

console.log("| line | calls/s | µs of processor time in Node.js | of the rate by name in the same round |\n|---|--:|--:|--:|");
for (const measure of [oneAtATime, pipelined]) {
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
    const ratio = median(rates.map((rate, round) => rate / lines[0].rates[round])).toFixed(3);
    console.log(`| ${measure.name}, ${way} | ${Math.round(median(rates)).toLocaleString("en")} | ${median(costs).toFixed(1)} | ${ratio} |`);
  }
}
console.log(`\nMedians of ${ROUNDS} rounds in turn. Node.js ${process.version}, load of the machine ${loadavg()[0].toFixed(1)}`);
