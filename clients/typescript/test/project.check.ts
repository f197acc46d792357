import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import * as mobula from "../src/index.js";
import { installPackage } from "./cluster.js";

const home = realpathSync(mkdtempSync(join(tmpdir(), "mobula-project-")));
const project = join(home, "app");
let cluster: mobula.TestCluster;

const MAIN = `
import * as mobula from "mobula";
import { existsSync } from "node:fs";
import { word } from "greeting";

const inner = mobula.remote("inner", () => word);
const look = mobula.remote("look", async () => [process.cwd(), await mobula.get(inner.remote()), existsSync("secret.txt")]);

if (process.argv[2] !== "local") process.execPath = "/no/such/node"; // as on a machine that has Node.js elsewhere
await mobula.init({ address: process.argv[2], project: { directory: ".", exclude: ["secret.txt"] } });
const calls = process.argv.slice(3).map((nodeId) => look.options(nodeId ? { scheduling: { nodeId } } : {}).remote());
if (process.argv[2] === "local") calls.push(mobula.pythonFunction("os", "getcwd").remote());
console.log(JSON.stringify(await mobula.get(calls).catch((error) => [error.code, error.message])));
`;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(home, path)), { recursive: true });
  writeFileSync(join(home, path), text);
}

async function run(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd: project, timeout: 240_000 })).stdout;
}

async function runMain(...nodes: readonly mobula.TestNode[]): Promise<unknown[]> {
  return JSON.parse(await run(process.execPath, "main.js", cluster.address, ...nodes.map(({ id }) => id)));
}

before(async () => {
  Object.assign(process.env, {
    npm_config_offline: "true",
    npm_config_cache: join(home, "cache"),
    npm_config_update_notifier: "false",
  });
  write("package/package.json", '{ "name": "greeting", "version": "1.0.0", "type": "module", "main": "index.js" }');
  write("package/index.js", 'export const word = "from the lock file";');
  write(
    "app/package.json",
    JSON.stringify({ type: "module", dependencies: { mobula: "file:vendor/mobula", greeting: "file:greeting.tgz" } }),
  );
  write("app/main.js", MAIN);
  write("app/secret.txt", "");
  installPackage(join(project, "vendor", "mobula"));
  await run("tar", "-czf", "greeting.tgz", "-C", home, "package");
  await run("npm", "install", "--no-audit", "--no-fund");
  write("app/node_modules/greeting/index.js", 'export const word = "changed on the driver";');
  cluster = await mobula.startCluster([{}, {}]);
});
after(async () => {
  await cluster?.stop();
  rmSync(home, { recursive: true, force: true });
});

test("each node installs the packages of the lock file once, and its workers run in that copy", async () => {
  const results = await runMain(...cluster.nodes);
  const copies = cluster.nodes.map(({ address }) => {
    const installed = realpathSync(join(address, "runtime", ".npm"));
    return readdirSync(installed).map((name) => join(installed, name));
  });
  assert.deepEqual(
    results,
    copies.map((copy) => [...copy, "from the lock file", false]),
  );
  write("app/secret.txt", "An excluded file does not change the project.");
  assert.deepEqual(await runMain(...cluster.nodes.slice(0, 1)), results.slice(0, 1));
});

test("a node that the program starts installs the project too, and Python workers start in the snapshot", async () => {
  const printed = await run(process.execPath, "main.js", "local", "");
  assert.match(printed, /\.npm\/([0-9a-f]{32})","from the lock file",false\],"[^"]*\/runtime\/\1"/);
});

test("tasks fail with npm's error if the installation fails", async () => {
  rmSync(join(project, "greeting.tgz"));
  rmSync(join(home, "cache"), { recursive: true });
  const [code, message] = await runMain(...cluster.nodes.slice(0, 1));
  assert.equal(code, "RUNTIME_ENV");
  assert.match(String(message), /ENOENT[\s\S]*npm ci failed/);
});

test("a project that other machines could not install is refused", async () => {
  const directory = join(home, "package");
  await assert.rejects(mobula.init({ project: { directory } }), {
    code: "RUNTIME_ENV",
    message: /has no package-lock.json/,
  });
  write(
    "package/package-lock.json",
    JSON.stringify({ packages: { "node_modules/near": { resolved: "../near", link: true } } }),
  );
  await assert.rejects(mobula.init({ project: { directory } }), {
    code: "RUNTIME_ENV",
    message: /from \.\.\/near, which is outside the project/,
  });
});
