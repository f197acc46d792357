import { type Actor, actorHandle, found, session, setSession } from "./calls.js";
import { connectStubs } from "./connect.js";
import { connectionState } from "./connection-state.js";
import {
  announceDashboard,
  announceRemoteDashboard,
  type DashboardOptions,
  dashboardSettings,
  readDashboard,
} from "./dashboard.js";
import { Driver, splitAddresses, wantsReconnection } from "./driver.js";
import { MobulaError } from "./errors.js";
import { FailureWatch, hasFailed } from "./failure-watch.js";
import { type Notice, Notice_Kind, Role } from "./gen/mobula/v1/session_pb.js";
import { Language } from "./gen/mobula/v1/task_pb.js";
import { GoSetup } from "./go-setup.js";
import { inTypeScript } from "./hints.js";
import { jobPriority, jobSpeculativeAttempts } from "./job-options.js";
import { environment, remoteWorkerArgs, SETUP_VARIABLE, workerArgs } from "./launch.js";
import { reportMetrics } from "./metrics-report.js";
import { names } from "./modules.js";
import {
  BUILD,
  checkVersion,
  chooseAddress,
  isRemote,
  joinNode,
  type NodeSettings,
  PROTOCOL_VERSION,
  startNode,
} from "./node.js";
import { unappliedOption } from "./numbers.js";
import { invalid, warnOfUnknown } from "./options.js";
import { type Project, readProject, readWorkingDirectory, sendProject } from "./project.js";
import { currentSession, getValue, type Held, heldBy, packFor, Ref, use } from "./refs.js";
import { joinRelay, reachCluster } from "./relay.js";
import { saveVariables } from "./replay/task-file.js";
import { countdown, RESULT_WINDOW, Session, type WaitOptions } from "./session.js";
import { ConfiguredSetup, checkSetup } from "./setup.js";
import type { Stream } from "./stream.js";
import { reportToSubmission, submissionVariables } from "./submission.js";
import { enterLoad, isWorker, loading, running } from "./task.js";
import { closeTracing, identifySpans, openTracing } from "./tracing.js";

/** The prefix of a line in which a Python worker names the function or actor that writes the following lines. */
const SOURCE = "\x1e\x1emobula-source ";

/** The options that give a node its resources, and those that make it serve or record something. */
const RESOURCE_OPTIONS: readonly string[] = [
  "numCpus",
  "numGpus",
  "memory",
  "resources",
  "storeBytes",
] satisfies (keyof InitOptions)[];
const SERVICE_OPTIONS: readonly string[] = ["metricsPort", "dashboard", "historyDir"] satisfies (keyof InitOptions)[];
/** The options that also apply to the later sessions of a driver. */
const JOB_OPTIONS: readonly string[] = [
  "workerEnv",
  "logs",
  "project",
  "priority",
  "setup",
  "goSetup",
] satisfies (keyof InitOptions)[];

/** How `init` finds a node, and the settings of the program's job. */
export interface InitOptions extends NodeSettings, DashboardOptions {
  /**
   * A node that runs on this machine: its directory or socket, the host:port of its cluster's head, or "auto" for the
   * only cluster on this machine. If there is no long-running node, "auto" means the node that another program has
   * started for itself. "local" starts a node. The default is MOBULA_ADDRESS, or else RAY_ADDRESS, or else "local".
   *
   * "mobula://host", "mobulas://host" (with TLS) and "ray://host:10001" make the program a remote driver of a cluster
   * on other machines. That needs a token in RAY_AUTH_TOKEN or ~/.ray/auth_token. The workers get none of this
   * machine's variables, except those of `workerEnv`. See also `project`.
   *
   * Several addresses of one cluster are separated by commas. The program uses the first that answers, and moves on
   * when that node is lost or drained.
   */
  readonly address?: string;
  /**
   * Whether a program that has joined a running node opens a new session after it has lost its own. The default is
   * true, unless MOBULA_RECONNECT is 0. By default, a remote driver with one address first waits up to ten minutes for
   * its connection to return. With `true`, it waits at most three seconds.
   */
  readonly reconnect?: boolean;
  /** The namespace of named actors. By default the job gets a namespace of its own. */
  readonly namespace?: string;
  /**
   * The job's priority, from −9 to 9. The waiting work of a job with a higher priority starts first. The default is
   * MOBULA_PRIORITY, or else 0.
   */
  readonly priority?: number;
  /** Variables of the workers' environment. */
  readonly workerEnv?: Readonly<Record<string, string>>;
  /** The function that prepares each TypeScript worker of the job, with its configuration: `mySetup.with(config)`. */
  readonly setup?: ConfiguredSetup;
  /** The configurations of Go's set-up functions, from generated functions such as `withSetup`. */
  readonly goSetup?: GoSetup | readonly GoSetup[];
  /** Whether this program prints worker output; true by default. */
  readonly logs?: boolean;
  /**
   * A project that is copied to each node that runs tasks of this program. The node installs its packages with
   * `npm ci`, and workers start in the copy. By default workers start in this program's working directory, and a node
   * that lacks it gets a copy, with its node_modules.
   *
   * The default project of a remote driver is its working directory, without hidden files. With `false`, a remote
   * driver sends no files, and its workers start in the directory in which its node was started.
   */
  readonly project?: Project | false;
}

