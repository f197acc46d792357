import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { testNode } from "./cluster.js";
import { eventually } from "./framework.js";
import {
  exitFromTask,
  HalfStore,
  RemoteGates,
  RemoteLedger,
  RemoteSlowCounter,
  RemoteStore,
  Saver,
} from "./stateful.js";

const { get } = mobula;
const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));

before(() => testNode({ numCpus: 1, logs: false }));
after(async () => {
  await mobula.shutdown();
  rmSync(directory, { recursive: true, force: true });
});

test("each concurrency group has its own limit", async () => {
  const gates = RemoteGates.options({ concurrencyGroups: { io: 2, control: 1 } }).remote();
  const [io, open] = [
    gates.pass.options({ concurrencyGroup: "io" }),
    gates.open.options({ concurrencyGroup: "control" }),
  ];
  await get(gates.echo.remote(0));
  const calls = [gates.pass.remote("a"), gates.pass.remote("b"), io.remote("c"), io.remote("d"), io.remote("e")];
  assert.deepEqual((await get(open.remote("e"))).sort(), ["a", "c", "d"]);
  for (const name of "abcd") open.remote(name);
  assert.deepEqual(await get(calls), [..."abcde"]);
  await assert.rejects(get(gates.echo.options({ concurrencyGroup: "oi" }).remote(1)), {
    code: "INVALID_ARGUMENT",
    message: /group oi; the actor has/,
  });
});

test("a restarted actor has the state that it saved last", async () => {
  const store = RemoteStore.remote();
  const afterCrash = async (...lengths: number[]) => {
    for (const length of lengths) await get(store.resize.remote(length));
    await assert.rejects(get(store.crash.remote()));
    return get(store.describe.options({ maxTaskRetries: -1 }).remote());
  };
  assert.deepEqual(await afterCrash(2, 3, 0, 13), [3, 7], "neither undefined nor an error replaces the state");
  assert.deepEqual(await afterCrash(3 << 20), [3 << 20, 7]);
});

test("an older checkpoint does not replace a newer one", async () => {
  const counter = RemoteSlowCounter.remote();
  assert.deepEqual(await get([counter.add.remote(false), counter.add.remote(true)]), [1, 2]);
  await assert.rejects(get(counter.crash.remote()));
  assert.equal(await get(counter.add.options({ maxTaskRetries: -1 }).remote(false)), 3);
});

test("each durable call takes effect once although the process dies", async () => {
  const ledger = RemoteLedger.remote();
  const entries = Array.from({ length: 100 }, (_, i) => i + 1);
  const added = entries.map((n) => ledger.add.remote(n, n % 40 === 0 ? join(directory, `crash-${n}`) : undefined));
  assert.deepEqual(await get(added), entries);
});

test("a durable call that is retried after an error takes effect once", async () => {
  const ledger = RemoteLedger.remote();
  const retried = ledger.addAndFailOnce.options({ retryExceptions: true, retryDelayMs: 1 });
  const added = [retried.remote(1, join(directory, "fail-once")), ledger.add.options({ maxTaskRetries: 0 }).remote(2)];
  assert.deepEqual((await get(added)).sort(), [1, 2]);
});

test("a durable call whose checkpoint fails has no effect", async () => {
  const ledger = RemoteLedger.remote();
  const [before, failed, after] = [ledger.add.remote(1), ledger.add.remote(-1), ledger.add.remote(2)];
  await assert.rejects(get(failed), { code: "BAD_VALUE", message: /this state cannot be saved/ });
  assert.deepEqual(await get([before, after]), [1, 2]);
});

test("an actor with only one of the checkpoint methods is not created", async () => {
  await assert.rejects(get(HalfStore.remote().ping.remote()), {
    code: "ACTOR_DIED",
    message: /needs both of the methods/,
  });
});

test("an actor that exits finishes its running calls, starts no others, and is not restarted", async () => {
  const disposed = join(directory, "disposed");
  const gates = RemoteGates.options({ maxConcurrency: 2, maxRestarts: 1 }).remote(disposed);
  const [running, left, queued] = [gates.pass.remote("a"), gates.leave.remote("a"), gates.echo.remote(1)];
  assert.deepEqual(await get([running, left]), ["a", "left"]);
  await assert.rejects(get(queued), { code: "ACTOR_DIED", reason: "ACTOR_EXITED", execution: "not executed" });
  await assert.rejects(get(gates.echo.remote(1)), { reason: "ACTOR_EXITED" });
  await eventually("the actor was disposed of", () => existsSync(disposed));
});

test("a call after the exit does not wait for a running call that never finishes", async () => {
  const gates = RemoteGates.options({ maxConcurrency: 2 }).remote();
  const held = [gates.pass.remote("never opened"), gates.leave.remote("another")];
  for (const _ of held) {
    await assert.rejects(get(gates.echo.remote(1)), { reason: "ACTOR_EXITED", execution: "not executed" });
  }
  await mobula.kill(gates);
});

