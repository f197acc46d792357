import { setMaxListeners } from "node:events";

import { fromBinary } from "@bufbuild/protobuf";

import { MobulaError } from "../errors.js";
import { ExitSchema, FrameKind, RevokeSchema } from "../gen/mobula/v1/session_pb.js";
import { type Template, TemplateKind, TemplateSchema } from "../gen/mobula/v1/task_pb.js";
import type { Session } from "../session.js";
import { runOutside, type TaskContext } from "../task.js";
import { closeTracing, type Trace } from "../tracing.js";
import type { TaskNumber } from "../wire.js";
import type { Checkpointer } from "./checkpoint.js";
import { Contracts } from "./contracts.js";
import { encodeExited } from "./failure.js";
import type { Finder } from "./find.js";
import {
  decodeCancelTask,
  decodeExecute,
  type Execute,
  encodeBlocked,
  encodeDone,
  encodeRevoked,
  encodeUnblocked,
} from "./messages.js";
import { Permit } from "./permit.js";
import { perform } from "./run.js";
import type { WorkerSetup } from "./setup.js";
import { decodeConsumed, StreamCredit } from "./stream-credit.js";

const FAILED_CALL_MS = 1000; // how long a call may take to return after a stray error, as after a cancellation
const CLEAN_UP_MS = 30_000; // It matters only if the node is gone, because a node kills the process earlier.
const SLOW_CLEAN_UP_MS = 4000; // The node kills a worker five seconds after it has asked it to exit.

/** A task in this process, from its arrival to its outcome. */
export class Call {
  readonly execute: Execute;
  readonly template: Template;
  readonly lane: Lane;
  began = false;
  gpuIds: readonly string[] = [];
  trace: Trace;
  ended = false;
  hasLost = false;
  /** How many items of its stream have been read. */
  read = 0;
  /** The stray error that has failed the call. */
  stray: { readonly error: unknown } | undefined;
  #abandon: ((error: unknown) => void) | undefined;
  #promise: WeakRef<object> | undefined; // the promise of the call's code
  #abort: AbortController | undefined;
  #waits = 0; // the task's current waits
  #asked = false; // the node may not have released the CPU, because the requested object may be ready
  readonly #worker: Worker;

  constructor(worker: Worker, execute: Execute, template: Template, lane: Lane) {
    this.#worker = worker;
    this.execute = execute;
    this.trace = execute;
    this.template = template;
    this.lane = lane;
  }

  get number(): TaskNumber {
    return this.execute.task;
  }

  get context(): TaskContext {
    const call = this;
    const { taskId, attempt } = this.execute;
    return {
      id: Buffer.from(taskId).toString("hex"),
      attempt,
      function: this.template.name,
      gpuIds: this.gpuIds,
      get signal() {
        return call.signal;
      },
    };
  }

  get signal(): AbortSignal {
    return this.#controller().signal;
  }

  #controller(): AbortController {
    if (!this.#abort) {
      this.#abort = new AbortController();
      setMaxListeners(0, this.#abort.signal); // Each wait of the task adds a listener.
    }
    return this.#abort;
  }

  /** Runs the call's code. The promise also rejects if the code does not return soon after a stray error. */
  watch<T>(run: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#abandon = reject;
      const promise = run();
      this.#promise = new WeakRef(promise);
      promise.then(resolve, reject);
    });
  }

  failIfUnreachable(error: Error): boolean {
    if (!this.#promise || this.#promise.deref()) return false;
    this.#abandon?.(error); // It does nothing if the code has returned.
    return true;
  }

  /** Fails the call with a stray error. It returns false if the call has an outcome or has been cancelled already. */
  fail(error: unknown): boolean {
    if (this.ended || this.signal.aborted) return false;
    this.stray = { error };
    this.cancel("the task has left a rejection unhandled, or an exception uncaught");
    setTimeout(() => {
      // An abandoned method could still change its actor while the next call runs.
      if (!this.ended && this.template.kind !== TemplateKind.FUNCTION) crash(error);
      this.#abandon?.(error);
    }, FAILED_CALL_MS);
    return true;
  }

  /** Throws if the task was cancelled. */
  check(): void {
    this.#abort?.signal.throwIfAborted();
  }

  /** Tells the task that it was cancelled. `superseded` says that another attempt has won. */
  cancel(reason: string, superseded = false): void {
    this.hasLost ||= superseded;
    this.#controller().abort(
      new MobulaError("CANCELLED", reason || "the task was cancelled", { function: this.template.name }),
    );
  }

  exitActor(): boolean {
    if (this.ended || this.template.kind !== TemplateKind.METHOD) return false;
    this.#worker.leaving = true;
    this.#worker.exitingCall ??= this;
    return true;
  }

  /** Releases the task's CPU while the task is blocked. Nested gets would otherwise deadlock. */
  waits = (asked: Uint8Array | undefined): (() => void) => {
    if (this.ended) return () => {}; // it has no CPU to release
    this.#waits++;
    if (this.#waits === 1 || this.#asked) {
      this.#asked = this.#waits === 1 && asked !== undefined;
      const returned = this.lane.isActor ? [] : this.lane.takeQueue();
      this.#worker.session.send(
        FrameKind.BLOCKED,
        encodeBlocked(this.number, returned, this.#asked ? asked : undefined),
      );
    }
    return () => {
      if (--this.#waits === 0 && !this.ended)
        this.#worker.session.send(FrameKind.UNBLOCKED, encodeUnblocked(this.number));
    };
  };
}

