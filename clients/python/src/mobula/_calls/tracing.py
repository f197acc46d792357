"""OpenTelemetry spans: ``submit f`` in the caller and ``run f`` in the worker.

W3C trace context joins them with the node's spans.

Tracing is on if the program sets a TracerProvider before ``init`` or in its ``_tracing_startup_hook``, or if the
``OTEL_*`` variables name a collector. docs/reference/spans.md has the rules, which every process of a program follows.
Tracing needs the extra otel. While it is off, a call only checks ``process.tracer``, and OpenTelemetry is not imported.

In a worker, the tracer is also the program's global tracer, so spans that user code starts are exported as children of
the run span.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

from mobula._session.process import Task, process

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from types import FrameType

    from opentelemetry.context import Context
    from opentelemetry.trace import Span as OTelSpan
    from opentelemetry.trace import TracerProvider

    from mobula._gen import session_pb2
    from mobula._session import protocols

SCOPE = "github.com/mobula-dev/mobula"
"""Name of the instrumentation, the same in every language."""

_CLOSE_S = 2.0
"""How long an exiting process waits for its last spans to be exported."""

_TEXT_MAX = 1024
_STACK_MAX = 8 << 10
"""The maximum length of an error's message in a span, and of its stack."""

_STATE_MAX = 512
"""The maximum length of a tracestate that is propagated."""


class Span:
    """A span that has started, and the trace context for its children."""

    __slots__ = ("_span", "_token", "baggage", "traceparent", "tracestate", "waited_ns")

    def __init__(self, span: OTelSpan, token: Any = None, *, baggage: str = "", waited_ns: int = 0) -> None:
        self.baggage = baggage
        self.waited_ns = waited_ns  # how long the task of a run span waited in this process
        self._span: OTelSpan | None = span
        self._token = token
        self.traceparent, self.tracestate = headers(span)

    def end(self, error: BaseException | None = None, task_id: bytes = b"") -> None:
        """Ends the span, and marks it as failed if there is an error.

        Call it in the context in which the span started. A second call does nothing.
        """
        span, self._span = self._span, None
        if span is None:
            return
        if self._token is not None:
            from opentelemetry import context

            context.detach(self._token)
        if task_id:
            span.set_attribute("mobula.task.id", task_id.hex())
        if error is not None:
            from opentelemetry.trace import Status, StatusCode

            message = _message(error)
            span.set_status(Status(StatusCode.ERROR, f"{type(error).__name__}: {message}"[:_TEXT_MAX]))
            span.add_event("exception", {
                "exception.type": f"{type(error).__module__}.{type(error).__qualname__}",
                "exception.message": message[:_TEXT_MAX],
                "exception.stacktrace": _stack(error)[-_STACK_MAX:],
            })  # fmt: skip
        span.end()


def _message(error: BaseException) -> str:
    """Returns the message of an error, even if the user's __str__ fails."""
    try:
        return str(error)
    except Exception as e:
        return f"<an error whose __str__ raises {type(e).__name__}>"


def _stack(error: BaseException) -> str:
    """Returns the stack of an error, innermost frame last. It omits source lines, because they may contain anything."""
    import traceback

    frames = traceback.walk_tb(error.__traceback__)
    return "".join(f"{frame.f_code.co_filename}:{line} in {frame.f_code.co_qualname}\n" for frame, line in frames)


