import * as mobula from "../../src/index.js";
import type { Money } from "./money.js";

interface Order {
  readonly tags: readonly Set<string>[];
}

interface Item {
  readonly name: string;
}

interface Box {
  readonly size: number;
}

export const several = mobula.remote("several", (order: Order, then: () => void): Map<string, symbol> => {
  void [order, then];
  return new Map();
});

export const either = mobula.remote("either", <T>(what: Item | Box, other: T): T => {
  void what;
  return other;
});

const name = "computed";
export const computed = mobula.remote(name, (): void => {});

class Secret {
  reveal(): void {}
}

export const classes = mobula.remote(
  "classes",
  (link: { url: URL }, secret: Secret, init: WithHeaders, amount: Money | number): void => {
    void [link, secret, init, amount];
  },
);

// The first refused field of a whole RequestInit depends on whether the project has the types of the DOM.
type WithHeaders = Pick<Response, "headers">;
