import * as mobula from "../../src/index.js";

export class Money {
  constructor(readonly cents: bigint) {}

  plus(other: Money): Money {
    return new Money(this.cents + other.cents);
  }
}

mobula.codec("Money", Money, { encode: (money) => money.cents, decode: (cents) => new Money(cents) });
