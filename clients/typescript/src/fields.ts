// Reads and writes protobuf messages field by field.

/** The most bytes of a tag and a number. */
export const FIELD_BYTES = 16;
export const NOTHING: Uint8Array = new Uint8Array();

/** Writes the fields of a message of which it is known how long it can be. */
export class Writer {
  readonly #data: Buffer;
  #at = 0;

  constructor(most: number) {
    this.#data = Buffer.allocUnsafe(most);
  }

  uint(field: number, n: number): void {
    if (n === 0) return;
    this.#varint(field << 3);
    this.#varint(n);
  }

  /** Writes bytes, or the first of them. */
  bytes(field: number, bytes: Uint8Array, length = bytes.length): void {
    this.#varint((field << 3) | 2);
    this.#varint(length);
    if (length > 100) this.#data.set(bytes, this.#at);
    else for (let i = 0; i < length; i++) this.#data[this.#at + i] = bytes[i] as number; // set takes longer to begin
    this.#at += length;
  }

  /** Writes a number as it was encoded elsewhere. */
  same(field: number, encoded: Uint8Array): void {
    this.#varint(field << 3);
    this.#data.set(encoded, this.#at);
    this.#at += encoded.length;
  }

  take(): Uint8Array {
    return this.#data.subarray(0, this.#at);
  }

  #varint(n: number): void {
    let rest = n;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.#data[this.#at++] = (rest % 0x80) | 0x80;
    this.#data[this.#at++] = rest;
  }
}

/** Reads the fields of a message one after another. */
export class Reader {
  field = 0;
  /** What the field says, if it is a number, or else bytes. Numbers count exactly up to 2^53. */
  number = 0;
  bytes: Uint8Array = NOTHING;
  readonly #data: Uint8Array;
  #at = 0;
  #from = 0; // where the number began

  constructor(data: Uint8Array) {
    this.#data = data;
  }

  /** Goes to the next field; false after the last. */
  next(): boolean {
    if (this.#at >= this.#data.length) return false;
    const tag = this.#varint();
    this.field = Math.floor(tag / 8);
    this.#from = this.#at;
    this.number = this.#varint();
    if (tag % 8 === 0) return true;
    if (tag % 8 !== 2 || this.#at + this.number > this.#data.length)
      throw new RangeError(`field ${this.field} of a message is malformed`);
    this.bytes = this.#data.subarray(this.#at, this.#at + this.number);
    this.#at += this.number;
    return true;
  }

  /** Reads all that is left as a packed list of numbers. */
  packed(): number[] {
    const numbers: number[] = [];
    while (this.#at < this.#data.length) numbers.push(this.#varint());
    return numbers;
  }

  /** The number that was read last, as it is encoded. */
  get encoded(): Uint8Array {
    return this.#data.subarray(this.#from, this.#at);
  }

  /** The bytes that were read last, as text. */
  get text(): string {
    return Buffer.from(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length).toString();
  }

  #varint(): number {
    let n = 0;
    for (let factor = 1; ; factor *= 0x80) {
      const byte = this.#data[this.#at++];
      if (byte === undefined || factor > 2 ** 63) throw new RangeError("a number in a message is malformed");
      n += (byte & 0x7f) * factor;
      if (byte < 0x80) return n;
    }
  }
}
