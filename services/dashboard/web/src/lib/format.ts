/** A number as the JSON of protobuf has it: a string if it has 64 bits, and absent if it is zero. */
export type Numeric = string | number | undefined;

/** The fixed-point units of one CPU, one GPU or one custom resource. */
const UNITS = 10_000;

const exact = new Intl.NumberFormat("en-US");
const rounded = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const compacted = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3, notation: "compact" });

export function num(value: Numeric): number {
  return Number(value ?? 0);
}

export function sum<T>(rows: readonly T[] | undefined, of: (row: T) => Numeric): number {
  return (rows ?? []).reduce((total, row) => total + num(of(row)), 0);
}

/** Formats a count exactly. */
export function count(value: Numeric): string {
  return exact.format(num(value));
}

/** Formats a measurement with three significant digits. */
export function figure(value: Numeric): string {
  return (Math.abs(num(value)) >= 10_000 ? compacted : rounded).format(num(value));
}

export function plural(value: Numeric, noun: string, nouns = `${noun}s`): string {
  return `${count(value)} ${num(value) === 1 ? noun : nouns}`;
}

export function percent(share: number): string {
  return `${(share * 100).toFixed(share >= 0.0005 && share < 0.1 ? 1 : 0)}%`;
}

export function size(bytes: Numeric): string {
  let value = num(bytes);
  for (const unit of ["B", "KiB", "MiB", "GiB", "TiB"]) {
    if (Math.abs(value) < 1000) return `${rounded.format(value)} ${unit}`;
    value /= 1024;
  }
  return `${rounded.format(value)} PiB`;
}

export function duration(nanoseconds: Numeric): string {
  const ns = Math.max(0, num(nanoseconds));
  if (ns === 0) return "0 s";
  if (ns < 999.5e3) return `${rounded.format(ns / 1e3)} µs`;
  if (ns < 999.5e6) return `${rounded.format(ns / 1e6)} ms`;
  if (ns < 10e9) return `${rounded.format(ns / 1e9)} s`;
  const seconds = Math.floor(ns / 1e9);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds / 60) % 60} min`;
  return `${Math.floor(seconds / 86_400)} d ${Math.floor(seconds / 3600) % 24} h`;
}

/** Formats the local time of day of a Unix time in nanoseconds. */
export function timeOfDay(unixNs: Numeric): string {
  return new Date(num(unixNs) / 1e6).toLocaleTimeString("en-GB");
}

/** Formats a Unix time in nanoseconds, with its date unless that is today. */
export function time(unixNs: Numeric): string {
  if (!num(unixNs)) return "";
  const date = new Date(num(unixNs) / 1e6);
  // Sweden writes dates as ISO 8601 does.
  return date.toDateString() === new Date().toDateString() ? timeOfDay(unixNs) : date.toLocaleString("sv-SE");
}

/** Formats an amount of a resource. Memory is in bytes, and all others are in fixed-point units. */
export function amount(resource: string, units: Numeric): string {
  return resource.endsWith("memory") ? size(units) : exact.format(num(units) / UNITS);
}

/** Formats a demand for resources, such as "2 CPU, 1 GPU". */
export function resources(demand: Record<string, Numeric> | undefined): string {
  return Object.entries(demand ?? {})
    .filter(([, units]) => num(units) > 0)
    .map(([name, units]) => `${amount(name, units)} ${name}`)
    .join(", ");
}

/** Turns the name of an enum value into words: ERROR_KIND_OUT_OF_MEMORY becomes "out of memory". */
export function words(value: string | undefined): string {
  return (value ?? "")
    .replace(/^(.*?(STATE|STATUS|KIND|TYPE|STRATEGY|SEVERITY|SOURCE|REASON|LANGUAGE))_/, "")
    .replace("UNSPECIFIED", "")
    .replaceAll("_", " ")
    .toLowerCase();
}

export function language(value: string | undefined): string {
  return { go: "Go", python: "Python", typescript: "TypeScript" }[words(value)] ?? "";
}

/**
 * Shortens the name of a function or class: it drops Go's import path, Python's main module, and the private modules of
 * the libraries.
 */
export function shortName(name: string | undefined): string {
  return (name ?? "")
    .replace(/^([\w.~-]+\/)+(?=[\w-]+\.)/, "")
    .replace(/^(__main__|mobula\.\w+\._\w+|ray(\.\w+)*?\._(internal|private)(\._?[a-z]\w*)*)\./, "");
}

/** Shortens "dir/file:line" to "file:line". */
export function shortSite(site: string | undefined): string {
  return (site ?? "").replace(/^\S*\//, "");
}

/** Shortens the names and the absolute paths in a sentence or a command line. */
export function shortText(text: string | undefined): string {
  return (text ?? "")
    .replaceAll("__main__.", "")
    .replace(/(?<=^|\s)\/\S+\/(?=[\w.-]+(\.(py|go|js|ts)\b|:\d))|^\/\S+\//g, "");
}

/** Quotes a word for a POSIX shell, so that a copied command cannot run what a name contains. */
export function shellWord(word: string): string {
  return /^[\w./:=,@+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

export function labels(pairs: Record<string, string> | undefined): string {
  return Object.entries(pairs ?? {})
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");
}

/** Turns values into the flags of a command, and leaves out the empty ones. */
export function flags(values: Record<string, string | undefined>): string[] {
  return Object.entries(values).flatMap(([flag, value]) => (value ? [`--${flag}`, value] : []));
}

/** Returns the number of a task's attempt, and the reason for its extra attempt if it has had one. */
export function attempt(task: { attempt?: number; speculation?: string }): string {
  const reason = task.speculation?.replace("SPECULATION_REASON_", "").replace("_", " ").toLowerCase();
  return reason ? `${task.attempt} (${reason})` : String(task.attempt ?? "");
}
