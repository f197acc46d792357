import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setMaxListeners } from "node:events";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { promisify } from "node:util";

import * as mobula from "../src/index.js";
import { installPackage } from "./cluster.js";
import { long } from "./framework.js";
import { type Gateway, startGateway } from "./gateway.js";

const home = realpathSync(mkdtempSync(join(tmpdir(), "mobula-test-")));
const project = join(home, "app");
let gateway: Gateway;

const MAIN = `
import { existsSync } from "node:fs";
import * as mobula from "mobula";

const Worker = mobula.actor("Worker", class {
  look() {
    console.log("printed on the node");
    const { NODE_SECRET = "unset", COLOUR } = process.env;
    return { directory: process.cwd(), hook: globalThis.hook, files: [".env", "node_modules/stray"].filter(existsSync), variables: [NODE_SECRET, COLOUR] };
  }
  *blocks(first) {
    yield* [first, first.map((n) => n + 1)];
  }
});

await mobula.init({ workerEnv: { COLOUR: "blue" } });
const worker = Worker.remote();
const seen = await mobula.get(worker.look.remote());
const blocks = [];
for await (const block of worker.blocks.stream(new Uint8Array(3_000_001).fill(7))) blocks.push([block.length, block[0], block.at(-1)]);
console.error(JSON.stringify({ ...seen, blocks, actors: (await mobula.listActors()).length }));
`;

before(async () => {
  Object.assign(process.env, {
    MOBULA_ADDRESS: "",
    RAY_ADDRESS: "",
    NO_PROXY: "*",
    npm_config_offline: "true",
    npm_config_cache: join(home, "cache"),
  });
  gateway = await startGateway(home, [
    "--cpus",
    "1",
    "--store-bytes",
    String(64 << 20),
    "--spill-bytes",
    String(64 << 20),
  ]);
  process.env.RAY_AUTH_TOKEN = gateway.token;
  process.env.TMPDIR = home; // A relay that is killed leaves its directory behind.
  process.chdir(home);
});
afterEach(() => mobula.shutdown());
after(async () => {
  await gateway?.node.run("down");
  rmSync(home, { recursive: true, force: true });
});

test(
  "a remote driver sends its project, but neither its packages, its hidden files nor its environment",
  long("it installs a project twice"),
  async () => {
    installPackage(join(project, "vendor", "mobula"));
    const manifest = JSON.stringify({ type: "module", dependencies: { mobula: "file:vendor/mobula" } });
    const files = {
      "package.json": manifest,
      "main.js": MAIN,
      "hook.js": "globalThis.hook = import.meta.url;",
      ".env": "",
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
    const env = {
      ...process.env,
      MOBULA_ADDRESS: `mobula://${gateway.host}`,
      NODE_SECRET: "of the laptop",
      NODE_NO_WARNINGS: "1",
    };
    const run = (program: string, ...args: string[]) =>
      promisify(execFile)(program, args, { cwd: project, env, timeout: 240_000 });
    await run("npm", "install", "--no-audit", "--no-fund", "--no-update-notifier");
    mkdirSync(join(project, "node_modules", "stray"));

    const { stdout, stderr } = await run(process.execPath, "--import", join(project, "hook.js"), "main.js");
    const { directory, hook, ...seen } = JSON.parse(/^\{.*/m.exec(stderr)?.[0] ?? stderr);
    assert.match(directory, /\/\.npm\/[0-9a-f]{32}$/);
    assert.equal(hook, `file://${directory}/hook.js`);
    const blocks = [7, 8].map((n) => [3_000_001, n, n]);
    assert.deepEqual(seen, { files: [], variables: ["unset", "blue"], blocks, actors: 1 });
    assert.match(stdout, /pid=\d+\) printed on the node/);
  },
);

test("more values than there are connections go both ways, and an aborted download harms no other", async () => {
  const cluster = await mobula.init({ address: `ray://${gateway.host}`, project: false });
  const values = Array.from({ length: 40 }, (_, i) => new Uint8Array(200_000).fill(i));
  const refs = await Promise.all(values.map((value) => mobula.put(value)));
  assert.deepEqual(await Promise.all(refs.map((ref) => mobula.get(ref))), values);
  const controller = new AbortController();
  setMaxListeners(refs.length, controller.signal);
  const aborted = refs.map((ref) =>
    assert.rejects(mobula.get(ref, { signal: controller.signal }), { name: "AbortError" }),
  );
  controller.abort();
  await Promise.all(aborted);
  assert.deepEqual(await mobula.get(refs), values);
  await assert.rejects(mobula.put(new Uint8Array(65 << 20)), { code: "STORE_FULL" });

  process.kill(cluster.nodePid, "SIGKILL");
  await assert.rejects(mobula.get(mobula.pythonFunction("time", "sleep").options({ numCpus: 2 }).remote(1)), {
    code: "NODE_LOST",
  });
});

test("init says why it cannot become a remote driver", async (t) => {
  const address = `mobula://${gateway.host}`;
  await assert.rejects(mobula.init({ address }), { code: "RUNTIME_ENV", message: /has no package-lock.json/ });
  await assert.rejects(mobula.init({ address, metricsPort: 0 }), { code: "INVALID_ARGUMENT" });
  t.after(() => Object.assign(process.env, { RAY_ADDRESS: "", RAY_AUTH_TOKEN: gateway.token }));
  Object.assign(process.env, { RAY_ADDRESS: `ray://${gateway.host}`, RAY_AUTH_TOKEN: "wrong" });
  await assert.rejects(mobula.init(), { code: "PERMISSION_DENIED" });
});

test("a program starts its own node, with a warning, if RAY_ADDRESS names a server that is not Mobula's", async (t) => {
  const server = createServer((_, response) => response.writeHead(404).end());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = `ray://127.0.0.1:${(server.address() as { port: number }).port}`;
  process.env.RAY_ADDRESS = address;
  t.after(() => {
    process.env.RAY_ADDRESS = "";
    server.close();
  });
  const warn = t.mock.method(process, "emitWarning", () => {});
  await assert.rejects(mobula.init({ address }), { code: "UNAVAILABLE" });
  await mobula.init({ numCpus: 0 });
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /starts its own node, because RAY_ADDRESS/);
});
