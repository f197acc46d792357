import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";

import { eventually, long } from "./framework.js";
import { emptyProject, PACKAGE } from "./project.js";

const GUIDE = readFileSync(join(PACKAGE, "..", "..", "docs", "typescript", "nextjs.md"), "utf8");
const NEXT = "node_modules/.bin/next";
const VARIABLES = { NEXT_TELEMETRY_DISABLED: "1", MOBULA_ADDRESS: "", MOBULA_BINARY: "" };
const DEPENDENCIES = {
  next: "16.5.3",
  react: "19",
  "react-dom": "19",
  typescript: "5",
  "@types/node": "26",
  "@types/react": "19",
};

const FILES = {
  ...Object.fromEntries([...GUIDE.matchAll(/```ts\n(\/\/ (\S+)[\s\S]*?)```/g)].map(([, text, file]) => [file, text])),
  "package.json": JSON.stringify({ dependencies: DEPENDENCIES }),
  "tsconfig.json": JSON.stringify({
    compilerOptions: { module: "esnext", moduleResolution: "bundler", paths: { "@/*": ["./*"] } },
  }),
  "lib/offset.ts": "export const offset = 100;",
  "lib/more.ts": `import "server-only";
    import { actor, get, remote as task } from "mobula";
    import { offset } from "@/lib/offset";
    import { square } from "./tasks";
    export const nested = task("nested", async (x: number) => offset + (await get(square.remote(x))));
    export const Greeter = actor("Greeter", class { greet(x: number) { return "hello " + x; } });`,
  "app/layout.tsx": "export default function Layout({ children }) { return <html><body>{children}</body></html>; }",
  "app/page.tsx": `import { get } from "mobula";
    import { Greeter, nested } from "@/lib/more";
    export const dynamic = "force-dynamic";
    export default async function Page() { return <p>{await get(Greeter.remote().greet.remote(nested.remote(4)))}</p>; }`,
  "app/inline/route.ts": `import * as mobula from "mobula";
    import { NextResponse } from "next/server";
    const square = mobula.remote("square", (x: number) => -x * x);
    export async function GET() { return NextResponse.json(await mobula.get(square.remote(5))); }`,
};

/** Starts a server that stops after the test, checks each route, and returns a function that reads a path. */
async function serveAndCheck(
  t: TestContext,
  cwd: string,
  command: string,
  variables = {},
): Promise<(path: string) => Promise<string>> {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address() as AddressInfo;
  probe.close();
  const env = { ...process.env, ...VARIABLES, ...variables, PORT: String(port), HOSTNAME: "127.0.0.1" };
  const server = spawn(process.execPath, command.split(" "), { cwd, env, detached: true, stdio: ["ignore", 2, 2] });
  const exited = once(server, "exit");
  t.after(async () => {
    process.kill(-(server.pid as number), "SIGKILL");
    await exited;
  });
  const read = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  await eventually(
    "the server answers",
    () =>
      read("/square?x=1").then(
        () => true,
        () => false,
      ),
    300_000,
  );
  assert.equal(await read("/square?x=3"), "9");
  assert.equal(await read("/inline"), "-25");
  assert.match(await read("/"), /<p>hello 116<\/p>/);
  return read;
}

test(
  "the tasks and actors of a Next.js application run",
  long("it installs Next.js, and builds an application"),
  async (t) => {
    const { directory, sh } = emptyProject(t, FILES);
    await sh(`node "${PACKAGE}/pack.js" .; npm install --silent mobula-*.tgz`);

    for (const bundler of ["turbopack", "webpack"]) {
      await t.test(`in next dev with ${bundler}, also after an edit`, async (t) => {
        const read = await serveAndCheck(t, directory, `${NEXT} dev --${bundler} -H 127.0.0.1`);
        const file = join(directory, "lib", "offset.ts");
        t.after(() => writeFileSync(file, FILES["lib/offset.ts"]));
        writeFileSync(file, "export const offset = 200;");
        await eventually("the workers run the new code", async () => (await read("/")).includes("<p>hello 216</p>"));
      });

      await t.test(`in a production build with ${bundler}`, async (t) => {
        await sh(`${NEXT} build --${bundler} >&2`, VARIABLES);
        await serveAndCheck(t, directory, `${NEXT} start -H 127.0.0.1`);
      });
    }

    await t.test("in a standalone build that was moved away from its sources", async (t) => {
      const config =
        'import { withMobula } from "mobula/next"; export default withMobula(() => ({ output: "standalone" }));';
      writeFileSync(join(directory, "next.config.ts"), config);
      await sh(`${NEXT} build >&2`, VARIABLES);
      const moved = emptyProject(t, {}).directory;
      cpSync(join(directory, ".next", "standalone"), moved, { recursive: true, verbatimSymlinks: true });
      await sh(`rm -rf .next app lib node_modules "${moved}/app" "${moved}/lib"`);
      await serveAndCheck(t, moved, "server.js", { MOBULA_BINARY: join(PACKAGE, "..", "..", "bin", "mobula") });
    });
  },
);
