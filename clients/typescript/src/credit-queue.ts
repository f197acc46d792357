import { MobulaError } from "./errors.js";
import type { Frames } from "./frames.js";
import { FrameKind } from "./gen/mobula/v1/session_pb.js";

// Limits of the frames that wait in this process for credit from the node.
const CALLS = 131_072; // limits.md: typescriptQueuedCalls
const BYTES = 64 << 20; // limits.md: typescriptQueuedBytes

/** A frame in the queue. */
export interface QueuedFrame {
  readonly kind: FrameKind;
  /** Undefined while the payload is being built. All later frames wait for it. */
  payload: Uint8Array | undefined;
  /** The bytes that the frame keeps in memory, if that differs from the payload's length. */
  readonly size?: number | undefined;
  /** Is called when the frame has been sent or dropped. */
  readonly done?: () => void;
}

/**
 * Queues submissions until the node gives credit for them, together with the frames that must not overtake them. See
 * docs/internals/protocol/submitting.md.
 */
export class CreditQueue {
  readonly #frames: Frames;
  readonly #credit: { bytes: number; count: number }; // running totals
  readonly #used = { bytes: 0, count: 0 };
  #waiting: QueuedFrame[] = [];
  #bytes = 0; // of the waiting frames
  #drained: (() => void)[] = [];

  constructor(frames: Frames, bytes: number, count: number) {
    this.#frames = frames;
    this.#credit = { bytes, count };
  }

  /** Whether no frame is queued. */
  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** Throws if the queue is full. */
  check(): void {
    if (this.#waiting.length < CALLS && this.#bytes < BYTES) return;
    throw new MobulaError("QUEUE_FULL", `${this.#waiting.length} calls are already queued for the node`, {
      execution: "not executed",
      hint: "await drain() between calls if you submit many",
    });
  }

  enqueue(frame: QueuedFrame): void {
    if (this.isEmpty && this.#spend(frame)) return;
    this.#waiting.push(frame);
    this.#bytes += frame.size ?? frame.payload?.length ?? 0;
  }

  /** Removes a frame if it is still queued. */
  withdraw(frame: QueuedFrame): void {
    const at = this.#waiting.indexOf(frame);
    if (at < 0) return;
    this.#waiting.splice(at, 1);
    this.#bytes -= frame.size ?? frame.payload?.length ?? 0;
    frame.done?.();
  }

  /** Records the total credit, and sends the frames that it covers. */
  grant(bytes: number, count: number): void {
    this.#credit.bytes = Math.max(this.#credit.bytes, bytes);
    this.#credit.count = Math.max(this.#credit.count, count);
    this.flush();
  }

  /** Sends queued frames until one has no credit or no payload. */
  flush(): void {
    const stuck = this.#waiting.findIndex((frame) => !this.#spend(frame));
    const sent = this.#waiting.splice(0, stuck < 0 ? this.#waiting.length : stuck);
    for (const { size, payload } of sent) this.#bytes -= size ?? payload?.length ?? 0;
    if (this.isEmpty) this.#notifyEmpty();
  }

  /** Calls a function once the queue is empty. */
  whenEmpty(wake: () => void): void {
    if (this.isEmpty) wake();
    else this.#drained.push(wake);
  }

  /** Drops all queued frames. */
  close(): void {
    for (const { done } of this.#waiting.splice(0)) done?.();
    this.#notifyEmpty();
  }

  #notifyEmpty(): void {
    for (const wake of this.#drained.splice(0)) wake();
  }

  /** Sends a frame if there is credit for it. */
  #spend({ kind, payload, done }: QueuedFrame): boolean {
    if (!payload) return false;
    if (kind === FrameKind.SUBMIT || kind === FrameKind.PUT) {
      if (this.#used.bytes + payload.length > this.#credit.bytes || this.#used.count >= this.#credit.count)
        return false;
      this.#used.bytes += payload.length;
      this.#used.count++;
    }
    this.#frames.send(kind, payload);
    done?.();
    return true;
  }
}
