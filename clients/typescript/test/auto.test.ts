import assert from "node:assert/strict";
import { test } from "node:test";

import { long } from "./framework.js";
import { project } from "./project.js";

test(
  "auto finds the node of another program, and init without an address does not",
  long("it starts four programs"),
  async (t) => {
    const { directory, sh } = project(t, {
      "child.mjs": `import * as mobula from "mobula";
      const square = mobula.remote("square", (x) => x * x);
      const { nodeId } = await mobula.init({ address: process.argv[2] });
      console.log(nodeId === process.env.PARENT, await mobula.get(square.remote(3)));`,
      "parent.mjs": `import { execSync } from "node:child_process";
      import * as mobula from "mobula";
      process.env.PARENT = (await mobula.init({ numCpus: 1 })).nodeId;
      execSync("node child.mjs auto && node child.mjs && RAY_ADDRESS=auto node child.mjs", { stdio: "inherit" });`,
    });
    const machine = { XDG_STATE_HOME: directory, XDG_RUNTIME_DIR: directory, TMPDIR: directory, RAY_ADDRESS: "" };
    assert.equal(await sh("node parent.mjs", machine), "true 9\nfalse 9\nfalse 9\n");
  },
);
