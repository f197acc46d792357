import type { LogLineJson, SearchLogsRequestJson } from "../gen/mobula/v1/inspect_pb";
import type { LogFileJson } from "../gen/mobula/v1/state_pb";
import { CLUSTER } from "../source/methods";
import type { Source } from "../source/source";
import { download } from "./download";
import { num, size } from "./format";
import { bytesOf, hex } from "./ids";

/** A download is gathered in the browser's memory, so it stops at this size. */
const DOWNLOAD_BYTES = 128 << 20;
const CUT = `[The download stops here, at ${size(DOWNLOAD_BYTES)}. Use mobula logs for the rest.]\n`;

/** Returns a line as a terminal would leave it: without color codes, and with only the last state of a progress bar. */
export function plainText(line: LogLineJson): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: a terminal's codes begin with the escape character.
  return (line.text ?? "").replace(/\x1b\[[0-9;?]*[A-Za-z]/g, "").replace(/^.*\r(?=.)/s, "");
}

/** Saves all lines that match a search. */
export async function downloadSearch(source: Source, search: SearchLogsRequestJson): Promise<void> {
  const parts: string[] = [];
  const missing = new Set<string>();
  let bytes = 0;
  let cursor = "";
  for (let more = true; more && bytes < DOWNLOAD_BYTES;) {
    const answer = await source.call("SearchLogs", { ...search, limit: 10_000, cursor });
    const part = (answer.lines ?? []).map(
      (line) =>
        `${new Date(num(line.unixNs) / 1e6).toISOString()} ${hex(line.nodeId).slice(0, 8)} ${line.pid} ${line.text ?? ""}\n`,
    );
    parts.push(part.join(""));
    bytes += parts.at(-1)?.length ?? 0;
    for (const node of answer.coverage?.missing ?? [])
      missing.add(`[Lines of node ${hex(node.nodeId)} are missing: ${node.reason}]\n`);
    if (answer.more && !source.live) parts.unshift("[The record has only the last lines of the log.]\n");
    more = source.live && Boolean(answer.more) && answer.cursor !== cursor;
    cursor = answer.cursor ?? "";
  }
  download("mobula.log", [...parts, ...missing, bytes < DOWNLOAD_BYTES ? "" : CUT]);
}

/** Saves a file of a node's directory of logs. */
export async function downloadFile(source: Source, { name = "", nodeId = "" }: LogFileJson): Promise<void> {
  const parts: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  let offset = "0";
  for (let more = true; more && bytes < DOWNLOAD_BYTES;) {
    const answer = await source.call("ReadLog", { ...CLUSTER, name, nodeId, offset });
    parts.push(bytesOf(answer.data));
    bytes += parts.at(-1)?.length ?? 0;
    more = !answer.end && Boolean(answer.data);
    offset = answer.nextOffset ?? "0";
  }
  download(name, [...parts, bytes < DOWNLOAD_BYTES ? "" : CUT]);
}
