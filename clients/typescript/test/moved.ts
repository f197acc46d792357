// The class Ledger as a release has it that has moved the class to another module.
import * as mobula from "../src/index.js";
import { Ledger } from "./stateful.js";

export const MovedLedger = mobula.actor("Ledger", class extends Ledger {}, { maxRestarts: -1, durable: true });
