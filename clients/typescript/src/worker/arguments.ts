import { fitDescribed } from "../declared.js";
import type { Session } from "../session.js";
import type { Packed } from "../values/write.js";
import type { Resolved } from "./messages.js";

/** Calls `use` with a new copy of the value of an argument that was a ref. The object is held until `use` returns. */
export async function readResolved<T>(
  session: Session,
  { value, objectId }: Resolved,
  use: (packed: Packed) => T,
): Promise<T> {
  if (value.length > 0) return use(await session.read(value));
  const entry = session.refer(objectId); // it did not fit the frame
  try {
    await session.until("value", entry, {});
    return use(await session.read(entry.value ?? value));
  } finally {
    session.release(entry);
  }
}

/** Puts the value of a ref in its place among the arguments. */
export function resolveAt(args: unknown[], position: number, value: unknown): void {
  const type = args[position]; // of a ref from a generated stub
  args[position] = typeof type === "string" ? fitDescribed(type, value) : value;
}

/** Turns the trailing keyword arguments into one object, as is usual in JavaScript. */
export function withKeywords(args: unknown[], keywords: readonly string[]): unknown[] {
  if (keywords.length === 0) return args;
  const named = args.splice(args.length - keywords.length);
  return [...args, Object.fromEntries(keywords.map((name, i) => [name, named[i]]))];
}