class Tracer:
    """Creates the spans of this process."""

    def __init__(self, provider: TracerProvider, version: str, flush: Callable[[], object] | None = None) -> None:
        """Creates a tracer. ``flush`` exports the remaining spans at exit, and has no time limit."""
        self._tracer = provider.get_tracer(SCOPE, version)
        self._last = None if flush is None else _Last(flush)
        self._own: dict[str, str] = {}

    def set_process(self, node_id: bytes, job_id: bytes, worker_id: bytes = b"") -> None:
        """Sets the attributes that all spans of this process have: the node, the job and the worker."""
        ids = {"mobula.node.id": node_id, "mobula.job.id": job_id, "mobula.worker.id": worker_id}
        self._own = {key: value.hex() for key, value in ids.items() if value}

    def submit(self, function: str, task: Task | None, name: str = "") -> Span:
        """Starts the span of a call. ``name`` is the name that the caller gave to the task or actor.

        The parent is the current span of the calling code, or else the run span of the calling task.
        """
        from opentelemetry import baggage, trace

        from mobula._calls.baggage import encode

        parent = None
        entries = baggage.get_all()
        if task is not None and not trace.get_current_span().get_span_context().is_valid:
            parent = extract(task.execute.traceparent, task.execute.tracestate, task.execute.baggage)
            entries = entries or baggage.get_all(parent)
        attributes = {**self._own, "mobula.function": function, "mobula.call_site": _call_site()}
        if name:
            attributes["mobula.name"] = name
        span = self._tracer.start_span(
            f"submit {function.rpartition('/')[2]}", parent, trace.SpanKind.CLIENT, attributes
        )
        return Span(span, baggage=encode(entries))

    def run(self, execute: session_pb2.Execute, task: Task) -> Span:
        """Starts the span of a run, and makes it the current span of the calling code."""
        from opentelemetry import context, trace

        function = task.template.name
        waited_ns = execute.sent_unix_ns and max(1, time.time_ns() - execute.sent_unix_ns)
        attributes: dict[str, str | int] = {
            **self._own,
            "mobula.function": function,
            "mobula.task.id": task.task_id.hex(),
            "mobula.attempt": max(1, execute.attempt),
            "mobula.queue_ns": execute.queued_ns + waited_ns,
        }
        if task.display_name:
            attributes["mobula.name"] = task.display_name
        if task.actor_id:
            attributes["mobula.actor.id"] = task.actor_id.hex()
            attributes["mobula.incarnation"] = execute.incarnation
        parent = extract(execute.traceparent, execute.tracestate, execute.baggage)
        span = self._tracer.start_span(f"run {function}", parent, trace.SpanKind.SERVER, attributes)
        token = context.attach(trace.set_span_in_context(span, parent))
        return Span(span, token, waited_ns=waited_ns)

    def wait(self, name: str) -> Span:
        """Starts a child of the current span. Any thread may end it."""
        return Span(self._tracer.start_span(name))

    def mute(self) -> None:
        """Gives the calling context a parent that is not sampled, so that its calls leave no spans."""
        from opentelemetry import context

        context.attach(extract(f"00-{os.urandom(16).hex()}-{os.urandom(8).hex()}-00", ""))

    def current(self) -> Context:
        """Returns the current span and baggage, for `batch`."""
        from opentelemetry import context

        return context.get_current()

    def batch(self, callers: Sequence[Context]) -> Span:
        """Starts the span of work for several callers, and makes it the current span.

        It is a child of the first caller's span, and links to those of the others. Its baggage is what all callers
        share.
        """
        from opentelemetry import baggage, context, trace

        parent, *others = callers
        for key, value in baggage.get_all(parent).items():
            if any(baggage.get_baggage(key, other) != value for other in others):
                parent = baggage.remove_baggage(key, parent)
        span = self._tracer.start_span(
            "batch", parent, links=[trace.Link(trace.get_current_span(c).get_span_context()) for c in others]
        )
        return Span(span, context.attach(trace.set_span_in_context(span, parent)))

    def close(self) -> None:
        """Exports the remaining spans, and waits at most two seconds for that."""
        if self._last is not None:
            self._last.run(_CLOSE_S)
            self._last = None


class _Last:
    """Runs a function at process exit with a time limit, because OpenTelemetry's exporter has none.

    Its thread is started in advance, because no thread can be started during interpreter shutdown.
    """

    def __init__(self, do: Callable[[], object]) -> None:
        self._do = do
        self._begin = threading.Event()
        self._done = threading.Event()
        threading.Thread(target=self._wait, name="mobula-last-spans", daemon=True).start()

    def _wait(self) -> None:
        self._begin.wait()
        try:
            self._do()
        finally:
            self._done.set()

    def run(self, timeout: float) -> None:
        """Runs the function now, and waits for it for at most ``timeout`` seconds."""
        self._begin.set()
        self._done.wait(timeout)


def headers(span: OTelSpan) -> tuple[str, str]:
    """Returns the traceparent and the tracestate of a span. Both are empty for an invalid span."""
    c = span.get_span_context()
    if not c.is_valid:
        return "", ""
    state = c.trace_state.to_header()
    return f"00-{c.trace_id:032x}-{c.span_id:016x}-{int(c.trace_flags) & 0xFF:02x}", state if len(
        state
    ) <= _STATE_MAX else ""


def _call_site() -> str:
    """Returns the current call site, which is the innermost frame outside of Mobula."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_globals.get("__name__", "").partition(".")[0] == "mobula":
        frame = frame.f_back
    return "" if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"


def extract(traceparent: str, tracestate: str, baggage: str = "") -> Context:
    """Returns the context of a remote span with its baggage. Malformed headers are ignored."""
    from opentelemetry.baggage import set_baggage
    from opentelemetry.context import Context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    from mobula._calls.baggage import decode

    root = Context()
    for key, value in decode(baggage).items():
        root = set_baggage(key, value, root)
    if not traceparent:
        return root
    return TraceContextTextMapPropagator().extract({"traceparent": traceparent, "tracestate": tracestate}, root)


def open_tracer(role: str) -> Tracer | None:
    """Returns the tracer of this process, or None if tracing is off. ``role`` is "driver" or "worker".

    An unsupported or invalid setting is reported on standard error, and the program continues without tracing.
    """
    if os.environ.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return None
    from mobula._version import __version__

    provider = _providers_own()
    if provider is not None:
        return Tracer(provider, __version__)
    try:
        if not _wanted():
            return None
        provider, close = _make_provider(role, __version__)
    except ModuleNotFoundError as e:
        from mobula._extras import PACKAGES

        print(
            f"mobula: no tracing: OpenTelemetry is not installed ({e}): pip install {PACKAGES['otel']}", file=sys.stderr
        )
        return None
    except Exception as e:  # such as an unreadable certificate or an invalid endpoint
        print(f"mobula: no tracing: {e}", file=sys.stderr)
        return None
    if role == "worker":
        from opentelemetry import trace

        trace.set_tracer_provider(provider)
    return Tracer(provider, __version__, close)


def call_hook(hook: str) -> None:
    """Calls the function "module:function", which may set the program's TracerProvider.

    Its exceptions propagate to the program.
    """
    import importlib

    module, _, name = hook.partition(":")
    if not module or not name:
        raise ValueError(f'the tracing hook must be "module:function", not {hook!r}')
    getattr(importlib.import_module(module), name)()


def _providers_own() -> TracerProvider | None:
    """Returns the TracerProvider that the program has set, if it has set one."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None:
        return None
    provider: TracerProvider = trace.get_tracer_provider()
    kind = type(provider).__name__
    return None if kind in ("ProxyTracerProvider", "NoOpTracerProvider") else provider


