import assert from "node:assert/strict";
import { test } from "node:test";

import * as mobula from "../src/index.js";
import { schemaFile } from "../src/modules.js";
import { long } from "./framework.js";
import { project } from "./project.js";

const IMPORT = 'import * as mobula from "mobula";';
const INIT = "await mobula.init({ numCpus: 1, logs: false });";

test("a module may define its functions after init, and workers do not repeat its calls", async (t) => {
  const { sh } = project(t, {
    "main.mjs": `${IMPORT}
      import { appendFileSync, readFileSync } from "node:fs";
      ${INIT}
      const note = mobula.remote("note", (text) => { appendFileSync("notes", text); return text + suffix; });
      const shared = await mobula.put("a");
      const first = note.remote(shared);
      const Counter = mobula.actor("Counter", class { n = 0; add() { return ++this.n; } });
      const counter = Counter.remote();
      const captures = mobula.remote("captures", () => mobula.get(counter.add.remote()));
      const suffix = await new Promise((resolve) => setImmediate(resolve, "!"));
      console.log(await mobula.get([first, counter.add.remote()]));
      appendFileSync("notes", "b");
      console.log(await mobula.get(captures.remote()).catch((error) => /pass it as an argument/.test(error.message)));
      const late = mobula.remote("late", () => 1);
      console.log(await mobula.get(late.remote()).catch((error) => /before the module first waits/.test(error.hint)));
      console.log(readFileSync("notes", "utf8"));`,
  });
  assert.equal(await sh("node main.mjs"), "[ 'a!', 1 ]\ntrue\ntrue\nab\n");
});

test(
  "a module whose functions come before init stops there in workers, and they see the program's arguments",
  long("it starts a program with a node and workers"),
  async (t) => {
    const { sh } = project(t, {
      "main.mjs": `${IMPORT}
      import { appendFileSync, readFileSync } from "node:fs";
      import { fileURLToPath } from "node:url";
      import { parseArgs } from "node:util";
      const { values, positionals } = parseArgs({ options: { rate: { type: "string" }, e: { type: "boolean", short: "e" } }, allowPositionals: true });
      const settings = mobula.remote("settings", () => [values.rate, values.e, ...positionals].join());
      if (process.argv[1] === fileURLToPath(import.meta.url)) appendFileSync("notes", "main ");
      ${INIT}
      appendFileSync("notes", "after");
      console.log(await mobula.get(settings.remote()), readFileSync("notes", "utf8"));`,
    });
    assert.equal(await sh("node main.mjs --rate 3 -e 'a b'"), "3,true,a b main after\n");
  },
);

test(
  "functions that a helper registers belong to the modules that call it",
  long("it starts a program with a node and workers"),
  async (t) => {
    const { sh } = project(t, {
      "helper.cjs": `exports.tasks = (mobula, all) => Object.entries(all).map(([name, code]) => mobula.remote(name, code));`,
      "a.mjs": `${IMPORT} import { tasks } from "./helper.cjs"; export const [run] = tasks(mobula, { run: () => "a" }); ${INIT}`,
      "b.mjs": `${IMPORT} import "./a.mjs"; import { tasks } from "./helper.cjs"; export const [run] = tasks(mobula, { run: () => "b" });`,
      "main.mjs": `${IMPORT} import * as a from "./a.mjs"; import * as b from "./b.mjs";
      console.log(await mobula.get(a.run.remote()), await mobula.get(b.run.remote()));`,
    });
    assert.equal(await sh("node main.mjs"), "a b\n");
  },
);

test(
  "null stays null for an optional parameter if the schema does not mark which types have it",
  long("it starts a program with a node and workers"),
  async (t) => {
    const functions = [{ id: "echo", name: "echo", parameters: [{ type: { kind: "KIND_STRING" }, optional: true }] }];
    const echo = "export const echo = (x) => String(x);";
    const { sh } = project(t, {
      "earlier.mjs": echo,
      [schemaFile("earlier.mjs")]: JSON.stringify({ functions }),
      "current.mjs": echo,
      [schemaFile("current.mjs")]: JSON.stringify({ functions, marksNull: true }),
      "main.mjs": `${IMPORT} ${INIT}
      console.log(...(await mobula.get(["./earlier.mjs", "./current.mjs"].map((file) => mobula.typescriptFunction(file, "echo").remote(null)))));`,
    });
    assert.equal(await sh("node main.mjs"), "null undefined\n");
  },
);

test(
  "a module may register a function that it exports after the program has read a result",
  long("it starts a program with a node and workers"),
  async (t) => {
    const { sh } = project(t, {
      "tasks.mjs": `${IMPORT} export const square = (x) => x * x; export const connect = () => mobula.remote("square", square);`,
      "main.mjs": `${IMPORT} import { connect } from "./tasks.mjs"; ${INIT}
      const x = await mobula.get(await mobula.put(3));
      console.log(await mobula.get(connect().remote(x)));`,
    });
    assert.equal(await sh("node main.mjs"), "9\n");
  },
);

test("two functions with one name are an error, and one function may be registered twice", () => {
  const code = () => 1;
  mobula.remote("twice", code);
  mobula.remote("twice", code, { numCpus: 2 });
  assert.throws(() => mobula.remote("twice", () => 1), {
    code: "ALREADY_EXISTS",
    message: /modules\.test\.js already has .* named twice/,
  });
  assert.throws(() => mobula.actor("twice", class {}), { code: "ALREADY_EXISTS" });
});

test(
  "the servers of a CommonJS program do not listen in its workers, and those of tasks do",
  long("it starts a program with a node and workers"),
  async (t) => {
    const { sh } = project(t, {
      "main.cjs": `const net = require("node:net"), { once } = require("node:events"), mobula = require("mobula");
      const serves = mobula.remote("serves", async () => {
        await once(net.createServer().listen("task.sock"), "listening");
        return [before.listening, after.listening];
      });
      const before = net.createServer().listen("before.sock");
      const ready = mobula.init({ numCpus: 1 });
      const after = net.createServer().listen("after.sock", async () => {
        await ready;
        const square = await defined;
        console.log(await mobula.get([serves.remote(), square.remote(3)]));
        before.close();
        after.close();
      });
      const defined = ready.then(() => mobula.remote("square", (x) => x * x));`,
    });
    assert.equal(await sh("node main.cjs"), "[ [ false, false ], 9 ]\n");
  },
);

test(
  "a task can start threads and child processes, also under a driver in another language",
  long("it starts a program with a node and workers"),
  async (t) => {
    const { sh } = project(t, {
      "thread.mjs": 'import { parentPort } from "node:worker_threads"; parentPort.postMessage("thread");',
      "child.mjs": 'process.send("child", () => process.disconnect());',
      "tools.mjs": `import { fork } from "node:child_process"; import { once } from "node:events"; import { Worker } from "node:worker_threads";
      export async function both() {
        const messages = await Promise.all([once(new Worker("./thread.mjs"), "message"), once(fork("./child.mjs"), "message")]);
        return [...messages.map(([text]) => text), typeof require].join();
      }`,
      "main.mjs": `${IMPORT} ${INIT} console.log(await mobula.get(mobula.typescriptFunction("./tools.mjs", "both").remote()));`,
      "main.py":
        'import mobula\nmobula.init(num_cpus=1)\nprint(mobula.get(mobula.typescript_function("./tools.mjs#both").remote()))\n',
    });
    assert.equal(await sh('node main.mjs; "$MOBULA_PYTHON" main.py'), "thread,child,undefined\n".repeat(2));
  },
);
