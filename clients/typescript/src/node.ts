import { type ChildProcess, execFile, spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
} from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { basename, delimiter, dirname, join, resolve } from "node:path";

import type { DashboardSettings } from "./dashboard.js";
import { MobulaError } from "./errors.js";
import { PACKAGE_DIRECTORY, PACKAGE_FILE, requireFrom } from "./package-files.js";
import type { Relay } from "./relay.js";
import { ROLE_VARIABLES, ROLE_VERSION } from "./role.js";

export const PROTOCOL_VERSION = 1;
export const BUILD = "mobula 0.5.0 (TypeScript)";

/** The connection to a node on which a session can be opened. */
export interface Connection {
  readonly socket: Socket;
  /** Proves to a running node that this process may use it. */
  readonly secret: Uint8Array;
  /** Whether this process started the node, which then stops with the session. */
  readonly owned: boolean;
  /** Waits until a node that this process started has exited, and kills it after some seconds. */
  readonly ended: () => Promise<void>;
  /** The relay that the socket leads to, if the node is on another machine. */
  readonly relay?: Relay;
}

/**
 * Writes files into a node's directory. It runs before the connection is opened, because the node waits only a few
 * seconds for the first frame.
 */
export type Prepare = (directory: string) => void;

/** A node that this process has started. */
export interface StartedNode extends Connection {
  readonly directory: string;
  readonly process: ChildProcess;
}

/** The resources of a node that the program starts. By default they are those of the machine or the container. */
export interface NodeSettings {
  readonly numCpus?: number;
  readonly numGpus?: number;
  /** Memory that tasks may ask for, in bytes. */
  readonly memory?: number;
  readonly resources?: Readonly<Record<string, number>>;
  /** Capacity of the object store in bytes. */
  readonly storeBytes?: number;
  /** The local port on which the node serves metrics for Prometheus; 0 picks a free port. By default it serves none. */
  readonly metricsPort?: number;
}

const START_MS = 60_000; // it allows for an overloaded machine; a node that exits is noticed at once
const LOOKUP_MS = 60_000;
const DIAL_MS = 60_000;
const DIAL_RETRY_MS = 10;
const END_MS = 15_000; // it allows for an overloaded machine
/** A node with a history directory first writes the final record of its job. */
const RECORDING_END_MS = 25_000;
const ROLE_FD = 3;

/**
 * Returns the address of the node to join, given the option of `init`; "" when the program is to start its own node.
 *
 * A user who also runs Ray may have set RAY_ADDRESS for a cluster of Ray. So if only that variable names a cluster, and
 * this machine has no node of it, the program starts its own node and prints a warning.
 */
export async function chooseAddress(option: string | undefined): Promise<string> {
  const { MOBULA_ADDRESS: ours, RAY_ADDRESS: rays = "" } = process.env;
  if (option === undefined && !ours && !isRemote(rays) && needsLookup(rays)) {
    return lookUp(rays, rays === "auto" ? ["--long-running"] : []).catch((error: Error) => {
      process.emitWarning(
        `this program starts its own node, because RAY_ADDRESS names no Mobula node on this machine: ${error.message}`,
      );
      return "";
    });
  }
  const address = option === undefined || option === "auto" ? ours || rays || option : option;
  return address === "local" ? "" : (address ?? "");
}

/** Reports whether an address is that of a cluster's gateway. */
export function isRemote(address: string): boolean {
  return /^(mobulas?|ray):\/\//.test(address);
}

/** Reports whether an address is host:port or "auto", and not a path. */
function needsLookup(address: string): boolean {
  return /^(?!unix:)(auto|[^/]*:\d+|\w+:\/\/.*)$/.test(address) && !existsSync(address);
}

/**
 * Returns the directory of this machine's node for host:port or "auto". The mobula program does the lookup, so that all
 * clients agree.
 */
function lookUp(address: string, flags: readonly string[] = []): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(findProgram(), ["address", ...flags, "--", address], { timeout: LOOKUP_MS }, (cause, stdout, stderr) => {
      if (cause)
        reject(new MobulaError("UNAVAILABLE", stderr.trim().replace(/^mobula: /, "") || cause.message, { cause }));
      else resolve(stdout.replace(/\n$/, ""));
    });
  });
}

