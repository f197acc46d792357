import { fromBinary } from "@bufbuild/protobuf";

import { MobulaError } from "../errors.js";
import { ExitSchema, FrameKind, RevokeSchema } from "../gen/mobula/v1/session_pb.js";
import { type Template, TemplateKind, TemplateSchema } from "../gen/mobula/v1/task_pb.js";
import type { Session } from "../session.js";
import type { TaskContext } from "../task.js";
import { closeTracing, type Trace } from "../tracing.js";
import type { TaskNumber } from "../wire.js";
import { Contracts } from "./contracts.js";
import type { Finder } from "./find.js";
import { decodeCancelTask, decodeExecute, type Execute, encodeBlocked, encodeRevoked, encodeUnblocked } from "./messages.js";
import { perform } from "./run.js";
import { decodeConsumed, Yielding } from "./yielding.js";

/** A task on its way through this process. */
export class Call {
  readonly execute: Execute;
  readonly template: Template;
  readonly lane: Lane;
  began = false;
  trace: Trace;
  ended = false;
  /** Items of its stream that were read. */
  read = 0;
  #abort: AbortController | undefined;
  #waits = 0; // of the task, at the moment
  #asked = false; // the node may not have lent its CPU, because what it asked for is there
  readonly #session: Session;

  constructor(session: Session, execute: Execute, template: Template, lane: Lane) {
    this.#session = session;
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
      get signal() {
        return call.signal;
      },
    };
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    return this.#abort.signal;
  }

  /** Throws if the task was cancelled. */
  check(): void {
    this.#abort?.signal.throwIfAborted();
  }

  /** Tells the task that it was cancelled. */
  cancel(reason: string): void {
    this.#abort ??= new AbortController();
    this.#abort.abort(new MobulaError("CANCELLED", reason || "the task was cancelled", { function: this.template.name }));
  }

  /** Lends the task's CPU for as long as it waits for something, or gets would wait for each other for ever. */
  waits = (asked: Uint8Array | undefined): (() => void) => {
    if (this.ended) return () => {}; // it has no CPU to lend
    this.#waits++;
    if (this.#waits === 1 || this.#asked) {
      this.#asked = this.#waits === 1 && asked !== undefined;
      const returned = this.lane.isActor ? [] : this.lane.takeQueue();
      this.#session.send(FrameKind.BLOCKED, encodeBlocked(this.number, returned, this.#asked ? asked : undefined));
    }
    return () => {
      if (--this.#waits === 0 && !this.ended) this.#session.send(FrameKind.UNBLOCKED, encodeUnblocked(this.number));
    };
  };
}

/** Tasks that run one after another, or so many at a time. */
class Lane {
  readonly queue: Call[] = [];
  running = 0;
  limit = 1;
  isActor = false;
  readonly #forget: (call: Call) => void;

  /** `forget` is told of calls that leave without having run. */
  constructor(forget: (call: Call) => void) {
    this.#forget = forget;
  }

  /** Takes out what has not begun, for the node to place anew. */
  takeQueue(): TaskNumber[] {
    return this.queue.splice(0).map((call) => {
      call.ended = true;
      this.#forget(call);
      return call.number;
    });
  }
}

/** Runs what its node sends. */
export class Worker {
  readonly session: Session;
  readonly finder: Finder;
  readonly contracts: Contracts;
  readonly yielding: Yielding;
  /** The actor that lives in this process. */
  actor: object | undefined;
  /** Its class, by its full name. */
  actorClass = "";
  readonly #templates = new Map<number, Template>();
  readonly #lanes = new Map<number, Lane>();
  readonly #calls = new Map<string, Call>();

  constructor(session: Session, finder: Finder) {
    this.session = session;
    this.finder = finder;
    this.contracts = new Contracts(session, finder);
    this.yielding = new Yielding(session);
  }

  /** Takes what the node says to workers. */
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
        const { task, reason } = decodeCancelTask(payload);
        return this.#calls.get(key(task))?.cancel(reason);
      }
      case FrameKind.CONSUMED: {
        const { task, items } = decodeConsumed(payload);
        const call = this.#calls.get(key(task));
        if (call) call.read = Math.max(call.read, items);
        return this.yielding.look();
      }
      case FrameKind.EXIT:
        fromBinary(ExitSchema, payload);
        return this.end();
      case FrameKind.ACTOR_GONE: // the node ends the process
        return;
      default:
        throw new MobulaError("INTERNAL", `a frame of the unknown kind ${kind}`);
    }
  }

  /** Ends the process, after the actor has let go of what it has. */
  end(): void {
    const actor = this.actor as Partial<Disposable & AsyncDisposable> | undefined;
    this.actor = undefined;
    const dispose = async () => {
      await (actor?.[Symbol.asyncDispose] ?? actor?.[Symbol.dispose])?.call(actor);
    };
    dispose()
      .catch((error: unknown) => console.error(error))
      .then(closeTracing)
      .finally(() => process.exit(0));
  }

  #execute(execute: Execute): void {
    const template = this.#templates.get(execute.template);
    if (!template) throw new MobulaError("INTERNAL", `template ${execute.template} was not announced`);
    let lane = this.#lanes.get(execute.lane);
    if (!lane) {
      lane = new Lane((call) => this.#calls.delete(key(call.number)));
      this.#lanes.set(execute.lane, lane);
    }
    if (template.kind === TemplateKind.ACTOR) {
      lane.isActor = true;
      lane.limit = 1; // until it is made
    }
    const call = new Call(this.session, execute, template, lane);
    lane.queue.push(call);
    this.#calls.set(key(call.number), call);
    this.#go(lane);
  }

  #go(lane: Lane): void {
    while (lane.running < lane.limit) {
      const call = lane.queue.shift();
      if (!call) return;
      if (call.ended) continue;
      lane.running++;
      perform(this, call).finally(() => {
        lane.running--;
        this.#calls.delete(key(call.number));
        if (call.template.kind === TemplateKind.ACTOR) lane.limit = Math.max(1, call.template.options?.maxConcurrency ?? 1);
        this.#go(lane);
      });
    }
  }
}

function key(number: TaskNumber): string {
  return Buffer.from(number.buffer, number.byteOffset, number.length).toString("latin1");
}
