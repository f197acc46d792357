"""Python sends spans to the endpoints, and in the protocols, that a node does."""

from __future__ import annotations

import gzip
import json
import logging
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from mobula._calls import tracing

pytest.importorskip("opentelemetry.exporter.otlp.proto.http")


class Collector(HTTPServer):
    """Records requests. Its port refuses connections until ``start`` is called."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler, bind_and_activate=False)
        self.server_bind()
        self.requests: list[tuple[str, Any, bytes]] = []
        self.thread = threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True)

    def start(self) -> None:
        if not self.thread.is_alive():
            self.server_activate()
            self.thread.start()


class Handler(BaseHTTPRequestHandler):
    server: Any

    def do_POST(self) -> None:
        self.server.requests.append((self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """Prints nothing."""


@pytest.fixture
def collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[Collector]:
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    with Collector() as made:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
        monkeypatch.setenv(
            "OTEL_EXPORTER_OTLP_ENDPOINT", f"http://me:s3cret%2F@127.0.0.1:{made.server_port}/base/?token=s3cret"
        )
        yield made
        if made.thread.is_alive():
            made.shutdown()


def export_span() -> None:
    """Exports a span with a parent and a link, as the environment says."""
    from opentelemetry.sdk.trace import ReadableSpan
    from opentelemetry.sdk.trace.export import SpanExportResult
    from opentelemetry.trace import Link, SpanContext, SpanKind

    own = SpanContext(0xAB, 1, is_remote=False)
    parent = SpanContext(0xAB, 2, is_remote=True)
    span = ReadableSpan(
        "run f", own, parent, links=[Link(parent)], kind=SpanKind.SERVER, start_time=1, end_time=1 << 60
    )
    exporter = tracing._exporter()
    try:
        assert exporter.export([span]) is SpanExportResult.SUCCESS
    finally:
        exporter.shutdown()


def test_the_user_and_the_query_of_the_endpoint_reach_the_collector(
    collector: Collector, monkeypatch: pytest.MonkeyPatch
) -> None:
    collector.start()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-key=1")
    export_span()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", os.environ["OTEL_EXPORTER_OTLP_ENDPOINT"])
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20x")
    export_span()
    assert [(path, headers["Authorization"], headers["X-Key"]) for path, headers, _ in collector.requests] == [
        ("/base/v1/traces?token=s3cret", "Basic bWU6czNjcmV0Lw==", "1"),
        ("/base/?token=s3cret", "Bearer x", None),
    ]


@pytest.mark.parametrize("compression", ["none", "gzip"])
def test_json_has_hexadecimal_ids_and_numbers_for_enums(
    collector: Collector, monkeypatch: pytest.MonkeyPatch, compression: str
) -> None:
    collector.start()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_COMPRESSION", compression)
    export_span()
    [(_, headers, body)] = collector.requests
    assert headers["Content-Type"] == "application/json"
    [span] = json.loads(gzip.decompress(body) if compression == "gzip" else body)["resourceSpans"][0]["scopeSpans"][0][
        "spans"
    ]
    assert (span["traceId"], span["spanId"], span["parentSpanId"]) == (f"{0xAB:032x}", f"{1:016x}", f"{2:016x}")
    assert (span["links"][0]["spanId"], span["kind"], span["endTimeUnixNano"]) == (f"{2:016x}", 2, str(1 << 60))


def test_a_refused_connection_is_retried_and_logged_without_secrets(
    collector: Collector, caplog: pytest.LogCaptureFixture
) -> None:
    def start_collector(_: logging.LogRecord) -> bool:
        collector.start()
        return True

    caplog.handler.addFilter(start_collector)
    try:
        export_span()
    finally:
        caplog.handler.removeFilter(start_collector)
    assert len(collector.requests) == 1
    assert "refused" in caplog.text
    assert "s3cret" not in caplog.text