/** Connects to a Unix socket, and retries while its listen backlog is full. */
async function dial(path: string): Promise<Socket> {
  const deadline = performance.now() + DIAL_MS;
  for (;;) {
    const socket = connect(path);
    const error = await new Promise<NodeJS.ErrnoException | undefined>((resolve) =>
      socket.once("connect", resolve).once("error", resolve),
    );
    if (!error) return socket;
    if (error.code !== "EAGAIN" || performance.now() > deadline) throw error;
    await new Promise((resolve) => setTimeout(resolve, DIAL_RETRY_MS));
  }
}

/** Connects to a running node by its directory, its socket, the host:port of its cluster, or "auto". */
export async function joinNode(address: string, prepare?: Prepare): Promise<Connection> {
  const path = needsLookup(address) ? await lookUp(address) : address.replace(/^unix:/, "");
  const directory = basename(path) === "node.sock" ? dirname(path) : path;
  if (existsSync(join(directory, "token"))) prepare?.(directory);
  try {
    const secret = Buffer.from(readFileSync(join(directory, "token"), "ascii").trim(), "hex");
    const socket = await dial(join(directory, "node.sock"));
    return { socket, secret, owned: false, ended: async () => {} };
  } catch (cause) {
    throw new MobulaError("UNAVAILABLE", `no node runs at ${address}`, {
      cause,
      hint: "start one with `mobula up`, or name another by its directory, in init({ address }) or in MOBULA_ADDRESS",
    });
  }
}

/**
 * Starts a node that stops when the session on its connection closes, or when this process exits.
 *
 * `membership` makes it a node of a cluster, and has more fields of Go's agent.Config. The connection then carries no
 * session, and the node stops when the connection closes. With `logs`, the node prints what workers print after the
 * session has closed, such as the errors of their clean-up.
 */
export async function startNode(
  settings: NodeSettings,
  {
    membership,
    prepare,
    dashboard,
    logs,
  }: { membership?: object; prepare?: Prepare; dashboard?: DashboardSettings; logs?: boolean } = {},
): Promise<StartedNode> {
  const program = findProgram();
  const directory = mkdtempSync(join(tmpdir(), "mobula-node-"));
  const [snapshots, keptAside] = [join(directory, "runtime"), join(directory, "runtime.new")];
  try {
    prepare?.(directory);
    // A node that starts deletes the snapshots that it finds.
    if (existsSync(snapshots)) renameSync(snapshots, keptAside);
  } catch (error) {
    rmSync(directory, { recursive: true, force: true });
    throw error;
  }
  const secret = randomBytes(32);
  const config = {
    Dir: directory,
    CPUs: settings.numCpus,
    NoCPUs: settings.numCpus === 0,
    GPUs: settings.numGpus,
    Memory: settings.memory,
    Resources: settings.resources,
    StoreBytes: settings.storeBytes,
    MetricsPort: settings.metricsPort,
    Dashboard: dashboard,
    FinalOutput: logs,
    ...membership,
  };
  const env: NodeJS.ProcessEnv = { ...process.env };
  const values = ["node", String(ROLE_FD), createHash("sha256").update(secret).digest("hex")];
  for (const [i, name] of ROLE_VARIABLES.entries()) env[name] = values[i];

  // The node gets its own process session, so that only this program handles Ctrl-C.
  const child = spawn(program, [], { env, detached: true, stdio: ["ignore", 2, 2, "pipe"] });
  const exit = new Promise<void>((resolve) => child.once("exit", () => resolve()).once("error", () => resolve()));
  const socket = child.stdio[ROLE_FD] as Socket;
  const kept = membership ? { kept: "1" } : {};
  const role = {
    version: ROLE_VERSION,
    kind: "node",
    secret: secret.toString("hex"),
    settings: { head: JSON.stringify(config), ...kept },
  };
  const message = Buffer.from(JSON.stringify(role));
  const length = Buffer.alloc(4);
  length.writeUInt32BE(message.length);
  try {
    await takenOver(child, socket, Buffer.concat([length, message]));
    if (existsSync(keptAside)) renameSync(keptAside, snapshots);
  } catch (cause) {
    socket.destroy();
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
    const hint = "its final output is on standard error; MOBULA_BINARY names another program";
    throw new MobulaError("UNAVAILABLE", `start a node with ${program}: ${(cause as Error).message}`, { cause, hint });
  }
  child.unref();
  const ended = async () => {
    const timer = setTimeout(() => child.kill("SIGKILL"), dashboard?.HistoryDir ? RECORDING_END_MS : END_MS);
    child.ref();
    await exit;
    clearTimeout(timer);
    rmSync(directory, { recursive: true, force: true });
  };
  return { socket, secret: new Uint8Array(), owned: true, ended, directory, process: child };
}