/** The program's connection to its node. Disposing of it calls `shutdown`: `await using cluster = await init()`. */
export interface Cluster extends AsyncDisposable {
  readonly namespace: string;
  /** The node's id, for the option `scheduling`. */
  readonly nodeId: string;
  /** Process id of the node. In a remote driver, it is that of the relay on this machine. */
  readonly nodePid: number;
  /** The address of the node's dashboard, such as "http://127.0.0.1:8265", if it serves one. */
  readonly dashboardUrl?: string;
}

let opening: Promise<Driver> | undefined;

/**
 * Starts a node that stops when the program exits, or connects to a running node. It compares imported generated
 * modules with their sources, for at most ten seconds, and rejects with STALE_STUBS if they do not match.
 */
export async function init(options: InitOptions = {}): Promise<Cluster> {
  checkVersion(process.version);
  const load = loading();
  if (load) {
    enterLoad(load); // for the code after `await init()`, in case the context was lost
    return load.init().then(() => clusterOf(session()));
  }
  if (running()) throw new MobulaError("ALREADY_EXISTS", "a task is already connected to its node: do not call init()");
  // a worker that started a node would run the program again, and so would its workers
  if (isWorker()) return new Promise<never>(() => {});
  if (opening)
    throw new MobulaError("ALREADY_EXISTS", "the program already has a node: await shutdown() before another init()");
  opening = connect(options);
  try {
    const opened = await opening;
    await connectStubs().catch(async (error: unknown) => {
      await shutdown();
      throw error;
    });
    return clusterOf(opened.current);
  } catch (error) {
    opening = undefined;
    throw error;
  }
}

function clusterOf({ welcome: { namespace, nodeId, nodePid, address }, relay }: Session): Cluster {
  const dashboardUrl = relay ? relay.dashboardUrl : readDashboard(address)?.url;
  const cluster = { namespace, nodeId: Buffer.from(nodeId).toString("hex"), nodePid, [Symbol.asyncDispose]: shutdown };
  return dashboardUrl ? { ...cluster, dashboardUrl } : cluster;
}

/** Where and how one session is opened. */
interface Attempt {
  readonly address: string;
  /** The option of `init`; undefined only if the program may start its own node instead. */
  readonly option: string | undefined;
  readonly failover: boolean;
  readonly workingDirectory: string;
  readonly hello: { readonly reconnects: boolean; readonly mayMove: boolean; readonly previous?: Uint8Array };
}

/** Opens the first session, at the first address that answers. */
async function connect({ address: option, reconnect, ...options }: InitOptions): Promise<Driver> {
  checkSetup(options.setup);
  const reconnects = wantsReconnection(reconnect);
  const addresses = splitAddresses(await chooseAddress(option));
  const mayMove = reconnects && addresses.length > 1;
  const shared = {
    failover: mayMove || (reconnects && reconnect === true),
    workingDirectory: process.cwd(),
    hello: { reconnects, mayMove },
  };
  for (let at = 0; ; at++) {
    const address = addresses[at] ?? "";
    const attempt = { ...shared, address, option: addresses.length > 1 ? address : option };
    const first = await openSession(attempt, options).catch((error: unknown) => {
      if (
        at === addresses.length - 1 ||
        !(error instanceof MobulaError && ["UNAVAILABLE", "NODE_LOST"].includes(error.code))
      )
        throw error;
    });
    if (!first) continue;
    const { opened, owned } = first;
    await announceSession(opened, owned, options);
    if (address === "auto") addresses[at] = opened.welcome.address; // Later, "auto" might mean another cluster.
    const ofJob = Object.entries(options).filter(([name]) => JOB_OPTIONS.includes(name));
    const later = { ...Object.fromEntries(ofJob), namespace: opened.welcome.namespace };
    return new Driver(opened, at, {
      addresses: reconnects && !owned ? addresses : [],
      open: reopener(attempt, later),
      use: useSession,
    });
  }
}

