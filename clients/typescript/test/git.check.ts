import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

import { long } from "./framework.js";
import { emptyProject, PACKAGE } from "./project.js";

// npm clones the last commit, and builds both the package and the mobula program in the clone.
test(
  "the package can be installed from a git URL",
  long("it builds the package and the mobula program in a clone"),
  async (t) => {
    const { sh } = emptyProject(t, {
      "package.json": "{}",
      "main.mjs": `import * as mobula from "mobula";
      const square = mobula.remote("square", (x) => x * x);
      await mobula.init({ numCpus: 1 });
      console.log(await mobula.get(square.remote(7)));`,
    });
    await sh(`npm install "git+${pathToFileURL(join(PACKAGE, "..", ".."))}#$(git -C "${PACKAGE}" rev-parse HEAD)"`);
    assert.equal(await sh(`PATH= "${process.execPath}" main.mjs`, { MOBULA_BINARY: "" }), "49\n");
  },
);
