// Exports the spans of a process of Node.js to the collector that the OTEL_ variables name, as docs/clusters/tracing.md
// says.
import { createRequire } from "node:module";

const require = createRequire(import.meta.resolve("mobula")); // OpenTelemetry is installed beside the client's source
const { OTLPTraceExporter } = require("@opentelemetry/exporter-trace-otlp-proto");
const { NodeTracerProvider, SimpleSpanProcessor } = require("@opentelemetry/sdk-trace-node");

new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(new OTLPTraceExporter())] }).register();
