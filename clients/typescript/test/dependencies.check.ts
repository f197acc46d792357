import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { long } from "./framework.js";
import { emptyProject, PACKAGE } from "./project.js";
import { useBeside } from "./versions.js";

const LONG = long("it installs the package beside other versions of its dependencies");
const manifest = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
// The peer typescript allows any version, because npm enforces the range of an optional peer even in a project that
// never runs the generator.
const ranges = Object.entries({ ...manifest.dependencies, ...manifest.peerDependencies }).filter(
  ([name]) => name !== "typescript",
);
const newest = ranges.map(([name, range]) => `${name}@${range}`);
const lowest = newest.map((text) => text.replace(/@(\^|~|>=)(\S+).*/, "@$2"));

test("the lowest version of each dependency works", LONG, (t) =>
  useBeside(t, [...lowest, "typescript@5.0.2", "@types/node@20.11.0"]),
);

for (const version of ["5", "6", "7.0", "7"]) {
  test(`the newest versions work with TypeScript ${version}`, LONG, (t) =>
    useBeside(t, [...newest, `typescript@${version}`, "@types/node@20"]),
  );
}

test("the package can be installed beside TypeScript 4, and only the generator refuses it", LONG, async (t) => {
  const { sh } = emptyProject(t, { "package.json": "{}" });
  await sh(`node "${PACKAGE}/pack.js" .; npm install typescript@4; npm install --prefer-offline mobula-*.tgz`);
  await assert.rejects(sh("node_modules/.bin/mobula-gen tools.ts"), {
    code: 3,
    stderr: /version 5 to 7, but this project has version 4\./,
  });
});
