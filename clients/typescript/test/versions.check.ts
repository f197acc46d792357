import assert from "node:assert/strict";
import { test } from "node:test";

import { emptyProject, PACKAGE } from "./project.js";

// dependencies.check.ts installs the package beside each version of TypeScript.
test("the packed client and that of a git URL accept any TypeScript, and depend on no unpublished package", async (t) => {
  const { sh } = emptyProject(t, {});
  await sh(`node "${PACKAGE}/pack.js" .`);
  for (const command of ["tar -xzOf mobula-[0-9]*.tgz package/package.json", `cat "${PACKAGE}/../../package.json"`]) {
    const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(await sh(command));
    assert.equal(peerDependencies.typescript, "*");
    assert.doesNotMatch(
      Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }).join(),
      /mobula/,
    );
  }
});
