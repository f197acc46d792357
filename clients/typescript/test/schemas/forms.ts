import * as mobula from "../../src/index.js";
import "./links.js";
import type { Money } from "./money.js";

interface Circle {
  readonly shapeType: "circle";
  readonly radius: number;
}

/** What can be drawn. */
type Shape =
  Circle | { readonly shapeType: "shape group"; readonly parts: readonly Shape[] } | { readonly shapeType: "empty" };

type Outcome = { readonly ok: true; readonly price: Money } | { readonly ok: false; readonly help?: URL };

export const quote = mobula.remote("quote", (first: Shape | null, second: Shape | string): Outcome => {
  void [first, second];
  return { ok: false };
});

/** A stub that creates it must make it durable too. */
export const Account = mobula.actor(
  "Account",
  class {
    #balance = 0;
    deposit(amount: number): void {
      this.#balance += amount;
    }
    [mobula.checkpoint](): number {
      return this.#balance;
    }
    [mobula.restore](balance: number): void {
      this.#balance = balance;
    }
  },
  { maxRestarts: -1, durable: true },
);
