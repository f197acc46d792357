import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import * as mobula from "../src/index.js";
import { unpack, unpackPortable } from "../src/values/read.js";
import { type Packed, pack, packPortable } from "../src/values/write.js";
import { arbitrary, fingerprint } from "./arbitrary.js";
import { testNode } from "./cluster.js";
import { echo, fail, first, yields } from "./echo.js";
import { size } from "./framework.js";

const noRefs = () => assert.fail("the value has no refs");
const copied = ({ meta, buffers, refs }: Packed) => ({ meta, buffers: buffers.map((b) => new Uint8Array(b)), refs });
const roundTrip = (value: unknown) => unpack(copied(pack(value)), noRefs);

const SEEDS = size(600, 3000);

before(() => testNode());
after(() => mobula.shutdown());

test("a value is read as structuredClone copies it, and its portable form is unchanged", () => {
  let portables = 0;
  for (let seed = 0; seed < SEEDS; seed++) {
    const value = arbitrary(seed);
    assert.deepEqual(fingerprint(roundTrip(value)), fingerprint(structuredClone(value)), `seed ${seed}`);
    const both = pack(value);
    let portable: Packed;
    try {
      portable = packPortable(value);
    } catch (error) {
      assert.throws(
        () => unpackPortable(both, noRefs),
        { code: "BAD_VALUE", message: (error as Error).message.toWellFormed() },
        `seed ${seed}`,
      );
      continue;
    }
    portables++;
    assert.deepEqual(
      [both.meta, both.buffers.slice(0, portable.buffers.length)],
      [portable.meta, portable.buffers],
      `seed ${seed}`,
    );
  }
  assert.ok(portables > SEEDS / 6 && portables < (SEEDS * 5) / 6, `${portables} values were portable`);
});

test("that holds for arguments, results, refs and streams", async () => {
  for (let seed = 0; seed < size(20, 100); seed++) {
    const value = seed % 20 === 0 ? [arbitrary(seed), new Float64Array(150_000).fill(seed)] : arbitrary(seed);
    const ref = await mobula.put(value);
    const got = await mobula.get([ref, echo.remote(value), echo.remote(ref), echo.remote(echo.remote(value))]);
    for await (const item of yields.stream(value)) got.push(item);
    assert.deepEqual(got.map(fingerprint), Array(5).fill(fingerprint(structuredClone(value))), `seed ${seed}`);
  }
});

test("a damaged JavaScript form is refused, or read as some value", () => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const packed = copied(pack([undefined, arbitrary(seed)]));
    const form = packed.buffers.at(-2) as Uint8Array;
    form[seed % form.length] = seed % 31;
    try {
      unpack(packed, noRefs);
    } catch (error) {
      assert.equal((error as mobula.MobulaError).code, "BAD_VALUE", `seed ${seed}`);
    }
  }
});

test("Buffers, refs and the classes of this package keep their types", async () => {
  const values = [
    [
      Buffer.from("small"),
      Buffer.alloc(5000, 1),
      new mobula.Time(1, 2),
      new mobula.Duration(3n),
      new mobula.Complex(1, 2, 32),
    ],
    [new mobula.Tensor("float32", [1], new Uint8Array(4)), new mobula.ProtobufMessage("a.B", new Uint8Array(5000))],
  ].flat();
  for (const value of values)
    assert.deepEqual([roundTrip(value), roundTrip(new Set([value]))], [value, new Set([value])]);
  const [inner] = (await mobula.get(echo.remote(new Set([await mobula.put(7n)])))) as Set<mobula.Ref<bigint>>;
  assert.equal(await mobula.get(inner as mobula.Ref<bigint>), 7n);
});

test("plain data has no second form, and large data is sent once", () => {
  assert.equal(pack([1, "a", null, { a: [2.5], b: true }]).buffers.length, 0);
  const { buffers } = pack({ z: Buffer.alloc(1 << 20), a: "x".repeat(1 << 20) });
  assert.ok(buffers.reduce((sum, { length }) => sum + length, 0) < (2 << 20) + 100);
});

test("functions and instances of classes are refused with their place", () => {
  assert.throws(() => pack({ set: new Set([{ f: () => 1 }]) }), {
    code: "BAD_VALUE",
    message: /^value\.set\[0\]\.f is a function/,
  });
  assert.throws(() => pack([new URL("file:///")]), { code: "BAD_VALUE", message: /^value\[0\] is a URL/ });
});

test("errors keep the fields that can be sent", async () => {
  const shared = { id: 1n };
  const error = Object.assign(new TypeError("no"), { socket: { shared, close: () => {} }, code: "E_NO", shared });
  const read = roundTrip(error) as Error;
  assert.ok(read instanceof TypeError);
  assert.deepEqual({ ...read }, { code: "E_NO", shared });

  const failure = await mobula.get(fail.remote()).catch((thrown: unknown) => thrown);
  assert.ok(failure instanceof mobula.TaskError && failure.cause instanceof mobula.RemoteError);
  assert.deepEqual({ ...failure.cause }, { name: "Error", status: 404n });
  assert.equal((failure.cause.cause as NodeJS.ErrnoException).code, "ENOENT");
});

test("arguments and puts are captured at the call", async () => {
  for (const length of [100, 1_000_000]) {
    const samples = new Float64Array(length);
    const calls = [1, 2].map((n) => first.remote(samples.fill(n)));
    const puts = await Promise.all([3, 4].map((n) => mobula.put(samples.fill(n))));
    assert.deepEqual(await mobula.get([...calls, ...puts.map((ref) => first.remote(ref))]), [1, 2, 3, 4]);
  }
});

test("Python reads the portable form of a ref, and is never sent a value without one", async () => {
  const repr = mobula.pythonFunction("builtins", "repr");
  const value = { z: 1n, a: new Map([["k", undefined]]), b: Buffer.from("x"), left: undefined };
  assert.equal(await mobula.get(repr.remote(await mobula.put(value))), "{'a': {'k': None}, 'b': b'x', 'z': 1}");
  assert.throws(() => repr.remote(new Set()), { code: "BAD_VALUE", message: /args\[0\] is a Set/ });
  await assert.rejects(mobula.get(repr.remote(await mobula.put([new Set()]))), { message: /value\[0\] is a Set/ });
});