/** A queue of tasks, of which at most `limit` run at a time. */
class Lane {
  readonly queue: Call[] = [];
  running = 0;
  limit = 1;
  isActor = false;
  /** The lanes of an actor's concurrency groups, by name. */
  readonly groups = new Map<string, Lane>();
  readonly #forget: (call: Call) => void;

  /** `forget` is called for each call that is removed before it has run. */
  constructor(forget: (call: Call) => void) {
    this.#forget = forget;
  }

  /** Removes the calls that have not started, so that the node can schedule them again. */
  takeQueue(): TaskNumber[] {
    return [this, ...this.groups.values()]
      .flatMap((lane) => lane.queue.splice(0))
      .map((call) => {
        call.ended = true;
        this.#forget(call);
        return call.number;
      });
  }
}

/** Runs the tasks that its node sends. */
export class Worker {
  readonly session: Session;
  readonly finder: Finder;
  readonly contracts: Contracts;
  readonly streamCredit: StreamCredit;
  readonly permit: Permit;
  readonly setup: WorkerSetup | undefined;
  /** The actor that lives in this process. */
  actor: object | undefined;
  /** The names of the actor's concurrency groups. */
  concurrencyGroups: readonly string[] = [];
  /** The full name of the actor's class. */
  actorClass = "";
  /** Is set if the actor saves its state. */
  checkpointer: Checkpointer | undefined;
  /** The first call that has asked the actor to exit. Its outcome is the last that the node gets. */
  exitingCall: Call | undefined;
  /**
   * CUDA's names for the GPUs of this process. An actor keeps them, and the process exits after a task that has some.
   */
  gpuIds: readonly string[] = [];
  /** Whether the worker starts no more tasks. */
  leaving = false;
  /**
   * Whether the process exits after its next task, because code that has failed may still be running. An actor keeps
   * its process.
   */
  retires = false;
  /**
   * Whether the clean-up has begun. No outcome is sent afterwards, because a call may have used what was already
   * closed.
   */
  isEnding = false;
  readonly #templates = new Map<number, Template>();
  readonly #lanes = new Map<number, Lane>();
  readonly #calls = new Map<string, Call>();
  #running = 0; // in all lanes
  #wakeLastCall: (() => void) | undefined;

  constructor(session: Session, finder: Finder, setup: WorkerSetup | undefined) {
    this.session = session;
    this.setup = setup;
    this.finder = finder;
    this.contracts = new Contracts(session, finder);
    this.streamCredit = new StreamCredit(session);
    this.permit = new Permit(session);
  }

