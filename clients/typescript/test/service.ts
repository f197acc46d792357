// A service for the tests of reconnection, and a cluster for it.

import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import * as mobula from "../src/index.js";
import { findProgram } from "../src/node.js";
import { eventually, NodeProcess } from "./framework.js";

export class Journal {
  #last = 0;

  /** Fails unless the numbers arrive without a gap. After a restart, any number may come first. */
  async append(n: number): Promise<void> {
    if (this.#last) assert.equal(n, this.#last + 1);
    this.#last = n;
    await sleep(2);
  }

  echo(n: number): number {
    return n;
  }
}

/** Drops the refs that it gets. It keeps allocating, so that V8 does not run the full collection of an idle process. */
export class Counter {
  scratch: number[] = [];

  constructor() {
    setInterval(() => (this.scratch = new Array<number>(10_000).fill(0)), 5);
  }

  count(refs: mobula.Ref<string>[]): number {
    return refs.length;
  }
}

export const Counters = mobula.actor("Counter", Counter, { numCpus: 0 });
export const Journals = mobula.actor("Journal", Journal, { numCpus: 0 });
export const restorable = Journals.options({
  name: "journal",
  lifetime: "detached",
  maxRestarts: -1,
  getIfExists: true,
});
export const add = mobula.remote("add", (a: number, b: number) => a + b);
export const nap = mobula.remote("nap", () => sleep(600_000));
const measure = mobula.remote("measure", async ([ref]: [mobula.Ref<Uint8Array>], journal: mobula.Actor<Journal>) =>
  mobula.get(journal.echo.remote((await mobula.get(ref)).length)),
);

export const TOKEN = "a-token-that-all-nodes-of-this-test-accept";

/** A node, with the address of its gateway. */
export type Node = NodeProcess & { readonly remote: string };

/** Starts a head and its members. They are killed after the test. */
export async function startNodes(t: TestContext, count: number): Promise<Node[]> {
  const nodes: Node[] = [];
  const secret = join(mkdtempSync(join(tmpdir(), "mobula-test-")), "secret");
  writeFileSync(secret, TOKEN, { mode: 0o600 });
  t.after(async () => {
    await mobula.shutdown();
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(dirname(secret), { recursive: true });
  });
  while (nodes.length < count) {
    // Each node has its own loopback address, so that no other test takes its ports while it restarts.
    const host = `127.${randomInt(1, 251)}.${randomInt(250)}.${randomInt(1, 251)}`;
    const command = nodes[0]?.joinArguments().slice(0, 2) ?? ["up"];
    const args = [...command, "--secret-file", secret, "--listen", host, "--cpus", "1", "--dashboard-host", host];
    nodes.push(Object.assign(await new NodeProcess(findProgram(), args).ready(), { remote: `mobula://${host}` }));
  }
  return nodes;
}

/** Returns a list that gets each later state of the connection. */
export function recordStates(t: TestContext): mobula.ConnectionState[] {
  const states: mobula.ConnectionState[] = [];
  t.after(mobula.watchConnection((state) => states.push(state)));
  return states;
}

export function reaches(state: mobula.ConnectionState): Promise<boolean> {
  return eventually(`the connection is ${state}`, () => mobula.connectionState() === state);
}

/**
 * Sends requests before, during and after an event, and fails if one fails. The actor always has calls, and refs always
 * span the event.
 */
export async function underLoad(journal: mobula.Actor<Journal>, event: () => Promise<unknown>): Promise<void> {
  let [isOver, appended, served] = [false, 0, 0];
  const append = () => mobula.get(journal.append.remote(++appended));
  const combine = async () => {
    const n = served;
    const [small, large] = [add.remote(n, 1), await mobula.put(new Uint8Array(200_000))];
    await sleep(200);
    assert.equal(await mobula.get(journal.echo.remote(add.remote(small, await mobula.put(1)))), n + 2);
    assert.equal(await mobula.get(measure.remote([large], journal)), 200_000);
    served++;
  };
  const repeat = async (request: () => Promise<unknown>) => {
    while (!isOver) await request();
  };
  const serveMore = (before = served) => eventually("requests are served", () => isOver || served >= before + 3);
  const stop = () => (isOver = true);
  await Promise.all([
    ...[append, append, append, append, combine, combine].map(repeat),
    serveMore()
      .then(event)
      .then(() => serveMore())
      .then(stop),
  ]).finally(stop);
}
