import { randomBytes } from "node:crypto";

import { session } from "./calls.js";
import { MobulaError } from "./errors.js";
import {
  type PlacementGroupInfo,
  PlacementGroupInfo_State,
  PlacementGroupStrategy,
} from "./gen/mobula/v1/session_pb.js";
import { checkLabelSelector, idBytes, invalid, refuseUnknown, units, whole } from "./options.js";
import type { Session, WaitOptions } from "./session.js";
import { runOutside } from "./task.js";

const POLL_MS = 200; // the longest pause between two queries for a pending group

const STRATEGIES = {
  pack: PlacementGroupStrategy.PACK,
  spread: PlacementGroupStrategy.SPREAD,
  strictPack: PlacementGroupStrategy.STRICT_PACK,
  strictSpread: PlacementGroupStrategy.STRICT_SPREAD,
} as const;

/** Resources that a placement group reserves on one node. */
export interface Bundle {
  readonly numCpus?: number;
  readonly numGpus?: number;
  /** Memory in bytes. */
  readonly memory?: number;
  /** Custom resources. */
  readonly resources?: Readonly<Record<string, number>>;
  /**
   * Labels that the bundle's node must have, as in the option `labelSelector` of a call. If no node matches, the group
   * waits.
   */
  readonly labelSelector?: Readonly<Record<string, string>>;
}

/**
 * A placement group whose bundles have been reserved. It is plain data, so it can be passed to tasks, actors and other
 * programs.
 */
export interface PlacementGroup {
  /** The group's id in hexadecimal. */
  readonly id: string;
  /** The node of each bundle when the group was returned. If a node is lost, its bundles move. */
  readonly nodeIds: readonly string[];
}

/** Options of a placement group. If the wait is aborted or times out, the group is removed. */
export interface PlacementGroupOptions extends WaitOptions {
  /**
   * "pack", the default, prefers few nodes, and "spread" prefers many. "strictPack" requires one node, and
   * "strictSpread" one node for each bundle.
   */
  readonly strategy?: keyof typeof STRATEGIES;
  /** The name under which `getPlacementGroup` finds the group in the program's namespace. */
  readonly name?: string;
  /** "detached" lets the group outlive this program, until it is removed. */
  readonly lifetime?: "detached";
}

/**
 * Reserves all bundles or none, and resolves when they are reserved. Tasks and actors use them through the option
 * `scheduling`. Disposing of the result removes the group.
 */
export async function placementGroup(
  bundles: readonly Bundle[],
  options: PlacementGroupOptions = {},
): Promise<PlacementGroup & AsyncDisposable> {
  refuseUnknown(options, ["strategy", "name", "lifetime", "signal", "timeoutMs"]);
  const { strategy = "pack", name = "", lifetime, ...limits } = options;
  if (!Object.hasOwn(STRATEGIES, strategy))
    throw invalid(`the strategy is ${strategy}; it can be ${Object.keys(STRATEGIES).join(", ")}`);
  if (lifetime !== undefined && lifetime !== "detached")
    throw invalid(`the lifetime is ${lifetime}; it can only be detached`);
  limits.signal?.throwIfAborted();
  const s = session();
  const placementGroupId = randomBytes(16);
  const value = {
    placementGroupId,
    bundles: bundles.map(encodeBundle),
    strategy: STRATEGIES[strategy],
    name,
    detached: lifetime === "detached",
  };
  if (!s.welcome.bundleSelectors && value.bundles.some(({ labelSelector }) => Object.keys(labelSelector).length > 0)) {
    throw invalid("a bundle has a labelSelector, which this program's node is too old to support: upgrade the cluster");
  }
  const remove = async () => {
    await s.query({ case: "removePlacementGroup", value: { placementGroupId } });
  };
  try {
    await s.query({ case: "createPlacementGroup", value });
    const group = await reserved(s, placementGroupId, limits);
    return Object.defineProperty(group, Symbol.asyncDispose, { value: remove }) as PlacementGroup & AsyncDisposable;
  } catch (error) {
    // A cancelled task cannot wait. The first error says more than a failure to remove.
    await runOutside(remove).catch(() => {});
    throw error;
  }
}

/**
 * Finds a placement group by its name in the program's namespace, and waits until it is reserved. It rejects with
 * NOT_FOUND if there is none.
 */
