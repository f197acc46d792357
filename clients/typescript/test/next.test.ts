// These tests call the loader as a bundler does. next.check.ts runs Next.js itself.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { rebindImports, rewrite } from "../src/next/rewrite.js";
import { long } from "./framework.js";
import { project } from "./project.js";

test("a module that only calls tasks is not rewritten", () => {
  for (const source of [
    'import * as m from "mobula"; m.get(f.remote());',
    'import { actorPool, get as remote, type Remote } from "mobula";',
  ]) {
    assert.equal(rebindImports(source), source);
  }
});

test("a rewritten import keeps the numbers of the lines", () => {
  const source = 'import {\n  get, // reads\n  remote as task,\n} from "mobula";\nlast();';
  assert.notEqual(rebindImports(source), source);
  assert.equal(rebindImports(source).split("\n")[4], "last();");
});

test(
  "one worker runs each version of a module that the driver evaluates several times",
  long("it starts a program with a node and workers"),
  async (t) => {
    const source =
      'import { remote as task } from "mobula";\nimport { n } from "./n.mjs";\nexport const read = task("read", () => n);';
    const { directory, sh } = project(t, {
      "package.json": '{ "sideEffects": false }',
      "tasks.mjs": source,
      "main.mjs": `import * as mobula from "mobula";
      await mobula.init({ numCpus: 1 });
      for (const chunk of ["./1.mjs", "./2.mjs", "./1.mjs?again"]) console.log(await mobula.get((await import(chunk)).read.remote()));`,
    });
    const watched = new Set<string>();
    const context = {
      resourcePath: join(directory, "tasks.mjs"),
      rootContext: directory,
      getOptions: () => ({ distDir: ".next" }),
      addDependency: (file: string) => void watched.add(file),
    };
    for (const n of [1, 2]) {
      writeFileSync(join(directory, "n.mjs"), `export const n = ${n};`);
      writeFileSync(join(directory, `${n}.mjs`), await rewrite(context, source));
    }
    assert.ok(watched.has(join(directory, "n.mjs")));
    assert.equal(await sh("node main.mjs", { FORCE_COLOR: "0" }), "1\n2\n1\n");
  },
);
