import { MobulaError } from "./errors.js";

const PRIORITY_MAX = 9;

/** Throws unless a priority is an integer within the range. `source` names the option or the variable. */
export function checkPriority(source: string, priority: number): number {
  if (Number.isInteger(priority) && Math.abs(priority) <= PRIORITY_MAX) return priority;
  throw new MobulaError("INVALID_ARGUMENT", `${source} must be an integer from -9 to 9`, { execution: "not executed" });
}

/** Returns the priority of a new job: the option, or else MOBULA_PRIORITY, or else 0. */
export function jobPriority(option: number | undefined): number {
  if (option !== undefined) return checkPriority("the option priority", option);
  return checkPriority("MOBULA_PRIORITY", Number(process.env.MOBULA_PRIORITY ?? 0));
}

/** Returns the error for a priority that the node would ignore. */
export function noPriorities(): MobulaError {
  return new MobulaError("INVALID_ARGUMENT", "the node has an earlier version, which has no priorities: upgrade it", {
    execution: "not executed",
  });
}
