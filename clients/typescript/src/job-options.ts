import { checkInteger } from "./numbers.js";

/** Returns the priority of a new job: the option, or else MOBULA_PRIORITY, or else 0. */
export function jobPriority(option: number | undefined): number {
  if (option !== undefined) return checkInteger("priority", option, "the option priority");
  return checkInteger("priority", Number(process.env.MOBULA_PRIORITY ?? 0), "MOBULA_PRIORITY");
}

/** Returns a new job's default for the option `speculativeAttempts`. */
export function jobSpeculativeAttempts(): number {
  const variable = "MOBULA_SPECULATIVE_ATTEMPTS";
  return checkInteger("speculativeAttempts", Number(process.env[variable] ?? 0), variable);
}
