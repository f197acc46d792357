import type { Socket } from "node:net";

import { MobulaError } from "./errors.js";
import type { FrameKind } from "./gen/mobula/v1/session_pb.js";

/** The longest payload of a frame. */
export const PAYLOAD_BYTES = 1 << 20; // limits.md: framePayload
const HEADER = 8;
const OUT_BYTES = 128 << 10; // that are collected before they leave
const FEW_BYTES = 4 << 10; // that are copied once more, so that the buffer can be used again

/** The two directions of a session's connection: docs/internals/protocol/README.md. */
export class Frames {
  readonly #socket: Socket;
  #out = Buffer.allocUnsafeSlow(OUT_BYTES);
  #written = 0; // of that
  #in: Uint8Array[] = []; // the beginning of a frame that has not arrived whole
  #length = 0; // of that
  #needed = HEADER;
  #finished = false;

  /**
   * Reads from a socket: `handle` is called with each frame, and `end` once, with the reason if it was no orderly end.
   */
  constructor(socket: Socket, handle: (kind: FrameKind, payload: Uint8Array) => void, end: (reason: string) => void) {
    this.#socket = socket;
    let failed = "the other side closed it";
    socket.on("data", (data: Buffer) => {
      try {
        this.#take(data, handle);
      } catch (error) {
        failed = `a frame cannot be read: ${(error as Error).message}`;
        socket.destroy();
      }
    });
    socket.on("error", (error) => {
      failed = error.message;
    });
    socket.on("close", () => end(failed));
    socket.resume();
  }

  /** Appends a frame. All that is appended in one go of the event loop leaves in one write. */
  send(kind: FrameKind, payload: Uint8Array): void {
    if (this.#finished) return;
    const size = HEADER + payload.length;
    if (this.#written === 0) queueMicrotask(() => this.#flush());
    if (this.#written + size > OUT_BYTES) this.#flush();
    if (size > OUT_BYTES) {
      const frame = Buffer.allocUnsafeSlow(size);
      this.#write(frame, 0, kind, payload);
      if (this.#socket.writable) this.#socket.write(frame);
      return;
    }
    this.#write(this.#out, this.#written, kind, payload);
    this.#written += size;
  }

  #write(to: Buffer, at: number, kind: FrameKind, payload: Uint8Array): void {
    to.writeUInt32LE(payload.length, at);
    to.writeUInt32LE(kind, at + 4);
    to.set(payload, at + HEADER);
  }

  /** Sends the last frame; what is sent after it is dropped. */
  finish(kind: FrameKind, payload: Uint8Array): void {
    this.send(kind, payload);
    this.#finished = true;
  }

  /** Calls a function when all frames so far have left this process, or with an error if they never will. */
  whenWritten(then: (error?: Error | null) => void): void {
    this.#flush();
    this.#socket.write("", then);
  }

  #flush(): void {
    const frames = this.#out.subarray(0, this.#written);
    this.#written = 0;
    if (frames.length === 0 || !this.#socket.writable) return;
    if (frames.length <= FEW_BYTES) {
      this.#socket.write(Buffer.from(frames));
    } else {
      this.#socket.write(frames);
      this.#out = Buffer.allocUnsafeSlow(OUT_BYTES);
    }
  }

  #take(data: Buffer, handle: (kind: FrameKind, payload: Uint8Array) => void): void {
    this.#in.push(data);
    this.#length += data.length;
    if (this.#length < this.#needed) return;
    const all = this.#in.length === 1 ? data : Buffer.concat(this.#in);
    let at = 0;
    for (this.#needed = HEADER; all.length - at >= HEADER;) {
      const size = all.readUInt32LE(at);
      if (size > PAYLOAD_BYTES) throw new MobulaError("INTERNAL", `it has ${size} bytes`);
      this.#needed = HEADER + size;
      if (all.length - at < this.#needed) break;
      at += this.#needed;
      this.#needed = HEADER;
      handle(all.readUInt16LE(at - size - 4), all.subarray(at - size, at));
    }
    this.#in = at < all.length ? [all.subarray(at)] : [];
    this.#length = all.length - at;
  }
}
