import { create, toBinary } from "@bufbuild/protobuf";

import type { Entry, ResultSink } from "./entry.js";
import { ConsumedSchema, FrameKind } from "./gen/mobula/v1/session_pb.js";
import { misplacedInJson } from "./json.js";
import { getValue, type Held, hold, Ref } from "./refs.js";
import type { Session } from "./session.js";
import { watchLoss } from "./task.js";
import type { Named } from "./values/write.js";

const NOBODY_READS = 2n ** 63n;

/** Buffers the items of a stream as they arrive. */
export class Items implements ResultSink {
  readonly #session: Session;
  readonly #stream: Entry;
  readonly #hasLost = watchLoss();
  #arrived: Entry[] = [];
  #next = 1;
  #closed = false;

  constructor(session: Session, stream: Entry) {
    this.#session = session;
    this.#stream = stream;
  }

  entry(index: number): Entry | undefined {
    if (this.#closed) {
      this.#session.drop(this.#stream, index);
      return undefined;
    }
    const item = this.#session.result(this.#stream, index);
    this.#arrived.push(item);
    queueMicrotask(() => this.#stream.notify()); // once the item has its value
    return item;
  }

  isLast(index: number): boolean {
    return index === 0; // result 0 is the outcome of the stream
  }

  released(): void {
    this.close(false);
  }

  /**
   * Waits for the next item, which the caller then holds. After the last item it returns undefined, or throws the
   * stream's error.
   */
  async next(): Promise<Entry | undefined> {
    const session = this.#session;
    const stream = this.#stream;
    while (this.#arrived.length === 0) {
      if (this.#closed) return undefined;
      if (stream.ready) {
        session.unread.read(stream);
        await session.until("value", stream, {});
        await session.read(stream.value ?? new Uint8Array());
        return undefined;
      }
      session.check();
      await session.wait({}, (wake) => {
        stream.watch(wake);
        return () => stream.unwatch(wake);
      });
    }
    this.#consumed(BigInt(this.#next++));
    return this.#arrived.shift();
  }

  /**
   * Stops reading: items that still arrive are dropped. With `cancel`, the task is cancelled too, unless the attempt
   * that has submitted it has lost.
   */
  close(cancel: boolean): void {
    if (this.#closed) return;
    this.#closed = true;
    if (cancel) this.#session.unread.ignore(this.#stream);
    for (const item of this.#arrived.splice(0)) this.#session.release(item);
    if (this.#stream.ready || this.#session.ended) return;
    this.#stream.notify(); // wakes a waiting reader
    this.#consumed(NOBODY_READS);
    if (cancel && !this.#hasLost()) this.#session.cancel(this.#stream, false, false);
  }

  #consumed(items: bigint): void {
    this.#session.enqueue(
      FrameKind.CONSUMED,
      toBinary(ConsumedSchema, create(ConsumedSchema, { objectId: this.#stream.id, items })),
    );
  }
}

/**
 * The items that a function yields while it runs. A stream is read once: `for await (const item of stream)`. Leaving
 * the loop early cancels the task.
 */
export class Stream<T> implements AsyncIterable<T> {
  readonly #held: Held;
  readonly #items: Items;
  readonly #make: (session: Session, named: Named) => unknown;

  /** Only calls create streams. */
  constructor(held: Held, items: Items, make: (session: Session, named: Named) => unknown) {
    this.#held = held;
    this.#items = items;
    this.#make = make;
    hold(this, held);
  }

  [Symbol.asyncIterator](): AsyncGenerator<T, void, void> {
    return this.#cancelOnReturn(this.#values());
  }

  /** Yields refs to the items, whose values are fetched when they are asked for. */
  refs(): AsyncGenerator<Ref<T>, void, void> {
    return this.#cancelOnReturn(this.#refs());
  }

  /**
   * A stream in JSON is usually a mistake, so this emits a warning, and returns a text that says how to get the items.
   */
  toJSON(): string {
    return misplacedInJson("Stream", "read its items with for await", this.toJSON);
  }

  /**
   * Makes `return` cancel the task at once. A generator runs no `finally` block if it has not started, and none while
   * it waits for an item.
   */
  #cancelOnReturn<I>(generator: AsyncGenerator<I, void, void>): AsyncGenerator<I, void, void> {
    const finish = generator.return.bind(generator);
    generator.return = (value) => {
      this.#items.close(true);
      return finish(value);
    };
    return generator;
  }

  async *#values(): AsyncGenerator<T, void, void> {
    for await (const entry of this.#entries()) {
      const { session, read } = this.#held;
      try {
        yield (await getValue({ session, entry, ...(read ? { read } : {}) }, {}, this.#make)) as T;
      } finally {
        session.release(entry);
      }
    }
  }

  async *#refs(): AsyncGenerator<Ref<T>, void, void> {
    const { session, read } = this.#held;
    for await (const entry of this.#entries()) yield new Ref<T>({ session, entry, ...(read ? { read } : {}) });
  }

  /** Yields the items. The caller gets a hold on each. */
  async *#entries(): AsyncGenerator<Entry, void, void> {
    try {
      for (let entry = await this.#items.next(); entry; entry = await this.#items.next()) yield entry;
    } finally {
      this.#items.close(true);
    }
  }
}
