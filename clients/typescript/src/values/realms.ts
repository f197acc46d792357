// A vm context has its own Object, Map and other built-in classes, which `instanceof` does not recognize. Jest runs
// each test file in such a context, while the modules of Node.js return values of the main one.

import { types } from "node:util";

/** Returns a test that asks V8 only about the objects of other contexts, because that is slower than `instanceof`. */
function inAnyRealm<T extends object>(
  own: abstract new (...args: never[]) => T,
  check: (value: object) => boolean,
): (value: unknown) => value is T {
  return (value): value is T =>
    value instanceof own || (!(value instanceof Object) && typeof value === "object" && value !== null && check(value));
}

export const isMap = inAnyRealm<Map<unknown, unknown>>(Map, types.isMap);
export const isSet = inAnyRealm<Set<unknown>>(Set, types.isSet);
export const isDate = inAnyRealm<Date>(Date, types.isDate);
export const isRegExp = inAnyRealm<RegExp>(RegExp, types.isRegExp);
export const isError = inAnyRealm<Error>(Error, types.isNativeError);
export const isBytes = inAnyRealm<Uint8Array>(Uint8Array, types.isUint8Array);

/** Reports whether an object has no class. */
export function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === Object.prototype || prototype === null) return true;
  return Object.getPrototypeOf(prototype) === null && prototype.constructor?.name === "Object";
}