test("only a method can exit an actor", async () => {
  assert.throws(() => mobula.exitActor(), { code: "INVALID_ARGUMENT" });
  await assert.rejects(get(exitFromTask.remote()), /outside a running method/);
});

for (const cancelChains of [false, true]) {
  test(`leaving map with cancelChains: ${cancelChains}`, async () => {
    const gates = RemoteGates.options({ concurrencyGroups: { control: 1 } }).remote();
    const control = { concurrencyGroup: "control" };
    const [blocker, other] = [gates.pass.remote("all"), RemoteGates.remote()];
    const refs: Record<string, mobula.Ref<string>> = {};
    const queue = (name: string, after = blocker) => {
      refs[name] ??= other.repeat.remote(after);
      return refs[name];
    };
    const submit = async (input: string): Promise<mobula.Ref<unknown>> => {
      await null;
      if (input === "succeeds" || input === "fails") {
        queue(`beside ${input}`);
        return gates.echo.options(control).remote(input === "fails" ? -1 : 1);
      }
      queue(`own ${input}`, queue("shared", queue("needed by shared")));
      return other.repeat.remote(blocker);
    };
    const options = { cancelChains, ordered: false };
    for await (const { ok } of mobula.map(["a", "b", "succeeds", "fails"], submit, options)) if (!ok) break;
    await get(gates.open.options(control).remote("all"));
    const cancelled: string[] = [];
    for (const [name, ref] of Object.entries(refs)) {
      await get(ref).catch((error: mobula.MobulaError) => error.code === "CANCELLED" && cancelled.push(name));
    }
    assert.deepEqual(cancelled, cancelChains ? ["own a", "own b", "beside fails"] : []);
  });
}

test("a pool", async (t) => {
  const Gates = RemoteGates.options({ concurrencyGroups: { control: 1 } });
  const [first, second] = [Gates.remote(), Gates.remote()];
  const pool = mobula.actorPool([first, second]);
  const open = (name: string) =>
    get([first, second].map((gates) => gates.open.options({ concurrencyGroup: "control" }).remote(name)));
  const all = async <T>(results: AsyncIterable<T>) => {
    const values: T[] = [];
    for await (const value of results) values.push(value);
    return values;
  };

  await t.test("gives calls to the idle actor", async () => {
    const slow = pool.run((gates) => gates.pass.remote("slow"));
    const results: number[] = await all(pool.map([1, 2, 3], (gates, n) => gates.echo.remote(n)));
    assert.deepEqual(results, [1, 2, 3]);
    await open("slow");
    assert.equal(await slow, "slow");
  });

  await t.test("yields results as they finish, also while its source waits", async () => {
    await open("early");
    let resume = () => {};
    async function* names() {
      yield* ["late", "early"];
      await new Promise<void>((resolve) => (resume = resolve));
    }
    const results = pool.map(names(), (gates, name) => gates.pass.remote(name), { ordered: false });
    assert.equal((await results.next()).value, "early");
    resume();
    await open("late");
    assert.deepEqual(await all(results), ["late"]);
  });

  await t.test("reads a bounded number of items ahead, and closes its source", async () => {
    let [read, isClosed] = [0, false];
    function* endless() {
      try {
        for (;;) yield read++;
      } finally {
        isClosed = true;
      }
    }
    for await (const _ of pool.map(endless(), (gates, n) => gates.echo.remote(n))) break;
    await eventually("the source was closed", () => isClosed);
    assert.equal(read, 8);
  });

  await t.test("reports the failure of a call and of the source", async () => {
    await assert.rejects(all(pool.map([1, -1, 2, 3, 4], (gates, n) => gates.echo.remote(n))), /negative/);
    function* broken() {
      yield 1;
      throw new Error("no more input");
    }
    await assert.rejects(all(pool.map(broken(), (gates, n) => gates.echo.remote(n))), /no more input/);
  });

  await t.test("drops dead actors", async () => {
    mobula.kill(first);
    const outcomes = await Promise.allSettled([1, 2, 3, 4, 5].map((n) => pool.run((gates) => gates.echo.remote(n))));
    assert.ok(outcomes.filter(({ status }) => status === "rejected").length <= 1);
    mobula.kill(second);
    await Promise.all(
      [1, 2, 3].map((n) =>
        assert.rejects(
          pool.run((gates) => gates.echo.remote(n)),
          { reason: "ACTOR_KILLED" },
        ),
      ),
    );
  });
});

test("a second request to exit does not cut an actor's disposal short", async () => {
  const file = join(directory, "saved");
  await get(Saver.remote().leave.remote(file));
  await eventually("the actor has saved its file", () => existsSync(file) && readFileSync(file, "utf8") === "saved");
});
