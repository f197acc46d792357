import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { MobulaError } from "./errors.js";
import { findProgram, type NodeSettings, type StartedNode, startNode } from "./node.js";
import { invalid, refuseUnknown } from "./options.js";
import { shutdownIfConnectedTo } from "./program.js";
import { type Loading, loading } from "./task.js";

const STORE_BYTES = 150 << 20;

/** The settings of a node in a test cluster. By default it has one CPU and an object store of 150 MiB. */
export interface TestNodeSettings extends NodeSettings {
  /** Labels for the option `labelSelector`. */
  readonly labels?: Readonly<Record<string, string>>;
}

/** A node of a test cluster. */
export interface TestNode {
  readonly id: string;
  /** Its directory. `init({ address })` connects to this node. */
  readonly address: string;
  /** The port on which it serves metrics; undefined without the setting `metricsPort`. */
  readonly metricsPort: number | undefined;
  /** Kills the node and its workers, as if its machine were lost. The cluster notices that some seconds later. */
  kill(): Promise<void>;
}

/** Nodes on this machine. They stop when the cluster is disposed of, or when this process exits. */
export interface TestCluster extends AsyncDisposable {
  /** The address of the head, for `init`. */
  readonly address: string;
  /** All nodes that were started, the head first. */
  readonly nodes: readonly TestNode[];
  /** Starts another node, and resolves when it has joined. */
  addNode(settings?: TestNodeSettings): Promise<TestNode>;
  /** Stops all nodes. If this program is connected to one of them, it calls `shutdown` first. */
  stop(): Promise<void>;
}

/**
 * Starts a cluster on this machine, with one node for each element of the list. The first node is the head. Nodes
 * listen only on the loopback address.
 */
export async function startCluster(nodes: readonly TestNodeSettings[] = [{}]): Promise<TestCluster> {
  if (nodes.length === 0) throw invalid("a cluster needs at least one node");
  const load = loading();
  if (load) return placeholderCluster(load, nodes.length);
  const cluster = new LocalCluster();
  try {
    for (const settings of nodes) await cluster.addNode(settings);
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return cluster;
}

class LocalCluster implements TestCluster {
  readonly nodes: TestNode[] = [];
  readonly #processes: StartedNode[] = [];
  #join: { readonly Address: string; readonly Token: string } | undefined; // how other nodes join the head
  #stopping: Promise<void> | undefined;

  get address(): string {
    return this.nodes[0]?.address ?? "";
  }

  async addNode(settings: TestNodeSettings = {}): Promise<TestNode> {
    refuseUnknown(settings, ["numCpus", "numGpus", "memory", "resources", "storeBytes", "metricsPort", "labels"]);
    this.#checkRunning();
    const { labels, ...resources } = settings;
    const membership = { Listen: "127.0.0.1", Labels: labels, Join: this.#join };
    const started = await startNode({ numCpus: 1, storeBytes: STORE_BYTES, ...resources }, { membership });
    started.socket.on("error", () => {}).unref(); // The socket carries nothing, and is reset when the node is killed.
    try {
      const { node_id: id, address } = await describe(started);
      this.#checkRunning();
      const read = (...path: string[]) => readFileSync(join(started.directory, ...path), "ascii").trim();
      this.#join ??= { Address: address, Token: read("join-token") };
      const metricsPort = settings.metricsPort === undefined ? undefined : Number(read("metrics", "port"));
      const node = { id, address: started.directory, metricsPort, kill: () => kill(started) };
      this.#processes.push(started);
      this.nodes.push(node);
      return node;
    } catch (error) {
      await kill(started);
      throw error;
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    await shutdownIfConnectedTo(this.nodes.map(({ id }) => id));
    for (const started of this.#processes.toReversed()) {
      started.socket.destroy();
      await started.ended();
    }
  }

  #checkRunning(): void {
    if (this.#stopping) throw invalid("the cluster has been stopped");
  }
}

function kill(started: StartedNode): Promise<void> {
  started.process.kill("SIGKILL");
  started.socket.destroy();
  return started.ended();
}

/**
 * Returns a node's id and network address. It asks through the mobula program, because a session would add a job to the
 * cluster.
 */
async function describe({ directory, process: { pid } }: StartedNode): Promise<{ node_id: string; address: string }> {
  const { stdout } = await promisify(execFile)(findProgram(), ["list", "nodes", "--json", "--address", directory]);
  const { nodes } = JSON.parse(stdout) as { nodes: { node_id: string; address: string; pid: number }[] };
  const row = nodes.find((node) => node.pid === pid);
  if (!row) throw new MobulaError("UNAVAILABLE", `the node in ${directory} has not joined its cluster`);
  return row;
}

/**
 * Returns the cluster for a driver's module that a worker evaluates. The module is paused as it is at `init`, and it
 * starts and stops no nodes.
 */
async function placeholderCluster(load: Loading, count: number): Promise<TestCluster> {
  await load.init();
  const block = () => load.block();
  const node = { id: "0".repeat(32), address: "", metricsPort: undefined, kill: block };
  const nodes = new Array<TestNode>(count).fill(node);
  const addNode = async () => {
    nodes.push(node);
    return node;
  };
  return { address: "", nodes, addNode, stop: block, [Symbol.asyncDispose]: block };
}
