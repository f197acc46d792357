// The front end of the search service: node dist/server.js DIRECTORY
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { fileURLToPath } from "node:url";
import * as mobula from "mobula";
import { indexDirectory } from "./engine.js";

/** A request may wait while another node loads the model. */
const REQUEST_MS = 60_000;

const path = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));
const page = readFileSync(path("../index.html"));

mobula.stubs.goProgram(path("search"));
await mobula.init({ namespace: "search", project: false, workerEnv: { PYTHONPATH: path("../..") } });
const search = await indexDirectory(process.argv[2] ?? ".");

/** Returns the status and the JSON body of a response. */
async function answer(url: URL, signal: AbortSignal): Promise<[number, unknown]> {
  if (url.pathname === "/health") {
    const state = mobula.connectionState();
    return [state === "connected" || state === "draining" ? 200 : 503, { state }];
  }
  if (url.pathname !== "/search") return [404, { error: "there is no such page" }];
  const query = url.searchParams.get("q")?.trim();
  if (!query) return [400, { error: "the parameter q is missing" }];
  return [200, await search(query, signal)];
}

async function handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
  if (request.url === "/")
    return void response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(page);
  const send = (status: number, body: unknown) =>
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  // The work is cancelled if the client leaves, or if it takes too long.
  const cancel = new AbortController();
  response.once("close", () => cancel.abort());
  const timer = setTimeout(() => cancel.abort(), REQUEST_MS);
  try {
    send(...(await answer(new URL(request.url ?? "/", "http://localhost"), cancel.signal)));
  } catch (error) {
    send(503, { error: String(error), code: error instanceof mobula.MobulaError ? error.code : undefined });
  } finally {
    clearTimeout(timer);
  }
}

const server = createServer((request, response) => void handle(request, response));
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => {
  console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
});
process.once("SIGTERM", () => server.close(() => mobula.shutdown()));
