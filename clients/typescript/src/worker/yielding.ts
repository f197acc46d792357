import { setImmediate } from "node:timers/promises";

import { Reader } from "../fields.js";
import { FrameKind } from "../gen/mobula/v1/session_pb.js";
import { packFor } from "../refs.js";
import type { Session } from "../session.js";
import { sizeOf } from "../wire.js";
import { encodeYield } from "./messages.js";
import type { Call } from "./worker.js";

const ITEM_BYTES = 512; // that an item costs beside its length
const SHARE_MS = 5; // for how long a generator that never waits keeps others, and what the node says, out

/** What the tasks of this process may yield: as much as there is credit for, and as was read of it. docs/protocol.md, section 6. */
export class Yielding {
  readonly #session: Session;
  #credit: number;
  #used = 0;
  readonly #waiting = new Set<() => void>();

  constructor(session: Session) {
    this.#session = session;
    this.#credit = Number(session.welcome.itemCreditBytes) || Infinity;
  }

  /** Notes how many bytes may have been yielded in all. */
  grant(bytes: number): void {
    this.#credit = Math.max(this.#credit, bytes);
    this.look();
  }

  /** Has those who wait look again. */
  look(): void {
    for (const wake of this.#waiting) wake();
  }

  /** Gives what a generator yields to the reader of the stream, and returns how many items there were. */
  async run(call: Call, items: AsyncIterable<unknown> | Iterable<unknown>, backpressure: number): Promise<number> {
    let index = 0;
    let rested = performance.now();
    for await (const item of items) {
      index++;
      await this.#until(call, () => this.#used < this.#credit || call.read >= index - 1);
      const { packed, uses } = packFor(this.#session, item, `item ${index}`);
      for (const entry of uses) entry.holds++; // the generator may have dropped its refs, or keep them
      try {
        const encoded = await this.#session.encode(packed);
        this.#used += sizeOf(packed) + ITEM_BYTES;
        this.#session.pass(FrameKind.YIELD, encodeYield(call.number, index, encoded), uses);
      } finally {
        for (const entry of uses) this.#session.release(entry);
      }
      if (backpressure > 0) await this.#until(call, () => call.read >= index - backpressure + 1);
      if (performance.now() - rested > SHARE_MS) {
        await setImmediate();
        rested = performance.now();
      }
      call.check();
    }
    return index;
  }

  /** Waits until a task may go on; it lends its CPU meanwhile. */
  async #until(call: Call, may: () => boolean): Promise<void> {
    while (!may()) {
      let wake = () => {};
      await this.#session.wait({}, (resolve) => {
        wake = resolve;
        this.#waiting.add(wake);
        return () => this.#waiting.delete(wake);
      });
      call.check();
    }
  }
}

/** Reads how far the reader of a task's stream has come. Numbers beyond what JavaScript counts are without end, which they mean. */
export function decodeConsumed(payload: Uint8Array): { task: Uint8Array; items: number } {
  const consumed = { task: payload.subarray(0, 0), items: 0 };
  for (const message = new Reader(payload); message.next(); ) {
    if (message.field === 2) consumed.items = message.number;
    else if (message.field === 3) consumed.task = message.encoded;
  }
  return consumed;
}
