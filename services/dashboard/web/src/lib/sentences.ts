// The parts of a problem. A sentence is a list of texts and links, so that no name is ever parsed as markup.

export type Phrase = string | { text: string; href: string };

export interface Problem {
  severity: "bad" | "warn";
  title: string;
  sentence: Phrase[];
  /** When it began or last happened, Unix time in nanoseconds. It is 0 for "now", and NaN if it is not known. */
  unixNs: number;
}

/** Ends a text with a full stop, unless it is empty or has one. */
export function period(text: string | undefined): string {
  return text && !/[.…?!]$/.test(text) ? `${text}.` : (text ?? "");
}

export function firstLine(text: unknown): string {
  return String(text ?? "").split("\n")[0] ?? "";
}
