// The fields of a thrown error, such as `code`, travel in the payload of its ErrorLink. Only TypeScript reads them.
import { sizeOf } from "../wire.js";
import { javascriptForm, MARKER } from "./javascript.js";
import { errorFields, Parts, writeJavaScript } from "./javascript-write.js";
import { unpack } from "./read.js";
import type { Packed } from "./write.js";

// for one error: the 32 errors of a chain must fit a frame together with their messages
export const FIELDS_BYTES = 8 << 10; // limits.md: typescriptErrorFields

/**
 * Packs the fields of what was thrown, after those of `first`; undefined if there are none. Fields that are too large
 * or cannot be sent are left out.
 */
export function packErrorFields(thrown: unknown, first: object = {}): Packed | undefined {
  if (typeof thrown !== "object" || thrown === null || Array.isArray(thrown) || ArrayBuffer.isView(thrown))
    return undefined;
  let fields = {};
  let packed: Packed | undefined;
  for (const name of [...Object.keys(first), ...errorFields(thrown)]) {
    try {
      const more = { ...fields, [name]: Reflect.get(Object.hasOwn(first, name) ? first : thrown, name) };
      const parts = new Parts();
      const form = writeJavaScript(more, parts, () => undefined, "error");
      const candidate = { meta: Uint8Array.of(0xc0), buffers: [...parts.buffers, form, MARKER], refs: [] };
      if (sizeOf(candidate) <= FIELDS_BYTES) [fields, packed] = [more, candidate];
    } catch {
      // The error is reported without this field.
    }
  }
  return packed;
}

/** Gives an error the fields that `packErrorFields` has packed. It ignores the payloads of other languages. */
export function restoreErrorFields(error: Error, payload: Pick<Packed, "meta" | "buffers">): void {
  if (!javascriptForm(payload.buffers)) return;
  const fields = unpack(
    { meta: payload.meta, buffers: payload.buffers.map((b) => new Uint8Array(b)), refs: [] },
    () => null,
  );
  Object.defineProperties(error, Object.getOwnPropertyDescriptors(fields));
}