export async function getPlacementGroup(name: string, options: WaitOptions = {}): Promise<PlacementGroup> {
  refuseUnknown(options, ["signal", "timeoutMs"]);
  if (!name) throw invalid("the name of a placement group is empty");
  const s = session();
  const { placementGroups } = await s.query({ case: "listPlacementGroups", value: { name } }, options);
  const found = placementGroups.find(({ state }) => state !== PlacementGroupInfo_State.REMOVED);
  if (!found) throw new MobulaError("NOT_FOUND", `there is no placement group ${name}`);
  return reserved(s, found.placementGroupId, options);
}

/**
 * A row of `listPlacementGroups`. It can be passed to `removePlacementGroup`. `nodeIds` is empty until the bundles are
 * reserved.
 */
export interface PlacementGroupStatus extends PlacementGroup {
  readonly name: string;
  readonly state: "pending" | "created" | "removed";
}

/** Lists this program's placement groups on all nodes, and the named or detached groups of its namespace. */
export async function listPlacementGroups(options: WaitOptions = {}): Promise<PlacementGroupStatus[]> {
  refuseUnknown(options, ["signal", "timeoutMs"]);
  const { placementGroups } = await session().query({ case: "listPlacementGroups", value: {} }, options);
  const { CREATED, REMOVED } = PlacementGroupInfo_State;
  return placementGroups.map((info) => ({
    ...groupOf(info),
    name: info.name,
    state: info.state === CREATED ? "created" : info.state === REMOVED ? "removed" : "pending",
  }));
}

/**
 * Frees the resources of a placement group, and stops the tasks and actors in it. It does nothing if the group has been
 * removed.
 */
export async function removePlacementGroup(group: PlacementGroup): Promise<void> {
  await session().query({
    case: "removePlacementGroup",
    value: { placementGroupId: idBytes(group.id, "a placement group") },
  });
}

/** Waits until a group is reserved. The protocol has no notification for that, so it polls. */
async function reserved(
  s: Session,
  placementGroupId: Uint8Array,
  { signal, timeoutMs = Infinity }: WaitOptions,
): Promise<PlacementGroup> {
  const end = performance.now() + timeoutMs;
  for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, POLL_MS)) {
    const [info] = (await s.query({ case: "listPlacementGroups", value: { placementGroupId } }, { signal }))
      .placementGroups;
    if (info?.state === PlacementGroupInfo_State.CREATED) return groupOf(info);
    if (info?.state !== PlacementGroupInfo_State.PENDING) {
      throw new MobulaError(
        "PLACEMENT_GROUP_REMOVED",
        "the placement group was removed before its bundles were reserved",
      );
    }
    const leftMs = end - performance.now();
    if (leftMs <= 0)
      throw new MobulaError(
        "GET_TIMEOUT",
        `the placement group was not reserved within ${timeoutMs} ms: ${info.reason}`,
      );
    // A task releases its CPU during a wait of the session, and the group may need that CPU.
    await s.wait({ signal }, (wake) => {
      const timer = setTimeout(wake, Math.min(pauseMs, leftMs));
      return () => clearTimeout(timer);
    });
  }
}

function groupOf({ placementGroupId, bundleNodes }: PlacementGroupInfo): PlacementGroup {
  return {
    id: Buffer.from(placementGroupId).toString("hex"),
    nodeIds: bundleNodes.map((id) => Buffer.from(id).toString("hex")),
  };
}

function encodeBundle(bundle: Bundle): { resources: Record<string, bigint>; labelSelector: Record<string, string> } {
  refuseUnknown(bundle, ["numCpus", "numGpus", "memory", "resources", "labelSelector"]);
  const { numCpus = 0, numGpus = 0, memory = 0, resources = {} } = bundle;
  const labelSelector = bundle.labelSelector ?? {};
  checkLabelSelector(labelSelector);
  const amounts = new Map([
    ["CPU", units("numCpus", numCpus)],
    ["GPU", units("numGpus", numGpus)],
    ["memory", whole("memory", memory)],
  ]);
  for (const [name, amount] of Object.entries(resources)) {
    if (amounts.has(name)) throw invalid(`${name} is not a custom resource: use numCpus, numGpus or memory`);
    amounts.set(name, units(name, amount));
  }
  const wanted = [...amounts].filter(([, amount]) => amount > 0);
  if (wanted.length === 0) throw invalid("a bundle has no resources");
  return { resources: Object.fromEntries(wanted), labelSelector };
}
