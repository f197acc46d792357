import assert from "node:assert/strict";
import { test } from "node:test";

import { Contract } from "../src/contract.js";
import * as mobula from "../src/index.js";
import { unpack, unpackPortable } from "../src/values/read.js";
import { pack, packPortable } from "../src/values/write.js";

// tests/languages sends random codecs and unions through real programs. These tests cover the refusals, and what that
// test does not draw.

const noRefs = () => assert.fail("the value has no refs");

class Box {
  constructor(public content: unknown) {}
}

mobula.codec("URL", URL, { encode: String, decode: (text) => new URL(text) });
mobula.codec("Box", Box, {
  encode: ({ content }) => (content === "unsendable" ? assert.fail("no encoding") : content),
  decode: (content) => (content === "unreadable" ? assert.fail("no decoding") : new Box(content)),
});

test("an instance keeps its class and its identity, and other languages see what its codec returns", () => {
  const url = new URL("https://example.com/a");
  const packed = pack([url, url, new Box(url)]);
  const [first, second, box] = unpack(packed, noRefs) as [URL, URL, Box];
  assert.ok(
    first instanceof URL && first.href === url.href && first === second && box instanceof Box && box.content === first,
  );
  assert.deepEqual(unpackPortable(packed, noRefs), Array(3).fill(url.href));
  assert.equal(
    pack(new Box(new Float64Array(1000))).buffers.length,
    3,
    "the array, the JavaScript form and its marker",
  );
});

test("a codec that fails, is missing or meets a cycle is reported", () => {
  const cycle = new Box(null);
  cycle.content = [cycle];
  assert.throws(() => pack(cycle), /break the cycle/);
  assert.throws(
    () => pack({ box: new Box("unsendable") }),
    /value.box is a Box, which cannot be sent: its codec has failed: no encoding/,
  );
  assert.throws(
    () => unpack(pack(new Box("unreadable")), noRefs),
    /the codec Box cannot decode the value: no decoding/,
  );
  const packed = pack(new Box(1));
  const form = Buffer.from(packed.buffers[0] as Uint8Array);
  form.write("Bag", form.indexOf("Box"));
  assert.throws(
    () => unpack({ ...packed, buffers: [form, ...packed.buffers.slice(1)] }, noRefs),
    /needs the codec Bag/,
  );
});

test("a codec is refused if its name or its class is taken", () => {
  const functions = { encode: () => 0, decode: () => assert.fail() };
  assert.throws(() => mobula.codec("URL", class Other {}, functions), /already declared for URL/);
  assert.throws(() => mobula.codec("Link", URL, functions), /already has the codec URL/);
  assert.throws(() => mobula.codec("Date", Date, functions), /sent in the same way in all programs/);
});

test("each refusal says what can be done", () => {
  const advice: [unknown, RegExp][] = [
    [new URLSearchParams(), /mobula.codec\("URLSearchParams", URLSearchParams/],
    [new (class Crate extends Box {})(1), /mobula.codec\("Crate"/],
    [Promise.resolve(), /await it/],
    [new Set(), /send an array/],
    [[].values(), /send its items in an array/],
    [Object.create({}), /send a plain object/],
    [{ run() {} }, /a copy of its holder without it/],
  ];
  for (const [value, wanted] of advice) assert.throws(() => packPortable(value), wanted);
});

test("a stub converts and checks the case that a tag names", () => {
  const { structure, discriminated } = mobula.stubs;
  const circle = structure<{ outerRadius: number }>({ outerRadius: "outer_radius" });
  const shape = discriminated({ name: "shapeType", sent: "shape_type", cases: { "a circle": () => circle } });
  assert.deepEqual(shape.read({ ShapeType: "a circle", outer_radius: 1 }), { shapeType: "a circle", outerRadius: 1 });
  assert.deepEqual(shape.write?.({ shapeType: "a circle", outerRadius: 1 } as never), {
    shape_type: "a circle",
    outer_radius: 1,
  });
  assert.throws(() => shape.read({ shape_type: "toString" }), /one of a circle was declared/);
  const check = new Contract("draw(s Shape)\nShape{shape_type=a+circle Circle}\nCircle{outer_radius float}").checker(
    "draw",
  );
  check([{ shape_type: "a circle", outer_radius: 1 }]);
  assert.throws(() => check([{ shape_type: "a circle" }]), /s.outer_radius is missing/);
  assert.throws(() => check([{ shape_type: "square" }]), /s.shape_type is square, where one of a circle is declared/);
});
