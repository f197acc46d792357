import type { Span } from "@opentelemetry/api";

import { decodeBaggage, encodeBaggage } from "./baggage.js";
import { createProvider, wantsExport } from "./exporter.js";

// Records the OpenTelemetry spans "submit f" in the caller and "run f" in the worker. W3C trace context joins them with
// the node's spans. docs/reference/spans.md has the rules. The spans go to the program's provider, or else to one that
// the OTEL_* variables describe. Without either, the trace of a caller is only passed on.

const SCOPE = "github.com/mobula-dev/mobula";
const TEXT_CHARACTERS = 1024; // of the message of an error
const STATE_CHARACTERS = 512; // of the tracestate that travels
const FLUSH_MS = 2000;
/** Where every copy of @opentelemetry/api keeps what has been registered. */
const REGISTERED = Symbol.for("opentelemetry.js.api.1");

/** The trace context that one process passes to another. It is empty if there is no trace. */
export interface Trace {
  readonly traceparent: string;
  readonly tracestate: string;
  readonly baggage: string;
}

export const NO_TRACE: Trace = { traceparent: "", tracestate: "", baggage: "" };

let otel: typeof import("@opentelemetry/api") | undefined;
let own: Record<string, string> = {};
/**
 * The provider that the variables describe, until the first span. The program may register its own provider until then.
 */
let fallback: { register(): void } | undefined;

/** Loads OpenTelemetry if it is there. `ids` are said by all spans of this process. */
export async function openTracing(
  ids: Readonly<Record<"node" | "job" | "worker", Uint8Array | undefined>>,
): Promise<void> {
  if (process.env.OTEL_SDK_DISABLED?.toLowerCase() === "true") return;
  identifySpans(ids);
  try {
    otel = await import("@opentelemetry/api");
  } catch {
    // it is not installed
  }
  if (!wantsExport() || registered()?.trace) return;
  try {
    fallback = await createProvider(ids.worker ? "worker" : "driver");
  } catch (error) {
    process.emitWarning(`Mobula exports no spans by the OTEL_* variables: ${(error as Error).message}`);
  }
}

/** Sets the ids that later spans of this process carry. */
export function identifySpans(ids: Readonly<Record<string, Uint8Array | undefined>>): void {
  own = {};
  for (const [name, id] of Object.entries(ids)) if (id) own[`mobula.${name}.id`] = Buffer.from(id).toString("hex");
}

function registered(): { readonly trace?: unknown } | undefined {
  return (globalThis as { [REGISTERED]?: object })[REGISTERED];
}

/**
 * Reports whether anything has been registered with OpenTelemetry. First it registers the fallback, unless the program
 * has a provider.
 */
function isActive(): boolean {
  if (fallback && !registered()?.trace) fallback.register();
  fallback = undefined;
  return registered() !== undefined;
}

/** Makes the span of a call, and returns what goes with it: below the active span, or that of the task that calls. */
export function submitted(name: string, task: Trace): Trace {
  if (!otel || !isActive()) return task;
  const { context, propagation, trace, SpanKind } = otel;
  const parent = trace.getSpan(context.active()) ? context.active() : contextOf(task);
  const options = { kind: SpanKind.CLIENT, attributes: { ...own, "mobula.function": name } };
  const span = trace.getTracer(SCOPE).startSpan(`submit ${short(name)}`, options, parent);
  span.end();
  return traceOf(span, task, encodeBaggage(propagation.getBaggage(context.active()) ?? propagation.getBaggage(parent)));
}

/** Runs a task within its span. `run` is told the trace for what it calls. */
export async function traced<T>(
  name: string,
  from: Trace,
  attributes: Record<string, string | number>,
  run: (trace: Trace) => Promise<T>,
): Promise<T> {
  if (!otel || !isActive()) return run(from);
  const { context, trace, SpanKind, SpanStatusCode } = otel;
  const parent = contextOf(from);
  const options = { kind: SpanKind.SERVER, attributes: { ...own, "mobula.function": name, ...attributes } };
  const span = trace.getTracer(SCOPE).startSpan(`run ${short(name)}`, options, parent);
  try {
    return await context.with(trace.setSpan(parent, span), () => run(traceOf(span, from, from.baggage)));
  } catch (error) {
    span.recordException(error as Error);
    span.setStatus({ code: SpanStatusCode.ERROR, message: String(error).slice(0, TEXT_CHARACTERS) });
    throw error;
  } finally {
    span.end();
  }
}

/** Has the last spans of this process exported, which may take two seconds. */
export async function closeTracing(): Promise<void> {
  const proxy = otel?.trace.getTracerProvider() as
    | { getDelegate?: () => { forceFlush?: () => Promise<void> } }
    | undefined;
  const flushed = proxy
    ?.getDelegate?.()
    .forceFlush?.()
    .catch(() => {}); // the exporter reports its failures
  if (flushed) await Promise.race([flushed, new Promise((resolve) => setTimeout(resolve, FLUSH_MS).unref())]);
}

function contextOf({ traceparent, tracestate, baggage }: Trace) {
  const { ROOT_CONTEXT, createTraceState, propagation, trace } = otel as NonNullable<typeof otel>;
  const root = baggage
    ? propagation.setBaggage(ROOT_CONTEXT, propagation.createBaggage(decodeBaggage(baggage)))
    : ROOT_CONTEXT;
  const [, traceId, spanId, flags] = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/.exec(traceparent) ?? [];
  if (!traceId || !spanId || !flags) return root;
  const traceState = createTraceState(tracestate);
  return trace.setSpanContext(root, {
    traceId,
    spanId,
    traceFlags: Number.parseInt(flags, 16),
    traceState,
    isRemote: true,
  });
}

/** Returns the trace of a span, or that of its parent if the span is not valid. */
function traceOf(span: Span, parent: Trace, baggage: string): Trace {
  const context = span.spanContext();
  if (!otel?.isSpanContextValid(context))
    return { traceparent: parent.traceparent, tracestate: parent.tracestate, baggage };
  const state = context.traceState?.serialize() ?? "";
  const flags = context.traceFlags.toString(16).padStart(2, "0");
  return {
    traceparent: `00-${context.traceId}-${context.spanId}-${flags}`,
    tracestate: state.length <= STATE_CHARACTERS ? state : "",
    baggage,
  };
}

/** Returns a function's name without the directories of its module. */
function short(name: string): string {
  return name.slice(name.lastIndexOf("/") + 1);
}
