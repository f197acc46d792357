import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { findProgram } from "../src/node.js";
import { NodeProcess } from "./framework.js";

/** The program of tests/framework/cutproxy, which `make remote-test` builds. */
const CUT_PROXY = fileURLToPath(new URL("../../../../bin/cutproxy", import.meta.url));

/** A node that remote drivers can connect to. */
export interface Gateway {
  /** The host and the port. */
  readonly host: string;
  readonly token: string;
  readonly node: NodeProcess;
}

/** Runs `mobula up` with further flags in a working directory. */
export async function startGateway(cwd: string, flags: readonly string[]): Promise<Gateway> {
  const node = await new NodeProcess(findProgram(), ["up", "--dashboard-port", "0", ...flags], { cwd }).ready();
  const { url, token } = JSON.parse(readFileSync(join(node.directory, "http-api.json"), "utf8")) as {
    url: string;
    token: string;
  };
  return { host: new URL(url).host, token, node };
}

/**
 * Starts a proxy that cuts and delays the connections to a host, and returns its host and port. It exits with this
 * process.
 */
export async function startCutProxy(target: string): Promise<string> {
  const flags = ["-target", target, "-cut-bytes", "4000000", "-cut-every", "300ms", "-delay", "1ms"];
  const proxy = spawn(CUT_PROXY, flags, { stdio: ["pipe", "pipe", "inherit"] });
  await once(proxy, "spawn");
  const [line] = await once(proxy.stdout, "data");
  for (const handle of [proxy, proxy.stdin as Socket, proxy.stdout as Socket]) handle.unref();
  return String(line).trim();
}
