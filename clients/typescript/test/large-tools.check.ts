// tools.check.ts has the tools that are quick to install.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { long } from "./framework.js";
import { emptyProject, PACKAGE } from "./project.js";

const LONG = long("it installs a large tool");
const MOBULA_BINARY = join(PACKAGE, "..", "..", "bin", "mobula");
const INSTALL = `node "${PACKAGE}/pack.js" .; npm install --silent --ignore-scripts --legacy-peer-deps mobula-[0-9]*.tgz`;

const JEST_FILES = {
  "tsconfig.json": JSON.stringify({ compilerOptions: { paths: { "@helper": ["./helper.ts"] } } }),
  "jest.config.js":
    'module.exports = { transform: { "\\\\.ts$": "./transform.js" }, moduleNameMapper: { "^@helper$": "<rootDir>/helper.ts" } };',
  "transform.js":
    'exports.process = (code) => require("esbuild").transformSync(code, { loader: "ts", format: "cjs" });',
  "helper.ts": `import * as mobula from "mobula";
    export const task = (name: string, code: mobula.AnyFunction) => mobula.remote(name, code);`,
  "tools.ts": `import { task } from "@helper";
    export const echo = task("echo", (value: unknown) => value);`,
  "plain.js": 'exports.square = require("mobula").remote("square", (x) => x * x);',
  "plain.test.js": `const mobula = require("mobula");
    const { square } = require("./plain.js");
    afterAll(() => mobula.shutdown());
    test("a task runs", async () => {
      await mobula.init({ numCpus: 1 });
      expect(await square.call(7)).toBe(49);
    });`,
  "tools.test.ts": `import { expect, test } from "@jest/globals";
    import * as mobula from "mobula";
    import { echo } from "./tools";
    const fail = mobula.remote("fail", () => Promise.reject(new Error("no")));
    beforeAll(() => mobula.init({ numCpus: 1 }));
    afterAll(() => mobula.shutdown());
    test("values and errors have the classes of the test", async () => {
      const value = { list: [new Date(1)], map: new Map([[1, new Set([2])]]), numbers: new Float64Array(2), bytes: Buffer.from("a") };
      expect(await echo.call(value)).toStrictEqual(value);
      expect(await echo.call(structuredClone({ map: value.map }))).toStrictEqual({ map: value.map });
      expect(await echo.call("x".repeat(1 << 20))).toHaveLength(1 << 20);
      await expect(fail.call()).rejects.toThrow(mobula.TaskError);
      expect(await mobula.listNodes()).toHaveLength(1);
    });`,
};

for (const jest of ["29.7.0", "30.2.0"]) {
  test(`Jest ${jest} runs tasks of JavaScript modules, of TypeScript modules and of the test file`, LONG, async (t) => {
    const { sh } = emptyProject(t, { ...JEST_FILES, "package.json": JSON.stringify({ devDependencies: { jest } }) });
    await sh(INSTALL);
    assert.match(
      await sh("node_modules/.bin/jest --runInBand --no-color --testTimeout 120000 2>&1", { MOBULA_BINARY }),
      /Tests: +2 passed/,
    );
  });
}

test("bundles of webpack compile without warnings, and run without node_modules", LONG, async (t) => {
  const { sh } = emptyProject(t, {
    "package.json": JSON.stringify({ devDependencies: { webpack: "5.102.1" } }),
    "app.mjs": `import * as mobula from "mobula";
      const factor = mobula.setup("factor", (n) => n);
      const scale = mobula.remote("scale", (x) => x * factor.get());
      await mobula.init({ numCpus: 1, setup: factor.with(7) });
      console.log(await scale.call(7), (await mobula.listNodes()).length);`,
    "build.cjs": `const configs = ["production", "development"].map((mode) => {
        return { mode, target: "node", entry: "./app.mjs", output: { path: __dirname + "/" + mode, filename: "app.cjs" } };
      });
      require("webpack")(configs, (error, stats) => console.log(error ?? stats.toString({ all: false, errors: true, warnings: true })));`,
  });
  await sh(INSTALL);
  assert.equal((await sh("node build.cjs")).trim(), "");
  assert.equal(
    await sh("rm -r node_modules; node production/app.cjs; node development/app.cjs", {
      MOBULA_BINARY,
      FORCE_COLOR: "0",
    }),
    "49 1\n49 1\n",
  );
});