/** Sends a process its role, and waits until the process confirms it. */
function takenOver(child: ChildProcess, socket: Socket, message: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    let got = Buffer.alloc(0);
    const timer = setTimeout(() => done(new Error(`it did not take over within ${START_MS / 1000} s`)), START_MS);
    const done = (error?: Error) => {
      clearTimeout(timer);
      socket.off("readable", read).off("error", done).off("end", ended);
      child.off("error", done);
      if (error) reject(error);
      else resolve();
    };
    const ended = () => done(new Error("it exited immediately"));
    const read = () => {
      // If the first byte is a confirmation, read only that byte: the rest belongs to the session.
      for (;;) {
        const part = socket.read(got.length === 0 ? 1 : undefined) as Buffer | null;
        if (!part) return;
        got = Buffer.concat([got, part]);
        if (got[0] === 1) return done();
        if (got.length >= 5 && got.length >= 5 + got.readUInt32BE(1))
          return done(new Error(`it refused: ${got.subarray(5)}`));
      }
    };
    socket.on("readable", read).once("error", done).once("end", ended);
    child.once("error", done);
    socket.write(message);
  });
}

/**
 * Returns the path of the mobula program. It tries MOBULA_BINARY, the checkout that contains this package, the platform
 * package that npm installs next to this package, and PATH.
 */
export function findProgram(): string {
  const given = process.env.MOBULA_BINARY;
  if (given) {
    if (isProgram(given)) return resolve(given);
    throw new MobulaError("INVALID_ARGUMENT", `MOBULA_BINARY=${given} is not a program`);
  }
  const found = (process.env.PATH ?? "").split(delimiter).map((directory) => join(directory, "mobula"));
  const beside = `mobula-${process.platform}-${process.arch}`;
  try {
    found.unshift(join(dirname(requireFrom(PACKAGE_FILE).resolve(`${beside}/package.json`)), "mobula"));
  } catch {
    // it is not installed
  }
  const checkout = /^(.*)\/clients\/typescript\//.exec(`${PACKAGE_DIRECTORY}/`)?.[1];
  if (checkout) found.unshift(join(checkout, "bin", "mobula"));
  const program = found.find(isProgram);
  if (program) return program;
  throw new MobulaError("NOT_FOUND", `the mobula program is neither on PATH nor in the package ${beside}`, {
    hint: `install that package from its .tgz file (it is not in the npm registry, and --omit=optional may leave it out), build the program with \`make build\` and set MOBULA_BINARY to it, or set MOBULA_ADDRESS to a running node`,
  });
}

/**
 * Throws if the package cannot run on this version of Node.js. Programs that still use versions 20 to 25 are not
 * refused.
 */
export function checkVersion(version: string): void {
  if (Number.parseInt(version.replace(/^v/, ""), 10) >= 20) return;
  throw new MobulaError("INVALID_ARGUMENT", `Mobula needs Node.js 26 or newer, and this is ${version}`, {
    hint: "install a newer one, and run the program with it",
  });
}

/**
 * Reports whether a file is a binary and not a script. The Python package has a script of the same name, which starts
 * Python first.
 */
function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    const file = openSync(path, "r");
    try {
      const start = Buffer.alloc(2);
      return readSync(file, start) === 2 && start.toString("latin1") !== "#!";
    } finally {
      closeSync(file);
    }
  } catch {
    return false;
  }
}
