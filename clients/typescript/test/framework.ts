// The one way in which tests wait for a condition, start a long-running node, and say that they are long.
// The dashboard's tests have a symbolic link to this file, so it imports only from Node.js.

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

const REPORTED_CHARACTERS = 20_000;

// Clusters keep the default lease, which outlasts a stall of a busy machine.
process.env.MOBULA_LEASE = "";

/** Sets a lease of five seconds. A file whose tests wait until a lease expires calls it before it starts a node. */
export function useShortLease(): void {
  process.env.MOBULA_LEASE = "5s";
}

const LONG = process.env.MOBULA_TEST_LONG === "1";

/** Returns the options of a test that runs only with MOBULA_TEST_LONG=1. `why` says what makes it long. */
export function long(why: string): { skip: string | false } {
  return { skip: !LONG && `${why}: set MOBULA_TEST_LONG=1 to run it` };
}

/** Returns the size of a test's quick form, or that of its long form with MOBULA_TEST_LONG=1. */
export function size(quickSize: number, longSize: number): number {
  return LONG ? longSize : quickSize;
}

type Truthy<T> = Exclude<NonNullable<T>, false>;

/**
 * Polls until `look` returns a truthy value, and returns that value. If `what` is a function, it is called only after
 * the timeout.
 */
export async function eventually<T>(
  what: string | (() => string),
  look: () => T | Promise<T>,
  timeoutMs = 60_000,
): Promise<Truthy<T>> {
  for (const end = performance.now() + timeoutMs; ; await sleep(25)) {
    const found = await look();
    if (found) return found as Truthy<T>;
    if (performance.now() > end)
      throw new Error(`not within ${timeoutMs} ms: ${typeof what === "string" ? what : what()}`);
  }
}

export interface NodeOptions {
  /** The variables that the node gets in addition to those of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
  /** Where the node's temporary directory is created. */
  readonly parent?: string;
}

/**
 * A process of `mobula up` or `mobula join`. When this process exits, the node is killed, and its log is printed if a
 * test has failed.
 */
export class NodeProcess {
  readonly directory: string;
  readonly #binary: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #start: () => ChildProcess;
  #child: ChildProcess;
  #exited: Promise<unknown>;

  /**
   * Starts a node, and does not wait for it. Other programs find it only by its directory, unless `env` has their XDG
   * directories.
   */
  constructor(binary: string, args: readonly string[], { env, cwd, parent = tmpdir() }: NodeOptions = {}) {
    const home = mkdtempSync(join(parent, "mobula-test-"));
    this.directory = join(home, "node");
    this.#binary = binary;
    this.#env = {
      ...process.env,
      XDG_STATE_HOME: home,
      XDG_RUNTIME_DIR: home,
      MOBULA_ADDRESS: "",
      RAY_ADDRESS: "",
      RAY_AUTH_TOKEN: "",
      ...env,
    };
    this.#start = () => {
      const log = openSync(`${this.directory}.log`, "w");
      const child = spawn(binary, [...args, "--dir", this.directory], {
        env: this.#env,
        cwd,
        stdio: ["ignore", log, log],
      });
      closeSync(log);
      child.unref();
      return child;
    };
    this.#child = this.#start();
    this.#exited = once(this.#child, "exit");
    process.once("exit", () => {
      this.#child.kill("SIGKILL");
      if (process.exitCode)
        console.error(`The log of the node in ${this.directory}:\n${this.log().slice(-REPORTED_CHARACTERS)}`);
      rmSync(home, { recursive: true, force: true, maxRetries: 10 });
    });
  }

  /** The node's id in hexadecimal. */
  get id(): string {
    return (JSON.parse(readFileSync(join(this.directory, "node"), "utf8")) as { node: string }).node;
  }

  log(): string {
    return readFileSync(`${this.directory}.log`, "utf8");
  }

  async ready(): Promise<this> {
    await eventually("the node is ready", () => {
      assert.equal(this.#child.exitCode ?? this.#child.signalCode, null, `the node has exited:\n${this.log()}`);
      return this.log().includes("Mobula is ready");
    });
    return this;
  }

  /** Starts a node that has exited again in its directory, and waits until it is ready. */
  restart(): Promise<this> {
    this.#child = this.#start();
    this.#exited = once(this.#child, "exit");
    return this.ready();
  }

  /** Returns the arguments with which another node joins this node's cluster. */
  joinArguments(): string[] {
    return (
      /mobula (join .*)\n/.exec(this.log())?.[1]?.split(" ") ??
      assert.fail("the node has printed no command to join it")
    );
  }

  /** Runs a command against this node, and returns its output. The command must succeed. */
  async run(...args: string[]): Promise<string> {
    return (await promisify(execFile)(this.#binary, [...args, "--address", this.directory], { env: this.#env })).stdout;
  }

  /** Waits until the node has exited. */
  async exited(): Promise<void> {
    this.#child.ref();
    await this.#exited;
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.#child.kill(signal);
    await this.exited();
  }
}
