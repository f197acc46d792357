"""A hook that writes spans to files in /tmp/spans.

Pass it as ``init(_tracing_startup_hook="ray.util.tracing.setup_local_tmp_tracing:setup_tracing")``.
"""

from __future__ import annotations

import os

__all__ = ["setup_tracing"]

_DIRECTORY = "/tmp/spans"


def setup_tracing() -> None:
    """Makes this process write its spans to its own file, as one JSON object per line."""
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

    os.makedirs(_DIRECTORY, exist_ok=True)
    file = open(f"{_DIRECTORY}/{os.getpid()}.txt", "w", encoding="utf-8")  # for as long as the process lives
    provider = TracerProvider()
    provider.add_span_processor(
        SimpleSpanProcessor(ConsoleSpanExporter(out=file, formatter=lambda span: span.to_json(indent=None) + "\n"))
    )
    trace.set_tracer_provider(provider)
