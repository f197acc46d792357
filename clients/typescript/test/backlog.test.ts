import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { joinNode } from "../src/node.js";

const skip = process.platform !== "linux" && "other systems report a full backlog as a refused connection";

test("clients wait for a node whose listen backlog is full", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
  writeFileSync(join(directory, "token"), "00");
  const server = createServer((socket) => socket.destroy()).listen({ path: join(directory, "node.sock"), backlog: 1 });
  t.after(() => {
    server.close();
    rmSync(directory, { recursive: true });
  });
  await once(server, "listening");
  // The server shares this thread, so it accepts nothing until all clients have tried once.
  await assert.doesNotReject(
    Promise.all(Array.from({ length: 10 }, async () => (await joinNode(directory)).socket.destroy())),
  );
});
