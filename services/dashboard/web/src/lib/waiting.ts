import type { WaitReasonJson } from "../gen/mobula/v1/state_pb";

/** The reasons for which a task waits, as headings. */
export const WAIT_REASONS: Record<WaitReasonJson, string> = {
  WAIT_REASON_UNSPECIFIED: "Other",
  WAIT_REASON_ARGUMENTS: "Arguments",
  WAIT_REASON_RUNTIME_ENV: "Runtime environment",
  WAIT_REASON_RESOURCES: "Resources in use",
  WAIT_REASON_INFEASIBLE: "Infeasible",
  WAIT_REASON_PLACEMENT_GROUP: "Placement group",
  WAIT_REASON_WORKER: "Worker is starting",
  WAIT_REASON_ACTOR_STARTING: "Actor is starting",
  WAIT_REASON_ACTOR_BUSY: "Actor is busy",
  WAIT_REASON_GET: "Blocked in a get",
  WAIT_REASON_UNREACHABLE: "Unreachable node",
  WAIT_REASON_TRANSFER: "Transfer of arguments",
};
