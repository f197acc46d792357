// A driver that connects has the generated modules that it has imported compared with their programs and modules.
import { type AnyFunction, found, type Remote } from "./calls.js";
import { MobulaError } from "./errors.js";
import type { TaskOptions } from "./options.js";
import { getValue, heldBy } from "./refs.js";

/** A function that every module has, and that does nothing: drivers call it with the contract of the whole module. */
export const CONNECT = "<connect>";

const PATIENCE_MS = 10_000;

/** Each returns that function of one module. */
export const connectors: (() => Remote<AnyFunction, TaskOptions>)[] = [];

/** Rejects for stubs that are stale. What cannot be loaded now, or not in time, is compared when it is called. */
export async function connectStubs(): Promise<void> {
  if (process.env.MOBULA_LAZY_STUBS === "1") return;
  await Promise.all(
    connectors.map(async (connector) => {
      try {
        await getValue(heldBy(connector().options({ numCpus: 0, maxRetries: 0 }).remote()), { timeoutMs: PATIENCE_MS }, found);
      } catch (error) {
        if (!(error instanceof MobulaError) || error.code === "STALE_STUBS") throw error;
      }
    }),
  );
}
