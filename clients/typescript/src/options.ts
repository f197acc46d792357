import { pathToFileURL } from "node:url";

import type { MessageInitShape } from "@bufbuild/protobuf";

import { MobulaError } from "./errors.js";
import { Isolation, Lifetime, type OptionsSchema } from "./gen/mobula/v1/task_pb.js";
import { NUMBERS } from "./gen/options.js";
import { encodeNumbers, UNITS } from "./numbers.js";
import type { PlacementGroup } from "./placement.js";

/** The resources and placement of a task, an actor or a method call. */
interface ResourceOptions {
  /** The number of CPUs. By default, a task needs one CPU, and a running actor needs none. */
  readonly numCpus?: number;
  /** The number of GPUs. Only an amount below one may be a fraction. */
  readonly numGpus?: number;
  /** Memory in bytes. */
  readonly memory?: number;
  /**
   * The most private memory in bytes, with that of subprocesses. The work gets a new process, which is killed above the
   * limit. A task then fails with the code OUT_OF_MEMORY, and is not retried. The limit reserves nothing.
   */
  readonly memoryLimit?: number;
  /** Custom resources. */
  readonly resources?: Readonly<Record<string, number>>;
  /** The order among the waiting work of the same job, from −9 to 9; 0 by default. Higher starts first. */
  readonly priority?: number;
  /** Whether the task or the actor runs in its own process. */
  readonly isolated?: boolean;
  /** Labels for listings and queries. */
  readonly labels?: Readonly<Record<string, string>>;
  /**
   * Labels that the node must have: { zone: "a" }, or with an expression, { zone: "in(a,b)" }. "exists()" and a leading
   * "!" work too.
   */
  readonly labelSelector?: Readonly<Record<string, string>>;
  /**
   * Spreads calls over all nodes, runs them on the node with that id, or runs them in a placement group. With `soft`,
   * another node is used if that node cannot run them. `bundle` is an index into the group's bundles; by default any
   * bundle with room is used.
   */
  readonly scheduling?:
    | "spread"
    | { readonly nodeId: string; readonly soft?: boolean }
    | { readonly placementGroup: PlacementGroup; readonly bundle?: number };
  /** Environment variables for the worker's process. */
  readonly env?: Readonly<Record<string, string>>;
  /**
   * The directory in which the worker starts, and from which it imports. The default is the program's directory. A
   * remote driver does not upload this directory.
   */
  readonly workingDir?: string;
}

/** Options of a single call. */
interface CallOptions {
  /** Fails the task with the code DEADLINE_EXCEEDED if it is not done after this many milliseconds. */
  readonly timeoutMs?: number;
  /** The pause before each retry that `retryExceptions` allows; 1000 by default. */
  readonly retryDelayMs?: number;
  /**
   * Makes that pause back off with jitter: its range doubles with each attempt, up to this limit. By default, the pause
   * is constant.
   */
  readonly retryDelayMaxMs?: number;
  /** Cancels the task when it aborts. */
  readonly signal?: AbortSignal;
  /** The number of results of a call. The function must return a list with that many elements. */
  readonly numReturns?: number;
  /** How many unread items a stream may have before its producer waits. */
  readonly backpressure?: number;
}

/** Options of the calls of a function. */
export interface TaskOptions extends ResourceOptions, CallOptions {
  /** A label that is shown in listings. */
  readonly name?: string;
  /** How often the task is retried after its process dies; 3 by default, and −1 means no limit. */
  readonly maxRetries?: number;
  /**
   * How long each attempt may run. Unlike with `timeoutMs`, time in a queue does not count. At the limit, the task's
   * process is killed. The error has the code TIME_LIMIT_EXCEEDED, and its name for `retryExceptions` is
   * "mobula.TimeLimitExceeded".
   */
  readonly timeLimitMs?: number;
  /**
   * How many extra attempts may start while an earlier one still runs, because its node is silent or slow. The first
   * result wins. The default is MOBULA_SPECULATIVE_ATTEMPTS in the driver's environment, or else 0.
   */
  readonly speculativeAttempts?: number;
  /**
   * Whether the task is also retried when the function fails, or the names of the errors for which it is retried. For a
   * TypeScript function, list the names of classes, such as `["TypeError"]`, or the names that you gave to
   * `registerError`. A name also matches the subclasses.
   */
  readonly retryExceptions?: boolean | readonly string[];
}

