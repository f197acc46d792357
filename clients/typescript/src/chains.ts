import { AsyncLocalStorage } from "node:async_hooks";

import type { Entry } from "./entry.js";
import type { Session } from "./session.js";
import { watchLoss } from "./task.js";

// It adds to the cost of promises only after a program has asked for `cancelChains`.
const storage = new AsyncLocalStorage<Chain>();

interface Call {
  readonly chain: Chain;
  /** The calls of the same chain whose results are its arguments. */
  readonly needs: readonly Call[];
  /** Whether a call of another chain needs its result. */
  isShared: boolean;
  /** Gives up the hold on the call's result, after cancelling the call if that is asked and the call is unfinished. */
  readonly drop: (cancels: boolean) => void;
}

/** Records a call in the current chain, if there is one. The call's arguments are or contain the objects in `uses`. */
export function recordCall(session: Session, entry: Entry, uses: readonly Entry[]): void {
  storage.getStore()?.record(session, entry, uses);
}

/** Records the calls that one loop makes for each of its inputs, so that it can cancel them. */
export class Chains {
  /** The calls of the unfinished chains, by task. */
  readonly calls = new Map<string, Call>();
  isCancelled = false;
  /** Whether the attempt that runs the loop has lost, which spares all calls. */
  readonly hasLost = watchLoss();

  begin(): Chain {
    return new Chain(this);
  }

  /**
   * Cancels the calls of the unfinished chains, including those that they make later. It spares the calls whose results
   * another chain needs.
   */
  cancel(): void {
    this.isCancelled = true;
    // Later calls go first, so that none starts on the resources that an earlier call releases.
    for (const call of [...this.calls.values()].reverse()) call.drop(!call.isShared && !this.hasLost());
    this.calls.clear();
  }
}

/** The calls that were made for one input. */
export class Chain {
  readonly #all: Chains;
  readonly #outer = storage.getStore(); // the chain for which the loop itself runs
  readonly #tasks: string[] = [];
  #isFinished = false;

  constructor(all: Chains) {
    this.#all = all;
  }

  /** Runs a function whose calls belong to this chain, also after an `await`. */
  run<T>(submit: () => T): T {
    return storage.run(this, submit);
  }

  /** Adds a call to this chain and to its outer chains. */
  record(session: Session, entry: Entry, uses: readonly Entry[]): void {
    this.#outer?.record(session, entry, uses);
    const { calls, isCancelled } = this.#all;
    const needs = uses.flatMap((used) => calls.get(taskOf(used)) ?? []);
    for (const needed of needs) if (needed.chain !== this) share(needed);
    if (this.#isFinished) return;
    const drop = holdUntilReady(session, entry);
    if (isCancelled) {
      drop(!this.#all.hasLost());
      return;
    }
    const task = taskOf(entry);
    this.#tasks.push(task);
    calls.set(task, { chain: this, needs: needs.filter((needed) => needed.chain === this), isShared: false, drop });
  }

  /** Forgets the calls, so that they keep running when the loop is left. */
  finish(): void {
    this.#isFinished = true;
    for (const task of this.#tasks.splice(0)) {
      this.#all.calls.get(task)?.drop(false);
      this.#all.calls.delete(task);
    }
  }
}

function share(call: Call): void {
  if (call.isShared) return;
  call.isShared = true;
  for (const needed of call.needs) share(needed);
}

function taskOf(entry: Entry): string {
  return Buffer.from(entry.id.subarray(0, 16)).toString("hex");
}

/** Holds the result of a call while it can be cancelled, because the program may drop its ref. */
function holdUntilReady(session: Session, entry: Entry): Call["drop"] {
  let isHeld = true;
  const drop = (cancels: boolean) => {
    if (!isHeld) return;
    isHeld = false;
    entry.unwatch(dropIfReady);
    const release = () => session.release(entry);
    if (!cancels || session.ended) return release();
    session.cancel(entry, false, true);
    session.whenWritten(release); // A release could otherwise overtake the cancellation.
  };
  const dropIfReady = () => {
    if (entry.ready) drop(false);
  };
  entry.holds++;
  entry.watch(dropIfReady);
  return drop;
}