  /** Handles a frame that only workers get. */
  take(kind: FrameKind, payload: Uint8Array): void {
    switch (kind) {
      case FrameKind.EXECUTE:
        return this.#execute(decodeExecute(payload));
      case FrameKind.TEMPLATE: {
        const template = fromBinary(TemplateSchema, payload);
        if (template.name) this.#templates.set(template.id, template);
        else this.#templates.delete(template.id); // no call of it will come
        return;
      }
      case FrameKind.REVOKE: {
        const { lane } = fromBinary(RevokeSchema, payload);
        return this.session.send(FrameKind.REVOKED, encodeRevoked(lane, this.#lanes.get(lane)?.takeQueue() ?? []));
      }
      case FrameKind.CANCEL_TASK: {
        const { task, reason, superseded } = decodeCancelTask(payload);
        return this.#calls.get(key(task))?.cancel(reason, superseded);
      }
      case FrameKind.CONSUMED: {
        const { task, items } = decodeConsumed(payload);
        const call = this.#calls.get(key(task));
        if (call) call.read = Math.max(call.read, items);
        return this.streamCredit.wakeAll();
      }
      case FrameKind.EXIT:
        fromBinary(ExitSchema, payload);
        return this.end();
      case FrameKind.ACTOR_GONE: // the node stops the process
        return;
      default:
        throw new MobulaError("INTERNAL", `a frame of the unknown kind ${kind}`);
    }
  }

  /** Waits until the calling task is the only one that runs. */
  async untilLastCall(): Promise<void> {
    if (this.#running <= 1) return;
    const alone = new Promise<void>((resolve) => (this.#wakeLastCall = resolve));
    this.#refuseQueued();
    await alone;
  }

  /** Fails the queued calls of an exiting actor. They must not wait for its running calls, which may never finish. */
  #refuseQueued(): void {
    for (const lane of this.#lanes.values()) {
      for (const number of lane.takeQueue()) {
        const outcome = { results: [encodeExited()], failed: true, runNs: 1, waitedNs: 0 };
        this.session.enqueue(FrameKind.DONE, encodeDone(number, outcome), []);
      }
    }
  }

  /**
   * Disposes of the actor, tears the set-up down, and exits the process. The node sends both Exit and SIGTERM, so only
   * the first call counts.
   */
  end(): void {
    if (this.isEnding) return;
    this.isEnding = true;
    this.leaving = true;
    for (const call of this.#calls.values()) call.cancel("the worker is stopping");
    let step = `The dispose method of ${this.actorClass}`;
    setTimeout(
      () =>
        console.error(`${step} is still running, and the worker is killed when its clean-up has taken five seconds.`),
      SLOW_CLEAN_UP_MS,
    );
    setTimeout(() => process.exit(0), CLEAN_UP_MS);
    const actor = this.actor as Partial<Disposable & AsyncDisposable> | undefined;
    this.actor = undefined;
    const dispose = async () => {
      await (actor?.[Symbol.asyncDispose] ?? actor?.[Symbol.dispose])?.call(actor);
    };
    runOutside(dispose)
      .catch((error: unknown) => console.error(`The dispose method of ${this.actorClass} has failed:`, error))
      .then(() => {
        step = "The teardown of the set-up function";
        return this.setup?.tearDown();
      })
      .then(() => {
        step = "The export of the spans";
        return closeTracing();
      })
      .finally(() => process.exit(0));
  }

  #execute(execute: Execute): void {
    const template = this.#templates.get(execute.template);
    if (!template) throw new MobulaError("INTERNAL", `template ${execute.template} was not announced`);
    let lane = this.#lanes.get(execute.lane);
    if (!lane) {
      lane = this.#newLane();
      this.#lanes.set(execute.lane, lane);
    }
    if (template.kind === TemplateKind.ACTOR) {
      lane.isActor = true;
      lane.limit = 1; // until the constructor has finished
      for (const name of Object.keys(template.options?.concurrencyGroups ?? {})) {
        lane.groups.set(name, Object.assign(this.#newLane(), { isActor: true, limit: 0 }));
      }
    }
    // The call of an unknown group fails.
    if (template.options?.concurrencyGroup) lane = lane.groups.get(template.options.concurrencyGroup) ?? lane;
    const call = new Call(this, execute, template, lane);
    lane.queue.push(call);
    this.#calls.set(key(call.number), call);
    if (this.#wakeLastCall && this.#running > 1) this.#refuseQueued();
    else this.#go(lane);
  }

  #newLane(): Lane {
    return new Lane((call) => this.#calls.delete(key(call.number)));
  }

  /** Lets the methods of an actor run, once its constructor has finished. */
  #openActor(lane: Lane, { options }: Template): void {
    lane.limit = Math.max(1, options?.maxConcurrency ?? 1);
    for (const [name, group] of lane.groups) {
      group.limit = options?.concurrencyGroups[name] ?? 1;
      this.#go(group);
    }
  }

  #go(lane: Lane): void {
    while (lane.running < lane.limit && !this.leaving) {
      const call = lane.queue.shift();
      if (!call) return;
      if (call.ended) continue;
      lane.running++;
      this.#running++;
      perform(this, call).then(() => {
        lane.running--;
        if (--this.#running === 1) this.#wakeLastCall?.();
        this.#calls.delete(key(call.number));
        if (call.template.kind === TemplateKind.ACTOR) this.#openActor(lane, call.template);
        this.#go(lane);
      }, crash);
    }
  }
}

/** Exits as Node.js does after an error that nothing has caught. */
export function crash(error: unknown): never {
  console.error(error);
  process.exit(1);
}

function key(number: TaskNumber): string {
  return Buffer.from(number.buffer, number.byteOffset, number.length).toString("latin1");
}