/** Options of the calls of a method. */
export interface MethodOptions extends CallOptions {
  /** How often the call is retried after the actor's process dies; 0 by default, and −1 means no limit. */
  readonly maxTaskRetries?: number;
  /** One of the actor's `concurrencyGroups`, whose limit applies to the call instead of `maxConcurrency`. */
  readonly concurrencyGroup?: string;
  /**
   * Whether the call is also retried when the method fails, or the names of the errors for which it is retried. For a
   * TypeScript method, list the names of classes, such as `["TypeError"]`, or the names that you gave to
   * `registerError`. A name also matches the subclasses.
   */
  readonly retryExceptions?: boolean | readonly string[];
}

/** Options of an actor. */
export interface ActorOptions extends ResourceOptions {
  /** The name under which `getActor` finds the actor. */
  readonly name?: string;
  /** The namespace of the name; by default that of the program. */
  readonly namespace?: string;
  /** Whether an existing actor of that name is used. */
  readonly getIfExists?: boolean;
  /**
   * Whether an existing actor of that name restarts with this code, these arguments and these options. The new code
   * restores its checkpoint. If it does not start, the earlier code continues, and calls through the returned handle
   * fail. The actor must be detached and have `maxRestarts`.
   */
  readonly replace?: boolean;
  /** "detached" lets the actor outlive this program, until it is killed. */
  readonly lifetime?: "detached";
  /**
   * Whether a call is answered only after its checkpoint is committed on a majority of the servers. No answered call is
   * then lost, and a retried call takes effect once. The actor needs both checkpoint methods and `maxRestarts: -1`, and
   * must run one call at a time.
   */
  readonly durable?: boolean;
  /** How often the actor is restarted after its process dies; 0 by default, and −1 means no limit. */
  readonly maxRestarts?: number;
  /** The default `maxTaskRetries` of its methods. */
  readonly maxTaskRetries?: number;
  /** The number of calls that may run at the same time. The default is 1. */
  readonly maxConcurrency?: number;
  /**
   * Named groups of calls, each with its own limit: { health: 1 }. The calls of a group do not wait for the calls of
   * other groups.
   */
  readonly concurrencyGroups?: Readonly<Record<string, number>>;
  /** How many calls may be pending for the actor. */
  readonly maxPendingCalls?: number;
}

/** The options that have the same name and the same value in the protocol. */
const SAME_NAMES = [
  "labels",
  "name",
  "namespace",
  "getIfExists",
  "replace",
  "durable",
  "concurrencyGroups",
  "concurrencyGroup",
  "numReturns",
  "labelSelector",
  "env",
] as const;

/** The names of all options of calls and actors. */
export const OPTION_NAMES: readonly (keyof (TaskOptions & ActorOptions & MethodOptions))[] = [
  ...NUMBERS.map(({ name }) => name),
  ...SAME_NAMES,
  "resources",
  "isolated",
  "timeoutMs",
  "signal",
  "retryExceptions",
  "lifetime",
  "scheduling",
  "workingDir",
];
const LABEL_EXPRESSION = /^!?(in\([^()]*\)|exists\(\)|[^()]*)$/;
const WARNINGS = 100; // further warnings about options are dropped
const warned = new Set<string>();

/** Translates options into those of the protocol. */
export function encode(given: TaskOptions & ActorOptions & MethodOptions): MessageInitShape<typeof OptionsSchema> {
  refuseUnknown(given, OPTION_NAMES);
  checkLabelSelector(given.labelSelector ?? {});
  const { resources, isolated, retryExceptions, lifetime, scheduling, workingDir } = given;
  const same = SAME_NAMES.filter((name) => given[name] !== undefined).map((name) => [name, given[name]]);
  return {
    ...Object.fromEntries(same),
    ...encodeNumbers(given),
    ...(isolated ? { isolation: Isolation.PROCESS } : {}),
    ...encodeRetries(retryExceptions),
    ...(scheduling === undefined ? {} : { schedulingStrategy: { kind: strategy(scheduling) } }),
    ...(workingDir === undefined
      ? {}
      : { runtimeEnv: JSON.stringify({ working_dir: pathToFileURL(workingDir).href, env_vars: given.env ?? {} }) }),
    ...(lifetime === undefined ? {} : { lifetime: Lifetime.DETACHED }),
    resources: Object.fromEntries(Object.entries(resources ?? {}).map(([name, n]) => [name, units(name, n)])),
  };
}

