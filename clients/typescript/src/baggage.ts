// The W3C form of OpenTelemetry's baggage.
import type { Baggage, BaggageEntry } from "@opentelemetry/api";

const BYTES_MAX = 8192;
const ENTRIES_MAX = 64;
const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/;

/**
 * Returns the header of a baggage. It leaves out the entries that do not fit, and those whose keys the standard does
 * not allow.
 */
export function encodeBaggage(baggage: Baggage | undefined): string {
  const kept: string[] = [];
  let room = BYTES_MAX + 1;
  for (const [key, { value }] of baggage?.getAllEntries() ?? []) {
    // The buffer replaces lone surrogates, which would throw.
    const entry = `${key}=${encodeURIComponent(Buffer.from(String(value)).toString())}`;
    if (!TOKEN.test(key) || entry.length >= room || kept.length === ENTRIES_MAX) continue;
    kept.push(entry);
    room -= entry.length + 1;
  }
  return kept.join(",");
}

/** Returns the well-formed entries of a header, without their properties. */
export function decodeBaggage(header: string): Record<string, BaggageEntry> {
  const entries: [string, BaggageEntry][] = [];
  for (const entry of header.split(",")) {
    const [, key = "", value = ""] = /^([^=]*)=([^;]*)/.exec(entry) ?? [];
    try {
      if (TOKEN.test(key)) entries.push([key, { value: decodeURIComponent(value) }]);
    } catch {
      // Malformed baggage must not fail a task.
    }
  }
  return Object.fromEntries(entries);
}