function reopener(first: Attempt, options: InitOptions): (address: string, previous: Uint8Array) => Promise<Session> {
  return async (address, previous) =>
    (await openSession({ ...first, address, option: address, hello: { ...first.hello, previous } }, options)).opened;
}

function useSession(current: Session): void {
  setSession(current);
  identifySpans({ node: current.welcome.nodeId, job: current.welcome.jobId });
  reportMetrics(current.welcome.address);
}

async function openSession(attempt: Attempt, options: InitOptions) {
  const {
    namespace = "",
    workerEnv = {},
    logs = true,
    project,
    priority: given,
    setup,
    goSetup,
    ...settings
  } = options;
  const goVariables = GoSetup.variables(goSetup);
  const priority = jobPriority(given);
  const speculativeAttempts = jobSpeculativeAttempts();
  const { connection, files, projectEnv } = await reachNode(attempt, project, logs, settings);
  const { relay, owned } = connection;
  const directory = files?.directory ?? attempt.workingDirectory;
  const hello = {
    protocolVersion: PROTOCOL_VERSION,
    build: BUILD,
    role: Role.DRIVER,
    secret: connection.secret,
    pid: process.pid,
    language: Language.TYPESCRIPT,
    languageVersion: process.version,
    program: process.argv[1] ?? "node",
    namespace,
    priority,
    speculativeAttempts,
    workingDir: directory,
    workerArgs: relay ? remoteWorkerArgs(directory) : workerArgs(files?.directory),
    workerEnv: {
      ...(relay ? {} : environment(owned)),
      ...submissionVariables(),
      ...saveVariables(!relay),
      ...workerEnv,
      ...projectEnv,
      ...goVariables,
      [SETUP_VARIABLE]: ConfiguredSetup.encode(setup, directory),
    },
    functions: names(directory).map((name) => ({ name })),
    ownsNode: owned,
    ...(owned ? {} : attempt.hello),
    wantsLogs: logs,
    readsFiles: true,
    resultCreditBytes: BigInt(RESULT_WINDOW),
  };
  const opened = await Session.open(connection, hello, { notice: printer() });
  const refusal = unappliedOption({ priority, speculativeAttempts }, opened.welcome);
  if (refusal) {
    await opened.close();
    throw refusal;
  }
  return { opened, owned };
}

/** Does what is needed once after `init` has opened its session. */
async function announceSession(opened: Session, owned: boolean, settings: DashboardOptions): Promise<void> {
  const { relay } = opened;
  await openTracing({ node: opened.welcome.nodeId, job: opened.welcome.jobId, worker: undefined });
  if (!owned && !relay) reportToSubmission(opened.welcome.jobId);
  if (settings.dashboard && relay) announceRemoteDashboard(relay.dashboardUrl);
  else if (settings.dashboard) announceDashboard(opened.welcome.address, owned);
  // the program is about to exit, and the final output of its workers may not have arrived yet
  process.once("beforeExit", shutdown);
}

/** Starts a node or a relay, or finds a running node. It sends the project there, and connects. */
async function reachNode(
  { address, option, failover }: Attempt,
  project: InitOptions["project"],
  logs: boolean,
  settings: NodeSettings & DashboardOptions,
) {
  let files = project === undefined || project === false ? undefined : readProject(project);
  const dashboard = dashboardSettings(settings);
  const relay = isRemote(address) ? await reachCluster(address, option, failover) : undefined;
  if (isRemote(address) && !relay) address = "";
  try {
    if (address && settings.metricsPort !== undefined)
      throw invalid("metricsPort needs a node that init starts; use `mobula up --metrics-port`");
    if (address && settings.historyDir !== undefined)
      throw invalid("historyDir needs a node that init starts; use `mobula up --history-dir`");
    warnOfUnused(settings, address);
    if (relay && project === undefined) files = readWorkingDirectory();
    const projectEnv: Record<string, string> = {};
    const prepare = (nodeDirectory: string) => {
      if (files) projectEnv.MOBULA_RUNTIME_ENV = sendProject(files, nodeDirectory);
    };
    if (relay) return { connection: await joinRelay(relay, prepare), files, projectEnv };
    return {
      connection: address ? await joinNode(address, prepare) : await startNode(settings, { prepare, dashboard, logs }),
      files,
      projectEnv,
    };
  } catch (error) {
    await relay?.close();
    throw error;
  }
}

