import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { emptyProject, PACKAGE } from "./project.js";

const FILES = {
  "package.json": JSON.stringify({ type: "module", devDependencies: { esbuild: "0.28.2", vitest: "4.1.12" } }),
  "vitest.config.ts":
    'export default { resolve: { alias: { "@helper": new URL("helper.ts", import.meta.url).pathname } } };',
  "tsconfig.json": JSON.stringify({ compilerOptions: { paths: { "@helper": ["./helper.ts"] } } }),
  "helper.ts": `import * as mobula from "mobula";
    export function task<F extends mobula.AnyFunction>(name: string, code: F) {
      return mobula.remote(name, code);
    }`,
  "tools.ts": `import * as mobula from "mobula";
    import { task } from "@helper";
    enum Power { Square = 2 }
    export const square = task("square", (x: number) => x ** Power.Square);
    export const nested = mobula.remote("nested", (x: number) => mobula.get(square.remote(x)));`,
  "main.ts": `import * as mobula from "mobula";
    import { parseArgs } from "node:util";
    import { nested } from "./tools.js";
    const { positionals } = parseArgs({ allowPositionals: true });
    async function main() {
      await mobula.init({ numCpus: 1 });
      const Argument = mobula.actor("Argument", class { read() { return positionals.join(); } });
      console.log(await mobula.get([nested.remote(3), Argument.remote().read.remote()]));
    }
    main();`,
  "tools.test.ts": `import * as mobula from "mobula";
    import { afterAll, beforeAll, expect, test } from "vitest";
    import { nested } from "./tools.js";
    const half = mobula.remote("half", (x: number) => x / 2);
    beforeAll(async () => void (await mobula.init({ numCpus: 1 })), 120_000);
    afterAll(() => mobula.shutdown(), 120_000);
    test("tasks run", { timeout: 120_000 }, async () => expect(await mobula.get(half.remote(nested.remote(4)))).toBe(8));`,
};

test("programs work with the usual tools", async (t) => {
  const { sh } = emptyProject(t, FILES);
  await sh(`npm install --silent --ignore-scripts --legacy-peer-deps; ln -s "${PACKAGE}" node_modules/mobula`);

  await t.test("vitest runs tasks of TypeScript modules and of the test file", async () => {
    assert.match(await sh("node_modules/.bin/vitest run --no-color"), /1 passed/);
  });

  await t.test("bundles of esbuild run in both formats, without node_modules", async () => {
    const bundle = "node_modules/.bin/esbuild main.ts --bundle --platform=node --log-level=warning";
    assert.equal(
      await sh(
        `${bundle} --format=esm --outfile=out/app.mjs 2>&1; ${bundle} --format=cjs --minify --outfile=out/app.cjs 2>&1`,
      ),
      "",
    );
    const MOBULA_BINARY = join(PACKAGE, "..", "..", "bin", "mobula");
    const printed = await sh("rm -r node_modules; node out/app.mjs esm; node out/app.cjs cjs", { MOBULA_BINARY });
    assert.equal(printed, "[ 9, 'esm' ]\n[ 9, 'cjs' ]\n");
  });
});

test("the package.json for git URLs agrees with the package's own", () => {
  const own = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
  const root = JSON.parse(
    readFileSync(join(PACKAGE, "..", "..", "package.json"), "utf8").replaceAll("clients/typescript/", ""),
  );
  for (const key of [
    "name",
    "version",
    "engines",
    "exports",
    "bin",
    "dependencies",
    "peerDependencies",
    "peerDependenciesMeta",
  ]) {
    assert.deepEqual(root[key], own[key], key);
  }
});
