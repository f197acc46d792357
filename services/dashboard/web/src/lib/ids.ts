// The JSON of protobuf has ids in base64. People, addresses and the command line have them in hexadecimal.

/** Decodes a `bytes` field. */
export function bytesOf(base64: string | undefined): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(base64 ?? ""), (char) => char.charCodeAt(0));
}

/** Converts an id from base64 to hexadecimal. */
export function hex(base64: string | undefined): string {
  return Array.from(bytesOf(base64), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Converts an id from hexadecimal to base64. The result is empty if the text is not an id of 16 or 20 bytes. */
export function base64(id: string): string {
  if (!/^([0-9a-f]{32}|[0-9a-f]{40})$/i.test(id)) return "";
  return btoa(id.replace(/../g, (pair) => String.fromCharCode(Number.parseInt(pair, 16))));
}

/**
 * Shortens a hexadecimal id. The ids that one client creates share their beginning and end in a counter, so both ends
 * are kept.
 */
export function short(id: string): string {
  if (id.length === 40) return `${short(id.slice(0, 32))}.${Number.parseInt(id.slice(32), 16)}`;
  return id.length > 12 ? `${id.slice(0, 6)}…${id.slice(-5)}` : id;
}

/** Turns the hexadecimal ids of an address into the fields of a request, and leaves out the empty ones. */
export function idFields<K extends string>(ids: Record<K, string>): Partial<Record<K, string>> {
  // An id that is malformed must not vanish, or the list would look filtered and not be. The node refuses a single
  // byte.
  const fields = Object.entries<string>(ids).flatMap(([name, id]) => (id ? [[name, base64(id) || "AA=="]] : []));
  return Object.fromEntries(fields);
}
