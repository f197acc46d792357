import { close, open, read, write } from "node:fs";
import { readdir, readlink } from "node:fs/promises";
import { promisify } from "node:util";

import { MobulaError } from "./errors.js";
import type { Layout } from "./values/stored.js";

const CALL_BYTES = 1 << 30; // the most that one system call reads or writes

/**
 * The shared memory segments, or files, that store large values; see docs/internals/protocol/objects.md. Node.js can
 * neither receive the descriptors that the node sends with its frames nor map memory. But a process of the same user
 * can reopen the node's descriptors through /proc, and read and write them as files.
 */
export class SharedMemory {
  readonly #pid: number;
  readonly #nodeFds = new Map<number, number>(); // the node's descriptor of each segment that it has announced
  readonly #files = new Map<number, Promise<number>>(); // this process's descriptor of each segment that it has read

  constructor(nodePid: number) {
    this.#pid = nodePid;
  }

  /** Records the node's descriptor of a segment. */
  tell(segment: number, nodeFd: number): void {
    if (nodeFd > 0) this.#nodeFds.set(segment, nodeFd);
  }

  /**
   * Returns a copy of a range of a segment. It throws a MobulaError with code BAD_VALUE if this process cannot read the
   * segment.
   */
  async read(segment: number, offset: number, size: number): Promise<Uint8Array> {
    try {
      let file = this.#files.get(segment);
      if (!file) {
        file = this.#open(segment);
        this.#files.set(segment, file);
      }
      const fd = await file;
      const block = Buffer.allocUnsafeSlow(size);
      for (let at = 0; at < size;) {
        const { bytesRead } = await promisify(read)(fd, block, at, Math.min(size - at, CALL_BYTES), offset + at);
        if (bytesRead === 0) throw new Error("the segment is shorter than the value");
        at += bytesRead;
      }
      return block;
    } catch (cause) {
      this.#files.delete(segment);
      throw unreachable(size, "read", cause);
    }
  }

  /**
   * Writes a value to the start of a segment that the node has allocated for it. Each part is written directly, without
   * a copy.
   */
  async write({ nodeFd }: { readonly nodeFd: number }, { size, parts }: Layout): Promise<void> {
    try {
      const fd = await promisify(open)(`/proc/${this.#pid}/fd/${nodeFd}`, "r+");
      try {
        for (const { at, data } of parts) {
          for (let done = 0; done < data.length;) {
            const { bytesWritten } = await promisify(write)(
              fd,
              data,
              done,
              Math.min(data.length - done, CALL_BYTES),
              at + done,
            );
            done += bytesWritten;
          }
        }
      } finally {
        await promisify(close)(fd);
      }
    } catch (cause) {
      throw unreachable(size, "write", cause);
    }
  }

  /** Closes a segment that the node will not use again. */
  forget(segment: number): void {
    const file = this.#files.get(segment);
    this.#files.delete(segment);
    this.#nodeFds.delete(segment);
    file?.then(
      (fd) => close(fd),
      () => {},
    );
  }

  close(): void {
    for (const segment of [...this.#files.keys()]) this.forget(segment);
  }

  async #open(segment: number): Promise<number> {
    const directory = `/proc/${this.#pid}/fd`;
    const nodeFd = this.#nodeFds.get(segment);
    if (nodeFd !== undefined) return promisify(open)(`${directory}/${nodeFd}`, "r");
    const name = new RegExp(`^/memfd:mobula(-node)?-${segment}( |$)`);
    for (const entry of await readdir(directory)) {
      const target = await readlink(`${directory}/${entry}`).catch(() => ""); // it was closed meanwhile
      if (name.test(target)) return promisify(open)(`${directory}/${entry}`, "r");
    }
    throw new Error(`${directory} has no segment ${segment}`);
  }
}

function unreachable(size: number, verb: string, cause: unknown): MobulaError {
  const why = `the value has ${size} bytes, and this process cannot ${verb} the shared memory where it belongs: ${(cause as Error).message}`;
  return new MobulaError("BAD_VALUE", why, {
    cause,
    hint: "run this program as the node's user, and in the node's PID namespace; or keep values below 100 KiB",
  });
}
