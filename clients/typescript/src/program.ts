import { type Actor, actorHandle, found, session, setSession } from "./calls.js";
import { connectStubs } from "./connect.js";
import { MobulaError } from "./errors.js";
import { type Notice, Notice_Kind, Role } from "./gen/mobula/v1/session_pb.js";
import { Language } from "./gen/mobula/v1/task_pb.js";
import { environment, workerArgs } from "./launch.js";
import { names } from "./modules.js";
import { BUILD, checkVersion, joinNode, type NodeSettings, PROTOCOL_VERSION, startNode } from "./node.js";
import { getValue, heldBy, packFor, Ref } from "./refs.js";
import { type Patience, RESULT_WINDOW, Session } from "./session.js";
import { running } from "./task.js";
import { openTracing } from "./tracing.js";
import { halted } from "./worker/find.js";

/** Begins a line by which a Python worker says who writes what follows. */
const SOURCE = "\x1e\x1emobula-source ";

/** How `init` finds a node, and what the program is there. */
export interface InitOptions extends NodeSettings {
  /** The directory of a node that runs, as `mobula up` prints it, or its socket. By default that of MOBULA_ADDRESS, and a node of its own without that. */
  readonly address?: string;
  /** The namespace of named actors; by default one of its own. */
  readonly namespace?: string;
  /** Variables of the workers' environment. */
  readonly workerEnv?: Readonly<Record<string, string>>;
  /** Whether what workers print is printed here; true by default. */
  readonly logs?: boolean;
}

/** The node that the program uses, until it is disposed of: `await using cluster = await init()`. */
export interface Cluster extends AsyncDisposable {
  readonly namespace: string;
  /** The node's id, for the option `scheduling`. */
  readonly nodeId: string;
  /** Process id of the node. */
  readonly nodePid: number;
}

let opening: Promise<Session> | undefined;

/**
 * Starts a node of its own, which ends with the program, or connects to one that runs. Generated modules that were imported are compared with their sources, for
 * ten seconds at most: a misfit rejects with STALE_STUBS.
 */
export async function init(options: InitOptions = {}): Promise<Cluster> {
  checkVersion(process.version);
  const halt = halted();
  if (halt) return halt;
  if (running()) throw new MobulaError("ALREADY_EXISTS", "a task has the node that runs it: leave init() out");
  if (opening) throw new MobulaError("ALREADY_EXISTS", "the program has a node already: await shutdown() comes before another init()");
  opening = connect(options);
  try {
    const opened = await opening;
    setSession(opened);
    await connectStubs().catch(async (error: unknown) => {
      await shutdown();
      throw error;
    });
    const { namespace, nodeId, nodePid } = opened.welcome;
    return { namespace, nodeId: Buffer.from(nodeId).toString("hex"), nodePid, [Symbol.asyncDispose]: shutdown };
  } catch (error) {
    opening = undefined;
    throw error;
  }
}

async function connect({ address = process.env.MOBULA_ADDRESS, namespace = "", workerEnv = {}, logs = true, ...settings }: InitOptions) {
  const connection = address ? await joinNode(address) : await startNode(settings);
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
    workingDir: process.cwd(),
    workerArgs: workerArgs(),
    workerEnv: { ...environment(connection.owned), ...workerEnv },
    functions: names(process.cwd()).map((name) => ({ name })),
    ownsNode: connection.owned,
    wantsLogs: logs,
    readsFiles: true,
    resultCreditBytes: BigInt(RESULT_WINDOW),
  };
  const opened = await Session.open(connection, hello, { notice: printer() });
  await openTracing({ node: opened.welcome.nodeId, job: opened.welcome.jobId, worker: undefined });
  process.once("beforeExit", shutdown); // the program has nothing more to do: the last lines of its workers are still to come
  return opened;
}

/** Ends the session, and with it a node of its own. Without it that happens when the program ends. */
export async function shutdown(): Promise<void> {
  process.off("beforeExit", shutdown);
  const opened = await opening;
  if (!opened) return;
  await opened.close();
  setSession(undefined);
  opening = undefined;
}

/** Makes an object of a value, for calls that share it. It waits while the node has no room for more. */
export async function put<T>(value: T, patience: Patience = {}): Promise<Ref<T>> {
  const s = session();
  const { packed, uses } = packFor(s, value);
  return new Ref({ session: s, entry: await s.put(packed, uses, patience) });
}

