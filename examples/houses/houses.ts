// Trains a model of house prices with an asynchronous parameter server, on the synthetic data in sales.csv. Run it in
// this directory with `npm install && npx tsc && node houses.js`.

import { readFileSync } from "node:fs";
import * as mobula from "mobula";

const WORKERS = 4;
const STEPS = 500;
const RATE = 0.01;
const TEST_SIZE = 160; // the number of sales that are left out of training, to measure the error

interface Sale {
  features: number[];
  price: number;
}

const mean = (values: number[]) => values.reduce((sum, value) => sum + value, 0) / values.length;
const residual = (sale: Sale, weights: number[]) =>
  weights.reduce((sum, weight, i) => sum + weight * sale.features[i], 0) - sale.price;

/** Keeps the weights of a linear model. */
const ParameterServer = mobula.actor(
  "ParameterServer",
  class {
    #weights: number[];

    constructor(size: number) {
      this.#weights = new Array(size).fill(0);
    }

    /** Applies a gradient, which may have been computed from older weights, and returns the new weights. */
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
    const residuals = sales.map((sale) => residual(sale, weights));
    const gradient = weights.map((_, i) => mean(sales.map((sale, row) => sale.features[i] * residuals[row])));
    weights = await mobula.get(server.push.remote(gradient));
  }
});

/** The first feature is always 1. The others are standardized, so that one learning rate suits all weights. */
function readSales(): Sale[] {
  const [, ...lines] = readFileSync(new URL("sales.csv", import.meta.url), "utf8")
    .trim()
    .split("\n");
  const rows = lines.map((line) => line.split(",").map(Number));
  const means = rows[0].slice(0, -1).map((_, i) => mean(rows.map((row) => row[i])));
  const deviations = means.map((middle, i) => Math.sqrt(mean(rows.map((row) => (row[i] - middle) ** 2))));
  return rows.map((row) => ({
    features: [1, ...means.map((middle, i) => (row[i] - middle) / deviations[i])],
    price: row[means.length],
  }));
}

await mobula.init();

const sales = readSales();
const unseen = sales.splice(0, TEST_SIZE);
const server = ParameterServer.remote(sales[0].features.length);
const size = sales.length / WORKERS;
await mobula.get(
  Array.from({ length: WORKERS }, (_, i) => learn.remote(server, sales.slice(i * size, (i + 1) * size))),
);
const weights = await mobula.get(server.pull.remote());
console.log(`mean error on unseen sales: ${mean(unseen.map((sale) => Math.abs(residual(sale, weights)))).toFixed(0)}`);
