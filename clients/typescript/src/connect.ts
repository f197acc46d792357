// When a driver connects, it compares the generated modules that it has imported with the programs and modules that
// they describe.
import { type AnyFunction, found, type Remote } from "./calls.js";
import { MobulaError } from "./errors.js";
import type { TaskOptions } from "./options.js";
import { getValue, heldBy } from "./refs.js";

/** A function that every module has, and that does nothing: drivers call it with the contract of the whole module. */
export const CONNECT = "<connect>";

const CONNECT_TIMEOUT_MS = 10_000;

/** Each connector returns the CONNECT function of one module. */
export const connectors: (() => Remote<AnyFunction, TaskOptions>)[] = [];

/** Rejects if stubs are stale. A module that cannot be loaded now, or not in time, is compared when it is called. */
export async function connectStubs(): Promise<void> {
  if (process.env.MOBULA_LAZY_STUBS === "1") return;
  await Promise.all(
    connectors.map(async (connector) => {
      try {
        await getValue(
          heldBy(connector().options({ numCpus: 0, maxRetries: 0 }).remote()),
          { timeoutMs: CONNECT_TIMEOUT_MS },
          found,
        );
      } catch (error) {
        if (!(error instanceof MobulaError) || error.code === "STALE_STUBS") throw error;
      }
    }),
  );
}