/**
 * Warns of options that have no effect. They are not refused, because MOBULA_ADDRESS may give an address to a program
 * that was written without one.
 */
function warnOfUnused(settings: NodeSettings & DashboardOptions, address: string): void {
  const given = Object.entries(settings).flatMap(([name, value]) => (value === undefined ? [] : [name]));
  const unknown = given.filter((name) => !RESOURCE_OPTIONS.includes(name) && !SERVICE_OPTIONS.includes(name));
  if (unknown.length > 0) process.emitWarning(`init has no option ${unknown.join(", ")}`);
  const unused = address ? given.filter((name) => RESOURCE_OPTIONS.includes(name)) : [];
  if (unused.length > 0) {
    process.emitWarning(
      `init ignores ${unused.join(", ")}: this program uses the node at ${address}, which got its settings from \`mobula up\``,
    );
  }
}

/** Closes the session, and stops the node if `init` started it. Otherwise that happens when the program exits. */
export async function shutdown(): Promise<void> {
  const load = loading();
  if (load?.hasCalledInit) return load.block();
  process.off("beforeExit", shutdown);
  const opened = await opening;
  if (!opened) return;
  await Promise.all([opened.close(), closeTracing()]);
  setSession(undefined);
  opening = undefined;
}

/** Calls `shutdown` if the program is connected to one of these nodes. */
export async function shutdownIfConnectedTo(nodeIds: readonly string[]): Promise<void> {
  const opened = await opening?.catch(() => undefined);
  if (opened && nodeIds.includes(clusterOf(opened.current).nodeId)) await shutdown();
}

/** Stores a value as an object that several calls can share. It waits while the node has no room. */
export async function put<T>(value: T, options: WaitOptions = {}): Promise<Ref<T>> {
  warnOfUnknown("put", options, ["signal", "timeoutMs"]);
  const s = session();
  const { packed, uses } = packFor(s, value);
  return new Ref({ session: s, entry: await s.put(packed, uses, options) });
}

/**
 * Waits for the value of a ref, or for the values of several refs in their order. It rejects as soon as one ref has
 * failed. If several have already failed, the error is that of the first in the list.
 */
export function get<T>(ref: Ref<T>, options?: WaitOptions): Promise<T>;
export function get<T extends readonly Ref<unknown>[]>(
  refs: readonly [...T],
  options?: WaitOptions,
): Promise<{ -readonly [I in keyof T]: T[I] extends Ref<infer V> ? V : never }>;
export async function get(refs: Ref<unknown> | readonly Ref<unknown>[], options: WaitOptions = {}): Promise<unknown> {
  warnOfUnknown("get", options, ["signal", "timeoutMs"]);
  if (!Array.isArray(refs)) return getValue(heldBy(refs), options, found);
  const held = refs.map(heldBy);
  for (const { session, entry } of held) session.ask(entry, "value");
  const left = countdown(options);
  const values: unknown[] = [];
  const watch = new FailureWatch(held, options.signal);
  try {
    for (const one of held) values.push(await getValue(one, { ...left(), signal: watch.signal }, found));
    return values;
  } catch (error) {
    // The first error stands for all, but a timeout or an abort stands for none.
    if (error === watch || hasFailed(held[values.length] as Held))
      for (const { session, entry } of held) session.unread.read(entry);
    if (error === watch) await getValue(await watch.first(), left(), found); // It throws.
    throw error;
  } finally {
    watch.close();
  }
}

/**
 * Waits until `count` of the refs are ready (one by default), and returns those refs and the rest. After `timeoutMs` it
 * returns the refs that are ready by then.
 */
