import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

import { invalid, refuseUnknown } from "./options.js";

const DEFAULT_PORT = 8265;
const PORT_MAX = 65_535;

/** The options of `init` for the dashboard. */
export interface DashboardOptions {
  /**
   * Makes a node that `init` starts serve the dashboard, by default at 127.0.0.1:8265. If the port is taken or 0, the
   * node uses a free port. `init` prints a link that logs a browser in. A running node keeps its own dashboard.
   */
  readonly dashboard?: boolean | { readonly host?: string; readonly port?: number };
  /**
   * A directory in which a node that `init` starts keeps a record of the job, for `mobula dashboard DIR` and
   * `mobula report`.
   */
  readonly historyDir?: string;
}

/** The field Dashboard of Go's agent.Config. */
export interface DashboardSettings {
  readonly Serve: boolean;
  readonly Host: string;
  readonly Port: number;
  readonly HistoryDir: string;
}

/** Checks the options, and converts them for a node. */
export function dashboardSettings({ dashboard, historyDir }: DashboardOptions): DashboardSettings {
  const at = typeof dashboard === "object" && dashboard !== null ? dashboard : {};
  refuseUnknown(at, ["host", "port"]);
  const { host = "", port = DEFAULT_PORT } = at;
  if (!Number.isInteger(port) || port < 0 || port > PORT_MAX)
    throw invalid(`the dashboard's port is ${port}, but must be from 0 to ${PORT_MAX}`);
  return {
    Serve: Boolean(dashboard),
    Host: host,
    Port: port,
    HistoryDir: historyDir === undefined ? "" : resolve(historyDir),
  };
}

const directoryOf = (nodeAddress: string) => dirname(nodeAddress.replace(/^unix:/, ""));

/** Returns what the node at an address has written about its dashboard, or undefined if it serves none. */
export function readDashboard(nodeAddress: string): { url: string; announcement: string } | undefined {
  const path = join(directoryOf(nodeAddress), "dashboard.json");
  return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;
}

/** Prints how to log in. `owned` says whether this program has started the node. */
export function announceDashboard(nodeAddress: string, owned: boolean): void {
  const access = readDashboard(nodeAddress);
  const directory = directoryOf(nodeAddress);
  if (!access) process.stderr.write(`The node in ${directory} serves no dashboard.\n`);
  else if (owned) process.stderr.write(access.announcement);
  else
    process.stderr.write(
      `The running node serves the dashboard at ${access.url}. To log in, run: mobula dashboard --address ${directory}\n`,
    );
}

/** Prints where a remote driver's cluster has its dashboard, if that is known. */
export function announceRemoteDashboard(url: string | undefined): void {
  const where = url
    ? `The cluster serves the dashboard at ${url}.`
    : "The cluster keeps its own dashboard, on another port than that for ray://.";
  process.stderr.write(`${where} To log in, run \`mobula dashboard\` on the node's machine.\n`);
}
