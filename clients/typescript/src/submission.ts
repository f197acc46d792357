// What a submitted program takes from its submission, and tells its supervisor. services/jobs/internal/supervisor sets
// the variables.

import { appendFileSync } from "node:fs";
import { join } from "node:path";

/** Returns the variables of the submission's runtime environment, with the values that the supervisor has expanded. */
export function submissionVariables(): Record<string, string> {
  const text = process.env.MOBULA_SUBMISSION_DIR && process.env.RAY_JOB_CONFIG_JSON_ENV_VAR;
  if (!text) return {};
  const config = JSON.parse(text) as { runtime_env?: { env_vars?: Record<string, string> | null } };
  return Object.fromEntries(
    Object.keys(config.runtime_env?.env_vars ?? {}).map((name) => [name, process.env[name] ?? ""]),
  );
}

/** Tells the supervisor which job this program has become. */
export function reportToSubmission(jobId: Uint8Array): void {
  const directory = process.env.MOBULA_SUBMISSION_DIR;
  if (!directory) return;
  try {
    appendFileSync(join(directory, "drivers"), `${Buffer.from(jobId).toString("hex")} ${process.pid}\n`);
  } catch {
    // The submission then shows no job.
  }
}
