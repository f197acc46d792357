// The one place in which this package tells the Linux back end from the portable one. The node says which it has.

import type { Welcome } from "./gen/mobula/v1/session_pb.js";
import { SharedMemory } from "./shared-memory.js";
import type { Layout } from "./values/stored.js";

const PIECE_BYTES = 512 << 10; // the most that one query copies
const PIECES_AT_ONCE = 4; // for all values together, so that no queue overflows

/** How a session reaches the large values of a node on its own machine. */
export interface Segments extends Pick<SharedMemory, "tell" | "read" | "forget" | "close"> {
  write(grant: { readonly segment: number; readonly nodeFd: number }, layout: Layout): Promise<void>;
}

/** Sends Query.copy_block. It writes the data if there is any, and otherwise returns the block's bytes. */
export type CopyBlock = (
  block: { segment: number; offset: bigint; size: bigint },
  data: Uint8Array,
) => Promise<Uint8Array>;

export function segmentsOf({ portable, nodePid }: Welcome, copy: CopyBlock): Segments {
  return portable ? new CopiedSegments(copy) : new SharedMemory(nodePid);
}

/** Copies values through the session in pieces, because the system has no /proc. */
class CopiedSegments implements Segments {
  readonly #copy: CopyBlock;
  readonly #recent: Promise<unknown>[] = []; // the last pieces; a new one starts when the first of them has finished

  constructor(copy: CopyBlock) {
    this.#copy = copy;
  }

  async read(segment: number, offset: number, size: number): Promise<Uint8Array> {
    const block = Buffer.allocUnsafeSlow(size);
    await this.#inPieces(block, async (piece, at) =>
      piece.set(await this.#copy(place(segment, offset + at, piece), new Uint8Array())),
    );
    return block;
  }

  async write({ segment }: { readonly segment: number }, { parts }: Layout): Promise<void> {
    await Promise.all(
      parts.map((part) =>
        this.#inPieces(part.data, (piece, at) => this.#copy(place(segment, part.at + at, piece), piece)),
      ),
    );
  }

  #inPieces(bytes: Uint8Array, copy: (piece: Uint8Array, at: number) => Promise<unknown>): Promise<unknown> {
    const pieces: Promise<unknown>[] = [];
    for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
      const turn = this.#recent.length < PIECES_AT_ONCE ? undefined : this.#recent.shift();
      const piece = Promise.resolve(turn).then(() => copy(bytes.subarray(at, at + PIECE_BYTES), at));
      this.#recent.push(piece.catch(() => {}));
      pieces.push(piece);
    }
    return Promise.all(pieces);
  }

  // This process keeps no descriptors.
  tell(): void {}
  forget(): void {}
  close(): void {}
}

function place(segment: number, offset: number, piece: Uint8Array) {
  return { segment, offset: BigInt(offset), size: BigInt(piece.length) };
}