def _env(name: str) -> str:
    """Returns the value of OTEL_EXPORTER_OTLP_TRACES_x or else OTEL_EXPORTER_OTLP_x."""
    return os.environ.get(f"OTEL_EXPORTER_OTLP_TRACES_{name}") or os.environ.get(f"OTEL_EXPORTER_OTLP_{name}") or ""


def _wanted() -> bool:
    exporter = os.environ.get("OTEL_TRACES_EXPORTER", "")
    if exporter not in ("", "otlp", "none"):
        raise ValueError(f'OTEL_TRACES_EXPORTER is {exporter!r}: use "otlp" or "none"')
    return exporter == "otlp" or (exporter == "" and bool(_env("ENDPOINT")))


def _make_provider(role: str, version: str) -> tuple[TracerProvider, Any]:
    """Returns a provider that exports by OTLP as the variables specify, and a function.

    The function exports the remaining spans.
    """
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

    own = {"service.name": "mobula", "mobula.role": role, "process.pid": os.getpid(), "host.name": os.uname().nodename}
    own["service.version"] = version
    named = Resource.create().attributes  # the environment takes precedence
    if str(named.get("service.name", "")).startswith("unknown_service"):
        named = {k: v for k, v in named.items() if k != "service.name"}
    provider = TracerProvider(resource=Resource({**own, **named}), shutdown_on_exit=False)
    provider.add_span_processor(processor := BatchSpanProcessor(_exporter()))
    return provider, processor.force_flush


def _exporter() -> Any:
    endpoint = _env("ENDPOINT")
    protocol = _env("PROTOCOL")
    if not protocol:
        protocol = "http/protobuf" if _port(endpoint) == 4318 else "grpc"
    if protocol not in ("grpc", "http/protobuf", "http/json"):
        raise ValueError(f'OTEL_EXPORTER_OTLP_PROTOCOL is {protocol!r}: use "grpc", "http/protobuf" or "http/json"')
    endpoint, headers = _move_user(endpoint, _env("HEADERS"))
    if protocol == "grpc":
        from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter

        return OTLPSpanExporter(endpoint or None, headers=headers, timeout=_timeout_s())
    from mobula._calls.otlp_http import http_exporter

    is_base = not os.environ.get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
    return http_exporter(endpoint, headers, _timeout_s(), is_base=is_base, as_json=protocol == "http/json")


def _move_user(endpoint: str, headers: str) -> tuple[str, dict[str, str] | None]:
    """Moves the endpoint's user information into a basic authentication header.

    If the returned headers are None, the exporter chooses them.
    """
    from base64 import b64encode
    from urllib.parse import unquote_to_bytes, urlsplit

    from opentelemetry.util.re import parse_env_headers

    url = urlsplit(endpoint)
    if url.username is None:
        return endpoint, None
    basic = b64encode(unquote_to_bytes(f"{url.username}:{url.password or ''}")).decode()
    merged = {"authorization": f"Basic {basic}", **parse_env_headers(headers, liberal=True)}
    return url._replace(netloc=url.netloc.rpartition("@")[2]).geturl(), merged


def _port(endpoint: str) -> int | None:
    """Returns the port in an address, which may have a path and need not have a scheme."""
    from urllib.parse import urlsplit

    try:
        return urlsplit(endpoint if "://" in endpoint else f"//{endpoint}").port
    except ValueError:
        return None


def _timeout_s() -> float:
    """Returns the export timeout in seconds.

    The variable is in milliseconds, but the exporters would read it as seconds.
    """
    try:
        return float(_env("TIMEOUT") or 10_000) / 1000
    except ValueError:
        raise ValueError(
            f"OTEL_EXPORTER_OTLP_TIMEOUT is {_env('TIMEOUT')!r}: it must be a number of milliseconds"
        ) from None


def begin_submit(function: str, task: Task | None, name: str = "") -> tuple[protocols.Span | None, str, str, str]:
    """Starts the span of a call if tracing is on. Returns the span and the trace context to send with the call."""
    if process.tracer is not None:
        span = process.tracer.submit(function, task, name)
        return span, span.traceparent, span.tracestate, span.baggage
    return (
        (None, "", "", "")
        if task is None
        else (None, task.execute.traceparent, task.execute.tracestate, task.execute.baggage)
    )