/** Translates `retryExceptions`. In the protocol, an empty list means every error. JavaScript may list classes. */
function encodeRetries(given: boolean | readonly (string | { readonly name: string })[] | undefined) {
  if (typeof given !== "object") return { retryExceptions: given !== undefined && given !== false };
  const names = Array.isArray(given) ? given.map((each) => (typeof each === "string" ? each : each.name)) : [];
  return { retryExceptions: names.length > 0, retryExceptionNames: names };
}

/**
 * Warns of conditions that a node would not understand. It cannot refuse them, because the value of a label may itself
 * have parentheses.
 */
export function checkLabelSelector(selector: Readonly<Record<string, unknown>>): void {
  if (typeof selector !== "object" || Array.isArray(selector))
    throw invalid('the option labelSelector must be an object, such as { zone: "a" }');
  for (const [label, expression] of Object.entries(selector)) {
    if (label === "") warnOnce("the option labelSelector has an empty label, which no node has");
    if (typeof expression === "string" && LABEL_EXPRESSION.test(expression)) continue;
    const forms = '"value", "in(a,b)" or "exists()", or one of them after "!"';
    warnOnce(
      `the option labelSelector takes ${JSON.stringify(String(expression))} as a plain value of ${label}: an expression is the string ${forms}`,
    );
  }
}

/** Emits a warning unless it was emitted before. A program often repeats its options for each call. */
function warnOnce(message: string): void {
  if (warned.has(message) || warned.size >= WARNINGS) return;
  warned.add(message);
  process.emitWarning(message);
}

function strategy(scheduling: NonNullable<ResourceOptions["scheduling"]>) {
  if (scheduling === "spread") return { case: "spread", value: true } as const;
  if (typeof scheduling === "object" && "placementGroup" in scheduling) {
    refuseUnknown(scheduling, ["placementGroup", "bundle"]);
    const { placementGroup, bundle } = scheduling;
    const bundleIndex = bundle === undefined ? -1 : Number(whole("bundle", bundle));
    return {
      case: "placementGroup",
      value: { placementGroupId: idBytes(placementGroup?.id, "a placement group"), bundleIndex },
    } as const;
  }
  const { nodeId, soft = false } = scheduling;
  const value = { nodeId: idBytes(nodeId, "a node"), soft };
  warnOfUnknown("scheduling with a nodeId", scheduling, ["nodeId", "soft"]);
  return { case: "nodeAffinity", value } as const;
}

/** Decodes the hexadecimal id of `what`, such as "a node". */
export function idBytes(id: string, what: string): Uint8Array {
  if (/^[0-9a-f]{32}$/.test(id)) return Buffer.from(id, "hex");
  throw invalid(`${id} is not the id of ${what}, which has 32 hexadecimal digits`);
}

/** Throws if an object has an option that is not among the names. */
export function refuseUnknown<O extends object>(given: O, names: readonly (keyof O)[]): void {
  const unknown = Object.keys(given).find((name) => !names.includes(name as keyof O));
  if (unknown) throw invalid(`there is no option ${unknown}`);
}

/**
 * Warns if an object has options that are not among the names. `owner` is the function or the option that received it.
 * This is for owners that released programs may already call in that way. A new function uses `refuseUnknown`.
 */
export function warnOfUnknown<O extends object>(owner: string, given: O, names: readonly (keyof O)[]): void {
  for (const name of Object.keys(given ?? {}) as (keyof O & string)[]) {
    if (!names.includes(name) && given[name] !== undefined)
      warnOnce(`${owner} has no option ${name}: its options are ${names.join(", ")}`);
  }
}

/** Returns the error for a request that is refused before it is sent. */
export function invalid(message: string): MobulaError {
  return new MobulaError("INVALID_ARGUMENT", message, { execution: "not executed" });
}

/** Converts a timeout to the protocol's nanoseconds. */
export function nanoseconds(timeoutMs: number | undefined): number {
  if (timeoutMs === undefined) return 0;
  return Number(whole("timeoutMs", Math.max(1, Math.ceil(timeoutMs * 1e6))));
}

/** Converts the amount of a resource to fixed-point units. */
export function units(name: string, n: number): bigint {
  return whole(name, Math.round(n * UNITS));
}

/** Converts an option that must be an integer of at least 0. */
export function whole(name: string, n: number): bigint {
  if (Number.isInteger(n) && n >= 0) return BigInt(n);
  throw invalid(`the option ${name} must be a non-negative number`);
}
