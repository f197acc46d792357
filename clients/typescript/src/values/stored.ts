import { MobulaError } from "../errors.js";
import type { Packed } from "./write.js";

// The layout in which values lie in shared memory: docs/internals/values.md, "Stored layout".

const MAGIC = Buffer.from("4d4f42554c415601", "hex");
const HEADER = 64;
const LINE = 64; // buffers begin at a multiple of so many bytes
const REF = 20;

/**
 * Returns the parts of a stored value, which share its memory. It throws a MobulaError with code BAD_VALUE if the block
 * is malformed.
 */
export function open(block: Uint8Array): Packed {
  const data = Buffer.from(block.buffer, block.byteOffset, block.byteLength);
  const broken = (why: string) => new MobulaError("BAD_VALUE", `the stored value cannot be read: ${why}`);
  if (data.length < HEADER) throw broken("it is shorter than its header");
  if (!data.subarray(0, 8).equals(MAGIC)) throw broken("it is of another version, or no value at all");
  if (data.readBigUInt64LE(8) !== BigInt(data.length)) throw broken("its length does not match its header");
  if (data.subarray(32, HEADER).some((b) => b !== 0)) throw broken("a reserved byte is set");

  const metaLength = Number(data.readBigUInt64LE(16));
  const [buffers, refs] = [data.readUInt32LE(24), data.readUInt32LE(28)];
  const refsAt = HEADER + 8 * buffers;
  let at = refsAt + REF * refs;
  if (at + metaLength > data.length) throw broken("it is cut short");
  const parts = {
    meta: data.subarray(at, at + metaLength),
    buffers: [] as Uint8Array[],
    refs: ids(data.subarray(refsAt, at)),
  };
  at += metaLength;
  for (let i = 0; i < buffers; i++) {
    at = Math.ceil(at / LINE) * LINE;
    const length = Number(data.readBigUInt64LE(HEADER + 8 * i));
    if (at + length > data.length) throw broken("a buffer is cut short");
    parts.buffers.push(new Uint8Array(data.buffer, data.byteOffset + at, length));
    at += length;
  }
  if (at !== data.length) throw broken("bytes are left over");
  return parts;
}

/** A value as it is written to shared memory: its length, and what stands where. Gaps are zero. */
export interface Layout {
  readonly size: number;
  readonly parts: readonly { readonly at: number; readonly data: Uint8Array }[];
}

/** Lays a value out. The parts share the memory of what was packed. */
export function lay({ meta, buffers, refs }: Packed): Layout {
  const head = Buffer.alloc(HEADER + 8 * buffers.length + REF * refs.length);
  MAGIC.copy(head);
  head.writeBigUInt64LE(BigInt(meta.length), 16);
  head.writeUInt32LE(buffers.length, 24);
  head.writeUInt32LE(refs.length, 28);
  const parts = [{ at: 0, data: head as Uint8Array }];
  let size = head.length;
  for (const [i, ref] of refs.entries()) head.set(ref, HEADER + 8 * buffers.length + REF * i);
  const add = (data: Uint8Array) => {
    if (data.length > 0) parts.push({ at: size, data });
    size += data.length;
  };
  add(meta);
  for (const [i, buffer] of buffers.entries()) {
    head.writeBigUInt64LE(BigInt(buffer.length), HEADER + 8 * i);
    size = Math.ceil(size / LINE) * LINE;
    add(buffer);
  }
  head.writeBigUInt64LE(BigInt(size), 8);
  return { size, parts };
}

/** Splits ids that lie one after the other. */
export function ids(joined: Uint8Array): Uint8Array[] {
  if (joined.length === 0) return [];
  return Array.from({ length: Math.floor(joined.length / REF) }, (_, i) => joined.subarray(REF * i, REF * (i + 1)));
}
