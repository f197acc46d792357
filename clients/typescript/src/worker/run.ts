import { type AnyFunction, found } from "../calls.js";
import { CONNECT } from "../connect.js";
import type { Entry } from "../entry.js";
import { MobulaError } from "../errors.js";
import { FrameKind } from "../gen/mobula/v1/session_pb.js";
import { TemplateKind } from "../gen/mobula/v1/task_pb.js";
import { invalid } from "../options.js";
import { packFor } from "../refs.js";
import { saveForReplay } from "../replay/save.js";
import { runWithin, unfinished } from "../task.js";
import { traced } from "../tracing.js";
import { unpack } from "../values/read.js";
import type { Packed } from "../values/write.js";
import { readResolved, resolveAt, withKeywords } from "./arguments.js";
import { Checkpointer } from "./checkpoint.js";
import { encodeFailure, errorNames } from "./failure.js";
import { assignGpus } from "./gpus.js";
import { encodeDone, encodeUnblocked, type TaskOutcome } from "./messages.js";
import type { Call, Worker } from "./worker.js";

/** Runs one task and sends its outcome to the node. If user code throws, the error is the task's outcome. */
export async function perform(worker: Worker, call: Call): Promise<void> {
  const { session, setup } = worker;
  const { execute, template } = call;
  const uses: Entry[] = [];
  if (execute.needsPermit && !(await worker.permit.acquire())) return; // the session has ended, so the process exits
  const started = performance.now();
  const waitedNs = execute.sentUnixNs && Math.max(1, Date.now() * 1e6 - execute.sentUnixNs);
  let outcome: Pick<TaskOutcome, "results" | "failed" | "errorNames">;
  // before the task's module is loaded
  if (execute.gpus.length > 0 && worker.gpuIds.length === 0) worker.gpuIds = assignGpus(execute.gpus);
  call.gpuIds = worker.gpuIds;
  try {
    call.check();
    if (setup && !template.name.endsWith(CONNECT)) await setup.ready();
    const code = await codeOf(worker, call);
    const args = await argumentsOf(worker, call);
    worker.contracts.convert(template, args);
    if (execute.reportStart) {
      session.send(FrameKind.UNBLOCKED, encodeUnblocked(call.number, true));
      await new Promise((resolve) => session.whenWritten(resolve)); // the function may never return to the event loop
    }
    call.check(); // loading the code may have taken long
    call.began = true;
    unfinished.add(call);
    const attributes = {
      "mobula.task.id": Buffer.from(execute.taskId).toString("hex"),
      "mobula.attempt": execute.attempt,
      "mobula.queue_ns": execute.queuedNs + waitedNs,
    };
    const results = await traced(template.name, execute, attributes, (trace) => {
      call.trace = trace;
      const run = async () => resultsOf(worker, call, await code(...(args as never[])));
      return call.watch(() => runWithin(call, setup ? () => setup.around(call.context, run) : run));
    });
    call.check(); // a cancelled task fails even if it ran to completion
    const encoded: Uint8Array[] = [];
    for (const [i, result] of results.entries()) {
      const { packed, uses: inside } = packFor(session, result, results.length === 1 ? "the result" : `result ${i}`);
      for (const entry of inside) entry.holds++; // the function may have dropped its refs, or keep them
      uses.push(...inside);
      encoded.push(await runWithin(call, () => session.encode(packed)));
    }
    if (call.stray) throw call.stray.error;
    outcome = { results: encoded, failed: false };
  } catch (thrown) {
    const error = call.stray ? call.stray.error : thrown;
    const hint = await saveForReplay(worker, call, error);
    outcome = {
      results: [encodeFailure(error, template.name, execute, call.began, hint)],
      failed: true,
      errorNames: errorNames(error),
    };
  }
  call.ended = true;
  unfinished.delete(call);
  if (worker.isEnding) return;
  if (worker.checkpointer && call.began && template.kind === TemplateKind.METHOD) await worker.checkpointer.save();
  const exitActor = worker.exitingCall === call;
  if (exitActor) await worker.untilLastCall();
  // CUDA keeps the devices that it saw first, and their memory, so the next task needs a new process.
  const exitWorker =
    (execute.gpus.length > 0 || worker.retires || setup?.isStuck === true) && template.kind === TemplateKind.FUNCTION;
  worker.leaving ||= exitWorker;
  const done = encodeDone(call.number, {
    ...outcome,
    exitActor,
    exitWorker,
    waitedNs,
    runNs: (performance.now() - started) * 1e6,
  });
  session.enqueue(FrameKind.DONE, done, uses);
  for (const entry of uses) session.release(entry);
  if (exitWorker) session.whenWritten(() => worker.end());
}