/** Waits for the value of a ref, or for those of several, in their order, and returns it. It rejects with the error of the first that failed. */
export function get<T>(ref: Ref<T>, patience?: Patience): Promise<T>;
export function get<T extends readonly Ref<unknown>[]>(
  refs: readonly [...T],
  patience?: Patience,
): Promise<{ -readonly [I in keyof T]: T[I] extends Ref<infer V> ? V : never }>;
export async function get(refs: Ref<unknown> | readonly Ref<unknown>[], patience: Patience = {}): Promise<unknown> {
  if (!Array.isArray(refs)) return getValue(heldBy(refs), patience, found);
  const held = refs.map(heldBy);
  for (const { session, entry } of held) session.ask(entry, "value");
  const left = countdown(patience);
  const values: unknown[] = [];
  for (const one of held) values.push(await getValue(one, left(), found));
  return values;
}

/** Waits until `count` of the refs are ready, one by default, and returns them and the others. After `timeoutMs` it returns those that are ready then. */
export async function wait<R extends Ref<unknown>>(
  refs: readonly R[],
  { count = 1, signal, timeoutMs }: Patience & { readonly count?: number } = {},
): Promise<{ ready: R[]; rest: R[] }> {
  if (!(Number.isInteger(count) && count >= 1 && count <= refs.length)) throw new RangeError(`count is ${count}, and there are ${refs.length} refs`);
  const held = refs.map(heldBy);
  const isReady = () => held.filter(({ entry }) => entry.ready).length >= count;
  for (const { session, entry } of held) session.ask(entry, "ready");
  if (!isReady() && held[0]) {
    const begin = (wake: () => void) => {
      const look = () => {
        if (isReady() || held[0]?.session.ended) wake();
      };
      for (const { entry } of held) entry.watch(look);
      return () => {
        for (const { entry } of held) entry.unwatch(look);
      };
    };
    await held[0].session.wait({ signal, timeoutMs }, begin).catch((error: unknown) => {
      if (!(error instanceof MobulaError && error.code === "GET_TIMEOUT")) throw error;
    });
  }
  const ready = new Set(refs.filter((_, i) => held[i]?.entry.ready).slice(0, count));
  return { ready: [...ready], rest: refs.filter((ref) => !ready.has(ref)) };
}

/** Cancels the task that makes a result, unless it is done. With `force` its process is killed; with `recursive` the tasks that it has submitted are cancelled too. */
export function cancel(ref: Ref<unknown>, { force = false, recursive = false } = {}): void {
  const { session, entry } = heldBy(ref);
  session.cancel(entry, force, recursive);
}

/** Ends an actor at once; with `restart` it is made again if it has restarts left. */
export function kill(actor: Actor<unknown>, { restart = false } = {}): void {
  const { session, entry } = heldBy(actor);
  session.kill(entry.id.subarray(0, 16), !restart);
}

/** Finds an actor by its name, in the program's namespace or another. */
export async function getActor<C>(name: string, { namespace = "", ...patience }: Patience & { readonly namespace?: string } = {}): Promise<Actor<C>> {
  const s = session();
  const { actor } = await s.query({ case: "getActor", value: { name, namespace } }, patience);
  if (!actor) throw new MobulaError("NOT_FOUND", `there is no actor ${name}`);
  const id = new Uint8Array(20);
  id.set(actor.actorId);
  const kind = { className: actor.class, language: actor.template?.language ?? Language.PYTHON, methods: new Map() };
  return actorHandle({ session: s, entry: s.refer(id, true), actor: kind });
}

/**
 * Waits until the node has taken all calls that were submitted. Beyond what it has room for, calls wait in this program; 131,072 of them, or 64 MiB, are the
 * most, and the next throws a MobulaError of code QUEUE_FULL. A program that submits without end awaits this now and then.
 */
export function drain(patience: Patience = {}): Promise<void> {
  return session().drain(patience);
}

/** Returns what is left of somebody's patience each time it is asked. */
function countdown({ signal, timeoutMs }: Patience): () => Patience {
  const end = timeoutMs === undefined ? undefined : performance.now() + timeoutMs;
  return () => ({ signal, timeoutMs: end === undefined ? undefined : Math.max(0, end - performance.now()) });
}

/** Returns what prints the lines of workers, each with who has written it. */
function printer(): (notice: Notice) => void {
  const sources = new Map<string, string>(); // of a process's output, as it has said itself
  return ({ kind, pid, source, lines }) => {
    const stream = kind === Notice_Kind.STDOUT ? process.stdout : process.stderr;
    for (const line of lines) {
      if (line.startsWith(SOURCE)) sources.set(`${pid} ${kind}`, line.slice(SOURCE.length));
      else if (kind === Notice_Kind.WARNING) stream.write(`mobula: ${line}\n`);
      else stream.write(`(${sources.get(`${pid} ${kind}`) ?? source} pid=${pid}) ${line}\n`);
    }
  };
}
