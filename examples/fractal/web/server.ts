/**
 * A web server that shows the Mandelbrot set. Go tasks draw each picture in pieces, on all CPUs of the cluster.
 * Start it as ../README.md describes, and open this address:
 *
 *     http://127.0.0.1:8080/?x=-0.745&y=0.113&width=0.01
 */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import * as mobula from "mobula";
import { draw, type View } from "./fractal.js";

const PIECES = 16; // A picture has enough pieces that no CPU is idle for long while the last piece is drawn.

/** Returns the view that the query string of a request describes. */
function viewOf(request: IncomingMessage): View {
  const query = new URL(request.url ?? "/", "http://localhost").searchParams;
  const number = (name: string, fallback: number) => Number(query.get(name) ?? fallback);
  return {
    x: number("x", -0.5),
    y: number("y", 0),
    width: number("width", 3),
    columns: number("columns", 800),
    rows: number("rows", 600),
  };
}

/** Draws a picture with Go tasks. Aborting the signal cancels the tasks. */
async function picture(view: View, signal: AbortSignal): Promise<Buffer> {
  const call = draw.options({ signal });
  const rows = (piece: number) => ((piece * view.rows) / PIECES) | 0;
  const pieces = Array.from({ length: PIECES }, (_, piece) => call.remote(view, rows(piece), rows(piece + 1)));
  return bitmap(view, await mobula.get(pieces));
}

/** Encodes rows of grey pixels, ordered from top to bottom, as a BMP file. */
function bitmap({ columns, rows }: View, pieces: readonly Uint8Array[]): Buffer {
  const [head, line] = [54 + 4 * 256, Math.ceil(columns / 4) * 4];
  const file = Buffer.alloc(head + line * rows);
  file.write("BM");
  file.writeUInt32LE(file.length, 2);
  file.writeUInt32LE(head, 10);
  file.writeUInt32LE(40, 14);
  file.writeInt32LE(columns, 18);
  file.writeInt32LE(-rows, 22); // a negative height means that the top row comes first
  file.writeUInt16LE(1, 26);
  file.writeUInt16LE(8, 28); // bits per pixel
  for (let grey = 0; grey < 256; grey++) file.fill(grey, 54 + 4 * grey, 57 + 4 * grey);
  const pixels = Buffer.concat(pieces);
  for (let row = 0; row < rows; row++) pixels.copy(file, head + row * line, row * columns, (row + 1) * columns);
  return file;
}

async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const cancel = new AbortController();
  response.once("close", () => cancel.abort());
  try {
    const file = await picture(viewOf(request), cancel.signal);
    response.writeHead(200, { "content-type": "image/bmp" }).end(file);
  } catch (error) {
    if (cancel.signal.aborted) return;
    const badRequest = error instanceof mobula.TaskError; // the Go task has rejected the view
    response
      .writeHead(badRequest ? 400 : 500, { "content-type": "text/plain" })
      .end(`${error instanceof Error ? error.message : error}\n`);
  }
}

mobula.stubs.goProgram(process.env.FRACTAL ?? "./fractal");
await mobula.init();
const server = createServer((request, response) => void answer(request, response));
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => {
  console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
});
process.once("SIGTERM", () => server.close(() => mobula.shutdown()));
