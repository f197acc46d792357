import type { ChildProcess } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";

import type { API, Project } from "typescript/sync";

import { type ClassicApi, classicCompiler } from "./classic.js";
import type { Flags } from "./types.js";

/** The installed TypeScript compiler, whichever version it has. */
export interface Compiler {
  readonly flags: Flags;
  /** Returns the project of the file at an absolute path. */
  open(path: string): Project | undefined;
  close(): void;
}

/** What the compiler's API calls differently in 7.0. */
interface Earlier {
  updateSnapshot: API["createSnapshot"];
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

/**
 * Starts the compiler's process, and makes the API end it with SIGKILL.
 * That process shares our standard error, and sometimes prints "context canceled" after the usual SIGTERM.
 */
function startApi(ts: typeof import("typescript/sync")): API {
  function endSilently(message: unknown): void {
    const child = (message as { process: ChildProcess }).process;
    child.kill = child.kill.bind(child, "SIGKILL");
  }
  subscribe("child_process", endSilently);
  try {
    return new ts.API({ cwd: process.cwd() });
  } finally {
    unsubscribe("child_process", endSilently);
  }
}

function nativeCompiler(ts: typeof import("typescript/sync")): Compiler {
  const api = startApi(ts);
  function open(path: string): Project | undefined {
    const opened = { openFiles: [path] };
    const snapshot = "createSnapshot" in api ? api.createSnapshot(opened) : (api as Earlier).updateSnapshot(opened);
    return snapshot.getDefaultProjectForFile(path);
  }
  return { flags: ts, open, close: () => api.close() };
}
