// Exports spans as the OTEL_* variables say, in a process that has registered no provider of its own.
// docs/reference/environment.md lists them.
import { hostname } from "node:os";

import type { NodeTracerProvider, SpanExporter } from "@opentelemetry/sdk-trace-node";

type Sdk = typeof import("@opentelemetry/sdk-trace-node");
type Resources = typeof import("@opentelemetry/resources");
type Exporter = typeof import("@opentelemetry/exporter-trace-otlp-proto");

const EXPORTERS: ReadonlyMap<string, string> = new Map([
  ["grpc", "grpc"],
  ["http/protobuf", "proto"],
  ["http/json", "http"],
]);

/** Reports whether the variables turn tracing on. */
export function wantsExport(): boolean {
  const exporter = process.env.OTEL_TRACES_EXPORTER?.trim().toLowerCase();
  return exporter ? exporter !== "none" : variable("ENDPOINT") !== "";
}

/** Creates a provider that exports spans. It throws if the variables cannot be honoured. */
export async function createProvider(role: "driver" | "worker"): Promise<NodeTracerProvider> {
  const exporter = process.env.OTEL_TRACES_EXPORTER?.trim() || "otlp";
  if (exporter.toLowerCase() !== "otlp")
    throw new Error(`OTEL_TRACES_EXPORTER is ${exporter}, and only otlp and none are supported`);
  const protocol = variable("PROTOCOL") || (/:4318(\/|\?|$)/.test(variable("ENDPOINT")) ? "http/protobuf" : "grpc");
  const transport = EXPORTERS.get(protocol);
  if (!transport)
    throw new Error(
      `OTEL_EXPORTER_OTLP_PROTOCOL is ${protocol}, and only ${[...EXPORTERS.keys()].join(", ")} are supported`,
    );
  const [sdk, resources, { OTLPTraceExporter }] = await Promise.all([
    load<Sdk>("sdk-trace-node"),
    load<Resources>("resources"),
    load<Exporter>(`exporter-trace-otlp-${transport}`),
  ]);
  const resource = resources
    .resourceFromAttributes({
      "service.name": "mobula",
      "mobula.role": role,
      "process.pid": process.pid,
      "host.name": hostname(),
    })
    .merge(resources.detectResources({ detectors: [resources.envDetector] }));
  return new sdk.NodeTracerProvider({
    resource,
    spanProcessors: [new sdk.BatchSpanProcessor(reporting(new OTLPTraceExporter()))],
  });
}

/**
 * Returns an exporter that warns of its first failure, and of the first failure after each success. The SDK itself is
 * silent.
 */
function reporting(exporter: SpanExporter): SpanExporter {
  let isFailing = false;
  return {
    export: (spans, done) =>
      exporter.export(spans, (result) => {
        if (result.error && !isFailing)
          process.emitWarning(`Mobula cannot export spans: ${result.error.message || String(result.error)}`);
        isFailing = result.error !== undefined;
        done(result);
      }),
    forceFlush: async () => exporter.forceFlush?.(),
    shutdown: () => exporter.shutdown(),
  };
}

/** Returns a variable of the OTLP exporter. The one for traces takes precedence. */
function variable(name: string): string {
  return (process.env[`OTEL_EXPORTER_OTLP_TRACES_${name}`] || process.env[`OTEL_EXPORTER_OTLP_${name}`] || "").trim();
}

/** Imports a package of OpenTelemetry. Bundlers cannot follow this import, so a bundle does not grow by the SDK. */
function load<T>(name: string): Promise<T> {
  const specifier = ["@opentelemetry", name].join("/");
  return import(/* webpackIgnore: true */ /* @vite-ignore */ specifier) as Promise<T>;
}
