import type { API, Project } from "typescript/unstable/sync";

import { type ClassicApi, classicCompiler } from "./classic.js";
import type { Flags } from "./types.js";

/** The installed TypeScript compiler, whichever version it has. */
export interface Compiler {
  readonly flags: Flags;
  /** Returns the project of the file at an absolute path. */
  open(path: string): Project | undefined;
  close(): void;
}

/** What the compiler's API calls differently from 7.1 on. */
interface Later {
  createSnapshot: API["updateSnapshot"];
}

/** Loads the compiler, which is an optional peer. Returns a message if it is missing or has an unsupported version. */
export async function loadCompiler(): Promise<Compiler | string> {
  const load = (name: string) => import(name).catch(() => undefined);
  // The first is its name from 7.1 on.
  const native = (await load("typescript/sync")) ?? (await load("typescript/unstable/sync"));
  if (native) return nativeCompiler(native);
  const classic: (ClassicApi & { version: string }) | undefined = (await load("typescript"))?.default;
  if (classic && /^[56]\./.test(classic.version)) return classicCompiler(classic);
  const found = classic ? `but this project has version ${classic.version}` : "which is not installed here";
  return `mobula-gen reads types with the package typescript, version 5 to 7, ${found}: npm install --save-dev typescript@7`;
}

function nativeCompiler(ts: typeof import("typescript/unstable/sync")): Compiler {
  const api = new ts.API({ cwd: process.cwd() });
  function open(path: string): Project | undefined {
    const opened = { openFiles: [path] };
    const snapshot =
      "createSnapshot" in api ? (api as unknown as Later).createSnapshot(opened) : api.updateSnapshot(opened);
    return snapshot.getDefaultProjectForFile(path);
  }
  return { flags: ts, open, close: () => api.close() };
}
