import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Finder } from "../src/worker/find.js";
import { mayWaitFor } from "../src/worker/imports.js";
import { ModuleLoad } from "../src/worker/module-load.js";
import { project } from "./project.js";

const IMPORT = 'import * as mobula from "mobula";';
const INIT = "await mobula.init();";

test("a slow import resumes a paused module only if it imports that module", async (t) => {
  const { directory } = project(t, {
    "shared.mjs": "export const one = 1;",
    "paused.mjs": `${IMPORT} import "./shared.mjs"; ${INIT}`,
    "unrelated.mjs": 'import "./shared.mjs"; await new Promise(() => {});',
    "dependent.mjs": 'import "./paused.mjs";',
  });
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const paused = new ModuleLoad(false);
  let isResumed = false;
  void paused.init().then(() => (isResumed = true));
  const neverEnds = () => new Promise<object>(() => {});
  const finder = new Finder(neverEnds, "", new Map([[join(directory, "paused.mjs"), paused]]));
  const isResumedBy = async (name: string) => {
    void finder.lookUp(join(directory, name), "f");
    t.mock.timers.runAll();
    await setImmediate();
    return isResumed;
  };
  assert.equal(await isResumedBy("unrelated.mjs"), false);
  assert.equal(await isResumedBy("dependent.mjs"), true);
});

test("a module may wait for another one if they share a module that awaits, or if an import cannot be followed", (t) => {
  const { directory } = project(t, {
    "setup.mjs": `${IMPORT} ${INIT}`,
    "paused.mjs": 'import "./setup.mjs";',
    "sibling.mjs": 'export * from "./setup.mjs";',
    "computed.mjs": 'await import("./setup.mjs".trim());',
    "alias.mjs": 'import "#setup";',
    "unrelated.mjs": `${IMPORT} await import("node:fs");`,
  });
  const waits = (name: string) => mayWaitFor(`${directory}/${name}.mjs`, `${directory}/paused.mjs`);
  assert.deepEqual(["sibling", "computed", "alias", "unrelated"].filter(waits), ["sibling", "computed", "alias"]);
});
