// A ref or a stream has no value that JSON could hold. To throw would break programs that merely log one, so the
// mistake is shown in two other ways.

const WARNINGS = 100; // further places are not reported
const warned = new Set<string>();

/**
 * Warns once for each place in the program, and returns the text that stands for a ref or a stream in JSON. `toJSON` is
 * the calling method.
 */
export function misplacedInJson(what: string, advice: string, toJSON: () => unknown): string {
  if (warned.size < WARNINGS) {
    const place = { stack: "" };
    Error.captureStackTrace(place, toJSON);
    const detail = String(place.stack).split("\n").slice(1).join("\n");
    if (!warned.has(what + detail))
      process.emitWarning(`a ${what} was converted to JSON without its value: ${advice}`, {
        type: "MobulaWarning",
        detail,
      });
    warned.add(what + detail);
  }
  return `[mobula.${what}: ${advice}]`;
}
