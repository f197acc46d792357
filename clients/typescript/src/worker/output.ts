import { running } from "../task.js";

/** The prefix of a line that names the source of the following output. Nodes and drivers recognize it. */
const MARK = "\x1e\x1emobula-source ";
const NAME_CHARACTERS = 200;

/** Tells the driver which function or actor prints each line. `actor` returns the name of the actor in this process. */
export function nameOutput(actor: () => string): void {
  for (const stream of [process.stdout, process.stderr]) {
    const write = stream.write.bind(stream) as (chunk: string | Uint8Array, ...rest: unknown[]) => boolean;
    let named = "";
    let atLineStart = true;
    stream.write = ((chunk: string | Uint8Array, ...rest: unknown[]) => {
      const name = actor() || shortName(running()?.context.function ?? "");
      if (atLineStart && name !== named) {
        named = name;
        write(`${MARK}${name.replaceAll("\n", " ").slice(0, NAME_CHARACTERS)}\n`);
      }
      if (chunk.length > 0) atLineStart = chunk.at(-1) === "\n" || chunk.at(-1) === 10;
      return write(chunk, ...rest);
    }) as typeof stream.write;
  }
}

/** Returns the last part of a function's name. */
export function shortName(name: string): string {
  return name.slice(name.lastIndexOf("#") + 1);
}
