import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { fromBinary } from "@bufbuild/protobuf";

import { MobulaError } from "./errors.js";
import { GrantSchema } from "./gen/mobula/v1/session_pb.js";
import type { Relay } from "./relay.js";
import { fromErrorValue } from "./remote-error.js";
import type { WaitOptions } from "./session.js";
import type { Layout } from "./values/stored.js";

const [WRITE, READ] = [1, 2]; // the operations of the relay's socket for values
const REQUEST_BYTES = 32;
const TRANSFERS = 32; // the most uploads in progress, and likewise downloads; each needs a descriptor
const END_MS = 5000; // how long a transfer that has failed waits for the end of the session, which then says why

/** The place of a value in the object store. */
interface Block {
  readonly segment: number;
  readonly offset: number;
  readonly size: number;
}

/** What transfers need from their session. */
export interface TransferSession {
  /** As `Session.wait`. */
  readonly wait: (options: WaitOptions, begin: (wake: () => void) => () => void) => Promise<void>;
  /** Resolves when the session has closed. */
  readonly closed: Promise<void>;
  /** Throws if the session has closed. */
  readonly check: () => void;
  /** Frees the segment of an uploaded value that is not used. */
  readonly giveBack: (segment: number) => void;
}

/**
 * Takes the place of shared memory for a remote driver. It copies large values to and from the node through the relay,
 * with one connection for each.
 */
export class Transfers {
  readonly #relay: Relay;
  readonly #session: TransferSession;
  // The two are separate, because an upload may wait for room that a download frees.
  readonly #uploads = new Semaphore();
  readonly #downloads = new Semaphore();

  constructor(relay: Relay, session: TransferSession) {
    this.#relay = relay;
    this.#session = session;
  }

  /** Uploads a value, and returns its segment. It waits while the node has no room. */
  async upload({ size, parts }: Layout, options: WaitOptions): Promise<number> {
    const answer: Buffer[] = [];
    const grant = () => fromBinary(GrantSchema, Buffer.concat(answer));
    const why = await this.#transfer(
      this.#uploads,
      request(WRITE, { segment: 0, offset: 0, size }),
      options,
      (socket) => {
        socket.on("data", (data: Buffer) => answer.push(data));
        let written = 0;
        socket.cork();
        for (const { at, data } of parts) {
          if (at > written) socket.write(Buffer.alloc(at - written));
          socket.write(data);
          written = at + data.length;
        }
        if (size > written) socket.write(Buffer.alloc(size - written));
        socket.uncork();
        return () => {
          if (socket.connecting || socket.writableLength > 0) return void socket.destroy();
          // The relay has all bytes, so it may still answer with a segment.
          socket
            .unref()
            .once("close", () => answer.length > 0 && !grant().error && this.#session.giveBack(grant().segment));
        };
      },
    );
    if (answer.length === 0) return this.#fail("upload", why);
    const { segment, error } = grant();
    if (error) throw fromErrorValue(error);
    return segment;
  }

  /** Returns a copy of a stored value. The caller keeps its object held. */
  async download(block: Block, options: WaitOptions): Promise<Uint8Array> {
    const stored = Buffer.allocUnsafeSlow(block.size);
    let filled = 0;
    const why = await this.#transfer(this.#downloads, request(READ, block), options, (socket) => {
      socket.on("data", (data: Buffer) => {
        filled += data.copy(stored, filled);
      });
      return () => socket.destroy();
    });
    return filled === block.size ? stored : this.#fail("download", why);
  }

  /**
   * Sends a request on a new connection, waits until the connection has closed, and returns why it has. `begin` returns
   * a function that abandons the transfer, which is called if the wait is aborted.
   */
  async #transfer(
    semaphore: Semaphore,
    header: Buffer,
    options: WaitOptions,
    begin: (socket: Socket) => () => void,
  ): Promise<string> {
    let why = "the relay closed the connection";
    await this.#session.wait(options, (wake) => {
      let abandon: () => void = () => semaphore.withdraw(start);
      const start = () => {
        const socket = connect(join(this.#relay.directory, "values.sock"));
        socket.on("error", (error) => {
          why = error.message;
        });
        socket.once("close", () => {
          abandon = () => {};
          semaphore.release();
          wake();
        });
        socket.write(header);
        abandon = begin(socket);
      };
      semaphore.acquire(start);
      return () => abandon();
    });
    return why;
  }

  /** Throws the error of a transfer that has failed. The usual reason is that the session has closed. */
  async #fail(verb: string, why: string): Promise<never> {
    const timer = new AbortController();
    await Promise.race([this.#session.closed, sleep(END_MS, undefined, { signal: timer.signal })]);
    timer.abort();
    this.#session.check();
    throw new MobulaError("UNAVAILABLE", `${verb} a value through the relay to ${this.#relay.address}: ${why}`);
  }
}

function request(operation: number, { segment, offset, size }: Block): Buffer {
  const header = Buffer.alloc(REQUEST_BYTES);
  header.writeUInt32LE(operation, 0);
  header.writeUInt32LE(segment, 4);
  header.writeBigUInt64LE(BigInt(offset), 8);
  header.writeBigUInt64LE(BigInt(size), 16);
  return header;
}

/** Lets a limited number of transfers run. The others start in the order in which they came. */
class Semaphore {
  readonly #waiting = new Set<() => void>();
  #free = TRANSFERS;

  acquire(start: () => void): void {
    if (this.#free === 0) return void this.#waiting.add(start);
    this.#free--;
    start();
  }

  withdraw(start: () => void): void {
    this.#waiting.delete(start);
  }

  release(): void {
    const [next] = this.#waiting;
    if (!next) return void this.#free++;
    this.#waiting.delete(next);
    next();
  }
}
