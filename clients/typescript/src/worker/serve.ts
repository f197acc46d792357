import { setSession } from "../calls.js";
import { Role as Roles } from "../gen/mobula/v1/session_pb.js";
import { Language } from "../gen/mobula/v1/task_pb.js";
import { reportMetrics } from "../metrics-report.js";
import { BUILD, checkVersion, PROTOCOL_VERSION } from "../node.js";
import { RESULT_WINDOW, Session } from "../session.js";
import { closeTracing, openTracing } from "../tracing.js";
import type { Finder } from "./find.js";
import { nameOutput, shortName } from "./output.js";
import { WorkerSetup } from "./setup.js";
import { containStrays } from "./strays.js";
import type { Role } from "./takeover.js";
import { Worker } from "./worker.js";

/**
 * Opens the session of a worker, and runs the tasks that its node sends until the process exits. `setup` is the value
 * of SETUP_VARIABLE.
 */
export async function serveNode(role: Role, finder: Finder, setup: string): Promise<void> {
  checkVersion(process.version); // This node may have another Node.js than the driver.
  const connection = { socket: role.socket, secret: role.secret, owned: false, ended: async () => {} };
  const hello = {
    protocolVersion: PROTOCOL_VERSION,
    build: BUILD,
    role: Roles.WORKER,
    secret: role.secret,
    pid: process.pid,
    language: Language.TYPESCRIPT,
    languageVersion: process.version,
    workingDir: process.cwd(),
    workerId: role.worker,
    readsFiles: true,
    usesPermits: true,
    reportsStarts: true,
    resultCreditBytes: BigInt(RESULT_WINDOW),
    cleansUp: true,
  };
  const early: Parameters<Worker["take"]>[] = [];
  let worker: Worker | undefined;
  const session = await Session.open(connection, hello, {
    work: (kind, payload) => (worker ? worker.take(kind, payload) : early.push([kind, payload])),
    itemCredit: (bytes) => worker?.streamCredit.grant(bytes),
    // A worker exits when its node does. If the node has not asked for that, the actor is not disposed of, because it
    // may already run elsewhere.
    ended: () => worker?.isEnding || closeTracing().finally(() => process.exit(0)),
  });
  await openTracing({ node: session.welcome.nodeId, job: session.welcome.jobId, worker: role.worker });
  reportMetrics(session.welcome.address, role.worker);
  setSession(session);
  worker = new Worker(session, finder, setup ? new WorkerSetup(setup, (name) => finder.find(name)) : undefined);
  containStrays(worker);
  nameOutput(() => shortName(worker?.actorClass ?? ""));
  process.on("SIGTERM", () => worker?.end());
  for (const frame of early) worker.take(...frame);
}