export async function wait<R extends Ref<unknown>>(
  refs: readonly R[],
  options: WaitOptions & { readonly count?: number } = {},
): Promise<{ ready: R[]; rest: R[] }> {
  warnOfUnknown("wait", options, ["count", "signal", "timeoutMs"]);
  const { count = 1, signal, timeoutMs } = options;
  if (!(Number.isInteger(count) && count >= 1 && count <= refs.length))
    throw new RangeError(`count is ${count}, and there are ${refs.length} refs`);
  const held = refs.map(heldBy);
  const isDone = ({ session, entry }: Held) => entry.ready || session.ended; // After a loss, `get` fails at once.
  const isReady = () => held.filter(isDone).length >= count;
  for (const { session, entry } of held) session.ask(entry, "ready");
  if (!isReady() && held[0]) {
    const begin = (wake: () => void) => {
      const look = () => {
        if (isReady()) wake();
      };
      for (const { entry } of held) entry.watch(look);
      return () => {
        for (const { entry } of held) entry.unwatch(look);
      };
    };
    await currentSession(held[0])
      .wait({ signal, timeoutMs }, begin)
      .catch((error: unknown) => {
        if (!(error instanceof MobulaError && error.code === "GET_TIMEOUT")) throw error;
      });
  }
  const ready = new Set(refs.filter((ref) => isDone(heldBy(ref))).slice(0, count));
  for (const { session, entry } of [...ready].map(heldBy)) session.unread.read(entry);
  return { ready: [...ready], rest: refs.filter((ref) => !ready.has(ref)) };
}

/**
 * Cancels the task that produces a result, unless it is done. `force` kills its process. `recursive` also cancels the
 * tasks that it has submitted.
 */
export function cancel(
  ref: Ref<unknown> | Stream<unknown>,
  options: { force?: boolean | undefined; recursive?: boolean | undefined } = {},
): void {
  warnOfUnknown("cancel", options, ["force", "recursive"]);
  const { force = false, recursive = false } = options;
  const { session, entry } = heldBy(ref);
  session.cancel(entry, force, recursive);
}

/** Kills an actor immediately. With `restart`, the actor is restarted if it has restarts left. */
export function kill(actor: Actor<unknown>, options: { restart?: boolean | undefined } = {}): void {
  warnOfUnknown("kill", options, ["restart"]);
  const { restart = false } = options;
  const held = heldBy(actor);
  const session = currentSession(held);
  if (connectionState() === "reconnecting") session.admit(); // throws, because the actor may be running
  session.kill(use(session, held).id.subarray(0, 16), !restart);
}

/**
 * Finds an actor by its name, in the program's namespace or another. `C` is the class that was passed to `actor`, as in
 * `await getActor<Cart>("cart")`. Without `C`, the type of the handle has no methods.
 */
export async function getActor<C>(
  name: string,
  options: WaitOptions & { readonly namespace?: string } = {},
): Promise<Actor<C>> {
  warnOfUnknown("getActor", options, ["namespace", "signal", "timeoutMs"]);
  const { namespace = "", ...limits } = options;
  const s = session();
  const { actor } = await s.query({ case: "getActor", value: { name, namespace } }, limits);
  if (!actor) throw new MobulaError("NOT_FOUND", `there is no actor ${name}`);
  const id = new Uint8Array(20);
  id.set(actor.actorId);
  const kind = { className: actor.class, language: actor.template?.language ?? Language.PYTHON, methods: new Map() };
  return actorHandle({ session: s, entry: s.refer(id, true), actor: kind });
}

/**
 * Waits until the node has accepted all submitted calls. Calls for which the node has no room are queued in this
 * program, up to 131,072 calls or 64 MiB. The next call throws a MobulaError of code QUEUE_FULL. A program that submits
 * continuously must await `drain` from time to time.
 */
export function drain(options: WaitOptions = {}): Promise<void> {
  warnOfUnknown("drain", options, ["signal", "timeoutMs"]);
  return session().drain(options);
}

/**
 * Returns a function that prints worker output, with the source before each line. A JSON object gets no prefix, so that
 * programs can read it.
 */
function printer(): (notice: Notice) => void {
  const sources = new Map<string, string>(); // the source that each process has announced for each of its outputs
  return ({ kind, pid, source, lines }) => {
    const stream = kind === Notice_Kind.STDOUT ? process.stdout : process.stderr;
    for (const line of lines) {
      if (line.startsWith(SOURCE)) sources.set(`${pid} ${kind}`, line.slice(SOURCE.length));
      else if (kind === Notice_Kind.WARNING) stream.write(`mobula: ${inTypeScript(line)}\n`);
      else if (isJsonObject(line)) stream.write(`${line}\n`);
      else stream.write(`(${sources.get(`${pid} ${kind}`) || source} pid=${pid}) ${line}\n`);
    }
  };
}

function isJsonObject(line: string): boolean {
  try {
    return line.startsWith('{"') && Boolean(JSON.parse(line));
  } catch {
    return false;
  }
}
