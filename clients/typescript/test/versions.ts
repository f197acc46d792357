import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { emptyProject, PACKAGE } from "./project.js";

const STUBS = "../../codegen/testdata/languages";

const PROGRAM = `import { trace } from "@opentelemetry/api";
  import * as mobula from "mobula";
  import { Counter } from "./schemas/tools.js";
  import { context } from "./traced.js";
  await mobula.init({ numCpus: 1 });
  await trace.getTracer("test").startActiveSpan("order", async (span) => {
    const total: number = await mobula.get(Counter.remote(1).add.remote(2));
    console.log(total, (await mobula.get(context.remote())).traceId === span.spanContext().traceId);
  });`;

/** Reads a file of this package, whose imports then refer to the installed package. */
function read(name: string): string {
  return readFileSync(join(PACKAGE, name), "utf8").replace(/"(\.\.\/)+src\/index\.js"/, '"mobula"');
}

/** Returns the TypeScript stubs that the generator's tests expect, by file name. */
function stubs(): Record<string, string> {
  const files = readdirSync(join(PACKAGE, STUBS)).flatMap((name) => {
    const section = /^-- typescript --\n([\s\S]*?)(?=^-- |$(?![\s\S]))/m.exec(read(join(STUBS, name)))?.[1];
    return section ? [[`test/stubs/${name}.ts`, section]] : [];
  });
  assert.notEqual(files.length, 0);
  return Object.fromEntries(files);
}

/**
 * Installs the packed packages into a project that has these packages. It then compiles programs and stubs, runs one
 * program, and runs the generator.
 */
export async function useBeside(t: TestContext, packages: readonly string[]): Promise<void> {
  const copied = [
    "test/types.ts",
    "test/traced.ts",
    "test/schemas/tools.ts",
    "test/schemas/refused.ts",
    "test/schemas/money.ts",
  ];
  const compilerOptions = {
    target: "es2022",
    module: "nodenext",
    types: ["node"],
    strict: true,
    rootDir: "test",
    outDir: "out",
  };
  const { sh } = emptyProject(t, {
    "package.json": JSON.stringify({ type: "module" }),
    "tsconfig.json": JSON.stringify({ compilerOptions, include: ["test"] }),
    "test/main.ts": PROGRAM,
    "loose.ts": read("test/schemas/tools.ts"),
    ...Object.fromEntries(copied.map((name) => [name, read(name)])),
    ...stubs(),
  });
  await sh(
    `node "${PACKAGE}/pack.js" .; npm install --save-dev --save-exact '${packages.join("' '")}'; npm install --prefer-offline mobula-*.tgz`,
  );

  // Before TypeScript 5.7, @bufbuild/protobuf needs skipLibCheck. That option is off here, because it would also hide
  // errors in this package's types.
  const errors = await sh("node_modules/.bin/tsc || true");
  assert.equal(errors.replace(/^node_modules\/@bufbuild\/.*'Uint8Array' is not generic\.\n/gm, ""), "");
  assert.equal(await sh("node out/main.js", { MOBULA_BINARY: "" }), "3 true\n");

  const generate = (args: string) => sh(`node_modules/.bin/mobula-gen ${args}`);
  const schema = read("test/schemas/tools.json");
  assert.equal(await generate("test/schemas/tools.ts"), schema.replace("./tools.js", "./out/schemas/tools.js"));
  assert.equal(await generate("--module ./tools.js loose.ts"), schema);
  await assert.rejects(generate("test/schemas/refused.ts nowhere.ts"), {
    code: 2,
    stderr: read("test/schemas/refused.txt"),
  });
}
