// Real nodes and real programs for the browser tests.

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { accessSync, constants, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import * as framework from "./framework.js";

/** How long a test waits for a condition. A shorter time helps while you work on a test that fails. */
export const PATIENCE_MS = Number(process.env.MOBULA_TEST_PATIENCE_MS) || 90_000;

/** The directory services/dashboard/web. The tests run from build/test. */
export const WEB = fileURLToPath(new URL("../../", import.meta.url));

/** The line with which each program names its job. It is one write, so that no line of a worker can land inside it. */
export const JOB_LINE = /^job ([0-9a-f]{32})$/m;

const MOBULA = process.env.MOBULA_BINARY || join(WEB, "../../../bin/mobula");
export const PYTHON = process.env.MOBULA_PYTHON || join(WEB, "../../../.venv/bin/python");

/** Waits for PATIENCE_MS by default, because a browser is slow on a busy machine. */
export const eventually: typeof framework.eventually = (what, look, timeoutMs = PATIENCE_MS) =>
  framework.eventually(what, look, timeoutMs);

/** Process is a program or a server that a test has started. */
export class Process {
  /** What it has written to both of its streams. */
  output = "";
  readonly exited: Promise<unknown>;
  readonly #child: ChildProcess;

  constructor(program: string, args: string[], env: NodeJS.ProcessEnv) {
    this.#child = spawn(program, args, { env, cwd: join(WEB, "test/programs"), stdio: ["ignore", "pipe", "pipe"] });
    this.exited = once(this.#child, "exit");
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.on("data", (data) => {
        this.output += data;
      });
    }
  }

  /** Waits until the output matches, and returns the pattern's first group. */
  async printed(pattern: RegExp): Promise<string> {
    const match = await eventually(
      () => `${pattern} in:\n${this.output}`,
      () =>
        pattern.exec(this.output) ??
        (this.#child.stdout?.closed ? assert.fail(`it exited without ${pattern}:\n${this.output}`) : null),
    );
    return match[1] ?? match[0];
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.#child.kill(signal);
    await this.exited;
  }
}

/**
 * On a disk that other suites write to, one fsync can take longer than a node's lease. So the nodes' files are in
 * memory if possible.
 */
function temporaryParent(): string {
  try {
    accessSync("/dev/shm", constants.W_OK);
    return "/dev/shm";
  } catch {
    return tmpdir();
  }
}

/** Cluster is a head with a dashboard, and whatever else a test starts beside it. */
export class Cluster {
  readonly dir = mkdtempSync(join(temporaryParent(), "mobula-"));
  readonly history = join(this.dir, "history");
  readonly #env = { ...process.env, MOBULA_ADDRESS: "", XDG_STATE_HOME: join(this.dir, "state") };
  readonly #processes: (Process | framework.NodeProcess)[] = [];
  readonly head: framework.NodeProcess;

  constructor(flags: string[] = ["--cpus", "4"]) {
    const dashboard = ["--dashboard-port", "0", "--history-dir", this.history];
    this.head = this.#startNode("up", "--listen", "127.0.0.1", ...dashboard, ...flags);
    this.#env.MOBULA_ADDRESS = this.head.directory;
  }

  /** Waits until the head serves, and returns the arguments with which a node joins it. */
  async ready(): Promise<string[]> {
    return (await this.head.ready()).joinArguments();
  }

  /** Starts a mobula command that keeps running. */
  start(...args: string[]): Process {
    return this.#track(new Process(MOBULA, args, this.#env));
  }

  /** Runs a mobula command against the head, and returns what it has printed. */
  async mobula(...args: string[]): Promise<string> {
    return (
      await promisify(execFile)(MOBULA, args, { env: this.#env, cwd: this.dir, maxBuffer: 64 << 20 })
    ).stdout.trim();
  }

  /** Adds a node. */
  async join(...flags: string[]): Promise<framework.NodeProcess> {
    return this.#startNode(...(await this.ready()), ...flags).ready();
  }

  /** Starts a program of test/programs. */
  python(file: string, ...args: string[]): Process {
    return this.#track(new Process(PYTHON, [file, ...args], this.#env));
  }

  /** Starts a program, and waits until it has printed the id of its job. */
  async run(file: string, ...args: string[]): Promise<{ program: Process; job: string }> {
    const program = this.python(file, ...args);
    return { program, job: await program.printed(JOB_LINE) };
  }

  /** Returns a link with a new one-time code. */
  link(...flags: string[]): Promise<string> {
    return this.mobula("dashboard", "--no-browser", ...flags);
  }

  /** Kills all processes. Workers never outlive their node. */
  async close(): Promise<void> {
    await Promise.all(this.#processes.map((process) => process.kill()));
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 10 });
  }

  #startNode(...args: string[]): framework.NodeProcess {
    const options = { env: this.#env, cwd: join(WEB, "test/programs"), parent: temporaryParent() };
    return this.#track(new framework.NodeProcess(MOBULA, [...args, "--store-bytes", "256MiB"], options));
  }

  #track<T extends Process | framework.NodeProcess>(started: T): T {
    this.#processes.push(started);
    return started;
  }
}
