// The same actor as in accounts.py.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { checkpoint, exitActor, restore } from "mobula";

export class Account {
  #faults;
  #balance = 0;

  constructor(faults) {
    this.#faults = faults;
    this.#check("constructor");
  }
  #check(step) {
    if (existsSync(join(this.#faults, step))) throw new Error(`the ${step} is broken`);
  }
  deposit(amount) {
    this.#balance += amount;
    return this.#balance;
  }
  pid() {
    return process.pid;
  }
  quit(status) {
    this.#balance = -1;
    process.exit(status);
  }
  leave() {
    exitActor();
  }
  [checkpoint]() {
    return this.#balance;
  }
  [restore](balance) {
    this.#check("restore");
    this.#balance = balance;
  }
}
