// A remote driver reaches its cluster through `mobula relay`, a child process whose directory looks like that of a
// node. See docs/internals/protocol/remote-drivers.md.

import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import type { Readable } from "node:stream";

import { type ErrorCode, MobulaError } from "./errors.js";
import { type Connection, findProgram, joinNode, type Prepare } from "./node.js";

const START_MS = 120_000; // the relay itself gives up connecting after 30 s
const EXIT_MS = 2000; // a relay whose connection is down stays longer, to deliver the driver's last frames
const LINE_CHARACTERS = 64 << 10;

/**
 * A relay that has connected to its cluster. It serves one session, and exits when that session closes or this process
 * exits.
 */
export interface Relay {
  /** The cluster's address, as the user has given it. */
  readonly address: string;
  readonly directory: string;
  /** The port for ray:// has no dashboard. */
  readonly dashboardUrl: string | undefined;
  /** Tells the relay to exit, and briefly waits for that. */
  readonly close: () => Promise<void>;
}

/** The line that a relay prints first. */
interface Report {
  readonly dir?: string;
  readonly url?: string;
  readonly error?: { readonly kind: ErrorCode; readonly message: string; readonly hint: string };
}

/**
 * Starts a relay for the address that `chooseAddress` has returned for an option. If only RAY_ADDRESS says "ray://",
 * the server may be Ray's own. The rule of `chooseAddress` then applies, and the result is undefined, unless a gateway
 * has refused the token.
 */
export async function reachCluster(
  address: string,
  option: string | undefined,
  failover: boolean,
): Promise<Relay | undefined> {
  try {
    return await startRelay(address, failover);
  } catch (error) {
    const mayBeRays = option === undefined && !process.env.MOBULA_ADDRESS && address.startsWith("ray://");
    if (!mayBeRays || !(error instanceof MobulaError) || error.code === "PERMISSION_DENIED") throw error;
    process.emitWarning(
      `this program starts its own node, because RAY_ADDRESS names no Mobula cluster that it can reach: ${error.message}`,
    );
    return undefined;
  }
}

/** Connects to a relay as to a node. */
export async function joinRelay(relay: Relay, prepare: Prepare): Promise<Connection> {
  return { ...(await joinNode(relay.directory, prepare)), relay, ended: relay.close };
}

/** With `failover`, the relay gives up a broken connection within seconds. */
async function startRelay(address: string, failover: boolean): Promise<Relay> {
  const program = findProgram();
  const child = spawn(program, ["relay", address], {
    env: { ...process.env, MOBULA_RELAY_FAILOVER: failover ? "1" : "" },
    stdio: ["pipe", "pipe", "ignore"],
  });
  const exit = new Promise<void>((resolve) => child.once("exit", () => resolve()).once("error", () => resolve()));
  const close = async () => {
    child.stdin.destroy();
    let timer: NodeJS.Timeout | undefined;
    await Promise.race([exit, new Promise((resolve) => (timer = setTimeout(resolve, EXIT_MS)))]);
    clearTimeout(timer);
  };
  const { dir, url, error } = await readReport(child.stdout);
  child.unref();
  (child.stdin as Socket).unref();
  if (dir) return { address, directory: dir, dashboardUrl: address.startsWith("ray://") ? undefined : url, close };
  await close();
  if (error) throw new MobulaError(error.kind, error.message, { execution: "not executed", hint: error.hint });
  throw new MobulaError(
    "UNAVAILABLE",
    `${program} started no relay: it may be an older version of the mobula program`,
    {
      hint: "MOBULA_BINARY names another program",
    },
  );
}

/** Reads the relay's first line, and closes the pipe. The result is empty if no valid line comes in time. */
async function readReport(stdout: Readable): Promise<Report> {
  const timer = setTimeout(() => stdout.destroy(), START_MS);
  try {
    let text = "";
    for await (const part of stdout.setEncoding("utf8")) {
      text += part;
      if (text.includes("\n") || text.length > LINE_CHARACTERS) break;
    }
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  } finally {
    clearTimeout(timer);
  }
}
