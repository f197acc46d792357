import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { create } from "@bufbuild/protobuf";

import { TemplateKind, TemplateSchema } from "../src/gen/mobula/v1/task_pb.js";
import { schemaFile } from "../src/modules.js";
import type { Session } from "../src/session.js";
import { Contracts } from "../src/worker/contracts.js";
import type { Finder } from "../src/worker/find.js";

test("stubs that know a class from an earlier module are compared with the module of the running class", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "mobula-test-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [shop, carts] = [join(folder, "shop.js"), join(folder, "carts.js")];
  for (const module of [shop, carts]) {
    writeFileSync(module, "");
    writeFileSync(schemaFile(module), module);
  }
  const compared: string[] = [];
  const session = { query: ({ value }: { value: { schema: string } }) => compared.push(value.schema) };
  const contracts = new Contracts(session as unknown as Session, {} as Finder);
  contracts.serveActor(`${carts}#Cart`);
  const call = { kind: TemplateKind.METHOD, name: `${shop}#Cart.add`, contract: "Cart.add()" };
  await contracts.kept(create(TemplateSchema, call));
  assert.deepEqual(compared, [carts]);
});
