import { setImmediate } from "node:timers/promises";

import { Reader } from "../fields.js";
import { FrameKind } from "../gen/mobula/v1/session_pb.js";
import { packFor } from "../refs.js";
import type { Session } from "../session.js";
import { sizeOf } from "../wire.js";
import { encodeYield } from "./messages.js";
import type { Call } from "./worker.js";

const ITEM_BYTES = 512; // the credit that an item costs in addition to its length
const READER_LEFT = 3 * 2 ** 62; // the read count that asks the producer to finish at its next item
const SHARE_MS = 5; // how long a generator that never waits may block the event loop

/**
 * Limits how much the tasks of this process yield, by the node's credit and by the reader's progress. See
 * docs/internals/protocol/workers.md.
 */
export class StreamCredit {
  readonly #session: Session;
  #credit: number;
  #used = 0;
  readonly #waiting = new Set<() => void>();

  constructor(session: Session) {
    this.#session = session;
    this.#credit = Number(session.welcome.itemCreditBytes) || Infinity;
  }

  /** Records the total number of bytes that may be yielded. */
  grant(bytes: number): void {
    this.#credit = Math.max(this.#credit, bytes);
    this.wakeAll();
  }

  /** Wakes the waiting tasks, so that they check their conditions again. */
  wakeAll(): void {
    for (const wake of this.#waiting) wake();
  }

  /** Sends the items of a generator to the reader of the stream, and returns how many there were. */
  async run(call: Call, items: AsyncIterable<unknown> | Iterable<unknown>, backpressure: number): Promise<number> {
    let index = 0;
    let pausedAt = performance.now();
    for await (const item of items) {
      if (call.read >= READER_LEFT) break;
      index++;
      await this.#until(call, () => this.#used < this.#credit || call.read >= index - 1);
      const { packed, uses } = packFor(this.#session, item, `item ${index}`);
      for (const entry of uses) entry.holds++; // the generator may have dropped its refs, or keep them
      try {
        const encoded = await this.#session.encode(packed);
        this.#used += sizeOf(packed) + ITEM_BYTES;
        this.#session.enqueue(FrameKind.YIELD, encodeYield(call.number, index, encoded), uses);
      } finally {
        for (const entry of uses) this.#session.release(entry);
      }
      if (backpressure > 0) await this.#until(call, () => call.read >= index - backpressure + 1);
      if (performance.now() - pausedAt > SHARE_MS) {
        await setImmediate();
        pausedAt = performance.now();
      }
      call.check();
    }
    return index;
  }

  /** Waits until a task may continue. The task releases its CPU while it waits. */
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

/**
 * Decodes how many items the reader of a task's stream has consumed. A number too large for JavaScript means no limit,
 * and works as such.
 */
export function decodeConsumed(payload: Uint8Array): { task: Uint8Array; items: number } {
  const consumed = { task: payload.subarray(0, 0), items: 0 };
  for (const message = new Reader(payload); message.next();) {
    if (message.field === 2) consumed.items = message.number;
    else if (message.field === 3) consumed.task = message.encoded;
  }
  return consumed;
}
