// An asynchronous parameter server learns house prices from sales.csv, which is generated.

import { readFileSync } from "node:fs";
import * as mobula from "mobula";

const WORKERS = 4;
const STEPS = 500;
const RATE = 0.01;
const HELD_BACK = 160; // sales that are not learnt from, to measure the error on

interface Sale {
  features: number[];
  price: number;
}

const mean = (values: number[]) => values.reduce((sum, value) => sum + value, 0) / values.length;
const miss = (sale: Sale, weights: number[]) => weights.reduce((sum, weight, i) => sum + weight * sale.features[i], 0) - sale.price;

/** Keeps the weights of a linear model. */
const ParameterServer = mobula.actor(
  "ParameterServer",
  class {
    #weights: number[];

    constructor(size: number) {
      this.#weights = new Array(size).fill(0);
    }

    /** Applies a gradient, which may be of older weights, and returns the new ones. */
    push(gradient: number[]): number[] {
      this.#weights = this.#weights.map((weight, i) => weight - RATE * gradient[i]);
      return this.#weights;
    }

    pull(): number[] {
      return this.#weights;
    }
  },
);

/** Pushes gradients of the squared error on a part of the sales. It never waits for other workers. */
const learn = mobula.remote("learn", async (server: ReturnType<typeof ParameterServer.remote>, sales: Sale[]) => {
  let weights = await mobula.get(server.pull.remote());
  for (let step = 0; step < STEPS; step++) {
    const misses = sales.map((sale) => miss(sale, weights));
    const gradient = weights.map((_, i) => mean(sales.map((sale, row) => sale.features[i] * misses[row])));
    weights = await mobula.get(server.push.remote(gradient));
  }
});

/** The first feature is 1, and the others have mean 0 and deviation 1, so that one rate suits all. */
function readSales(): Sale[] {
  const [, ...lines] = readFileSync(new URL("sales.csv", import.meta.url), "utf8").trim().split("\n");
  const rows = lines.map((line) => line.split(",").map(Number));
  const means = rows[0].slice(0, -1).map((_, i) => mean(rows.map((row) => row[i])));
  const deviations = means.map((middle, i) => Math.sqrt(mean(rows.map((row) => (row[i] - middle) ** 2))));
  return rows.map((row) => ({ features: [1, ...means.map((middle, i) => (row[i] - middle) / deviations[i])], price: row[means.length] }));
}

await mobula.init();

const sales = readSales();
const unseen = sales.splice(0, HELD_BACK);
const server = ParameterServer.remote(sales[0].features.length);
const size = sales.length / WORKERS;
await mobula.get(Array.from({ length: WORKERS }, (_, i) => learn.remote(server, sales.slice(i * size, (i + 1) * size))));
const weights = await mobula.get(server.pull.remote());
console.log(`mean error on unseen sales: ${mean(unseen.map((sale) => Math.abs(miss(sale, weights)))).toFixed(0)}`);