/**
 * Returns as many results of a task as its caller wants. If the result is a stream, it sends the items to the node
 * first.
 */
async function resultsOf({ streamCredit }: Worker, call: Call, value: unknown): Promise<readonly unknown[]> {
  const { name, options, numReturns } = call.template;
  const items = value as Partial<AsyncIterable<unknown> & Iterable<unknown> & Iterator<unknown>> | null | undefined;
  const isIterable =
    typeof items === "object" && (items?.[Symbol.asyncIterator] ?? items?.[Symbol.iterator]) !== undefined;
  if (options?.streaming) {
    if (isIterable) return [await streamCredit.run(call, items as Iterable<unknown>, options.generatorBackpressure)];
    throw new TypeError(
      `${name} was called as a generator, but returned ${value === null ? "null" : `a ${typeof value}`}`,
    );
  }
  if (isIterable && typeof items?.next === "function") {
    throw new TypeError(
      `${name} yields: call it as a stream, with .stream() in TypeScript or num_returns="streaming" in Python`,
    );
  }
  const count = options?.numReturns ?? Math.max(1, numReturns);
  if (count === 1) return [value];
  if (Array.isArray(value) && value.length === count) return value;
  throw new TypeError(
    `${name} was called for ${count} results, but returned ${Array.isArray(value) ? `a list of ${value.length}` : "no list"}`,
  );
}

/** Returns the function that a task calls. */
async function codeOf(worker: Worker, { template, execute }: Call): Promise<AnyFunction> {
  if (template.contract) {
    await worker.contracts.kept(template);
    if (template.name.endsWith(CONNECT)) return () => null;
  }
  if (template.kind === TemplateKind.METHOD) {
    const name = template.name.slice(template.class ? template.class.length + 1 : template.name.lastIndexOf(".") + 1);
    const actor = worker.actor as Record<string, unknown> | undefined;
    if (!actor) throw new MobulaError("INTERNAL", `the actor of ${template.name} is not in this process`);
    const group = template.options?.concurrencyGroup;
    if (group && !worker.concurrencyGroups.includes(group)) {
      throw invalid(
        `${template.name} was called in the concurrency group ${group}; the actor has ${worker.concurrencyGroups.join(", ") || "none"}`,
      );
    }
    const method = name === "constructor" ? undefined : actor[name];
    if (typeof method === "function") return method.bind(actor) as AnyFunction;
    const what = `${template.class || actor.constructor.name} has no method ${name}`;
    throw new MobulaError("NOT_FOUND", `${what}; it has ${methodsOf(actor).join(", ") || "none"}`, {
      execution: "not executed",
    });
  }
  const code = await worker.finder.find(template.name);
  if (template.kind === TemplateKind.FUNCTION) return code;
  worker.contracts.serveActor(template.name);
  worker.actorClass = template.class || template.name;
  worker.concurrencyGroups = Object.keys(template.options?.concurrencyGroups ?? {});
  return async (...args) => {
    const actor = new (code as unknown as new (...args: never[]) => object)(...args);
    worker.checkpointer = await Checkpointer.open(worker.session, actor, execute, template.options);
    worker.actor = actor;
    return null;
  };
}

function methodsOf(actor: object): string[] {
  const names = new Set<string>();
  for (
    let type = Object.getPrototypeOf(actor) as object | null;
    type && type !== Object.prototype;
    type = Object.getPrototypeOf(type)
  ) {
    for (const name of Object.getOwnPropertyNames(type)) if (name !== "constructor") names.add(name);
  }
  return [...names].sort();
}

async function argumentsOf({ session }: Worker, { execute }: Call): Promise<unknown[]> {
  const decode = (packed: Packed) => unpack(packed, (named) => found(session, named));
  const args = decode(await session.read(execute.args)) as unknown[];
  for (const resolved of execute.resolved)
    resolveAt(args, resolved.position, await readResolved(session, resolved, decode));
  return withKeywords(args, execute.keywords);
}
