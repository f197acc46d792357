import { MobulaError } from "./errors.js";
import type { Frames } from "./frames.js";
import { FrameKind } from "./gen/mobula/v1/session_pb.js";

// What may wait in this process for credit of the node.
const CALLS = 131_072;
const BYTES = 64 << 20;

/** A frame that goes out in its turn. */
export interface Gated {
  readonly kind: FrameKind;
  /** Undefined for as long as it is being made: all later frames wait for it. */
  payload: Uint8Array | undefined;
  /** Bytes that wait with it, if they are not the payload's. */
  readonly size?: number | undefined;
  /** Is called when the frame has gone out, or will never go. */
  readonly done?: () => void;
}

/** Sends submissions as the node gives credit for them, and whatever must not overtake them: docs/protocol.md, section 4. */
export class Gate {
  readonly #frames: Frames;
  readonly #credit: { bytes: number; count: number }; // in all
  readonly #used = { bytes: 0, count: 0 };
  #waiting: Gated[] = [];
  #bytes = 0; // of those
  #drained: (() => void)[] = [];

  constructor(frames: Frames, bytes: number, count: number) {
    this.#frames = frames;
    this.#credit = { bytes, count };
  }

  /** Whether nothing waits. */
  get isOpen(): boolean {
    return this.#waiting.length === 0;
  }

  /** Throws if too much waits already. */
  check(): void {
    if (this.#waiting.length < CALLS && this.#bytes < BYTES) return;
    throw new MobulaError("QUEUE_FULL", `${this.#waiting.length} calls wait already for the node to take them`, {
      execution: "not executed",
      hint: "await drain() between calls when you make many",
    });
  }

  pass(frame: Gated): void {
    if (this.isOpen && this.#spend(frame)) return;
    this.#waiting.push(frame);
    this.#bytes += frame.size ?? frame.payload?.length ?? 0;
  }

  /** Takes a frame back if it still waits. */
  withdraw(frame: Gated): void {
    const at = this.#waiting.indexOf(frame);
    if (at < 0) return;
    this.#waiting.splice(at, 1);
    this.#bytes -= frame.size ?? frame.payload?.length ?? 0;
    frame.done?.();
  }

  /** Notes how much may have been sent in all, and sends what waits. */
  grant(bytes: number, count: number): void {
    this.#credit.bytes = Math.max(this.#credit.bytes, bytes);
    this.#credit.count = Math.max(this.#credit.count, count);
    this.look();
  }

  /** Sends what waits, as far as it can go. */
  look(): void {
    const stuck = this.#waiting.findIndex((frame) => !this.#spend(frame));
    const sent = this.#waiting.splice(0, stuck < 0 ? this.#waiting.length : stuck);
    for (const { size, payload } of sent) this.#bytes -= size ?? payload?.length ?? 0;
    if (this.isOpen) this.#tell();
  }

  /** Calls a function once nothing waits any more. */
  whenOpen(wake: () => void): void {
    if (this.isOpen) wake();
    else this.#drained.push(wake);
  }

  /** Drops what waits. */
  close(): void {
    for (const { done } of this.#waiting.splice(0)) done?.();
    this.#tell();
  }

  #tell(): void {
    for (const wake of this.#drained.splice(0)) wake();
  }

  /** Sends a frame if there is credit for it. */
  #spend({ kind, payload, done }: Gated): boolean {
    if (!payload) return false;
    if (kind === FrameKind.SUBMIT || kind === FrameKind.PUT) {
      if (this.#used.bytes + payload.length > this.#credit.bytes || this.#used.count >= this.#credit.count) return false;
      this.#used.bytes += payload.length;
      this.#used.count++;
    }
    this.#frames.send(kind, payload);
    done?.();
    return true;
  }
}
