import { test } from "node:test";

import { useBeside } from "./versions.js";

// versions.slow.ts has the other versions.
test("a project with TypeScript 5 can use the package", (t) => useBeside(t, ["typescript@5.9.3", "@types/node@20.19.0", "@opentelemetry/api@1.9.0"]));
