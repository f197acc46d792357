import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { findProgram } from "../src/node.js";

/** The program of tests/framework/cutproxy, which `make remote-test` builds. */
const CUT_PROXY = fileURLToPath(new URL("../../../../bin/cutproxy", import.meta.url));

/** A node that remote drivers can connect to. */
export interface Gateway {
  /** The host and the port. */
  readonly host: string;
  readonly token: string;
  readonly stop: () => void;
}

/** Runs `mobula up` with further flags in a working directory. */
export function startGateway(cwd: string, flags: readonly string[]): Gateway {
  const home = mkdtempSync(join(tmpdir(), "mobula-test-"));
  const directory = join(home, "node");
  const env = { ...process.env, XDG_STATE_HOME: home, XDG_RUNTIME_DIR: home, MOBULA_ADDRESS: "", RAY_ADDRESS: "", RAY_AUTH_TOKEN: "" };
  execFileSync(findProgram(), ["up", "-d", "--dir", directory, "--dashboard-port", "0", ...flags], { cwd, env });
  const { url, token } = JSON.parse(readFileSync(join(directory, "http-api.json"), "utf8")) as { url: string; token: string };
  const stop = () => {
    execFileSync(findProgram(), ["down", "--address", directory], { cwd: home, env });
    rmSync(home, { recursive: true, force: true });
  };
  return { host: new URL(url).host, token, stop };
}

/** Starts a proxy that cuts and delays the connections to a host, and returns its host and port. It exits with this process. */
export async function startCutProxy(target: string): Promise<string> {
  const flags = ["-target", target, "-cut-bytes", "4000000", "-cut-every", "300ms", "-delay", "1ms"];
  const proxy = spawn(CUT_PROXY, flags, { stdio: ["pipe", "pipe", "inherit"] });
  await once(proxy, "spawn");
  const [line] = await once(proxy.stdout, "data");
  for (const handle of [proxy, proxy.stdin as Socket, proxy.stdout as Socket]) handle.unref();
  return String(line).trim();
}
