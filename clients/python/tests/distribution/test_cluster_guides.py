"""The guides in docs/clusters can be followed."""

from __future__ import annotations

import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from support import guide
from support.manual import ROOT

pytestmark = [pytest.mark.long(ci=True), pytest.mark.timeout(600)]

GUIDES = ROOT / "docs" / "clusters"
PAGES = sorted(page.name for page in GUIDES.glob("*.md") if "/test_cluster_guides.py -->" in page.read_text())


@pytest.mark.parametrize("page", [page for page in PAGES if page != "tracing.md"])
def test_guide_can_be_followed(page: str, binary: str) -> None:
    guide.follow(page, __file__, binary)


def test_the_guide_to_tracing_exports_the_spans_that_it_names(binary: str) -> None:
    pytest.importorskip("opentelemetry.exporter.otlp.proto.http")
    bodies: list[bytes] = []

    class Collector(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Collector) as collector:
        threading.Thread(target=collector.serve_forever, daemon=True).start()
        # Only the port 4318 implies HTTP.
        endpoint = f"http://127.0.0.1:{collector.server_port} OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf"
        try:
            guide.follow("tracing.md", __file__, binary, {"http://localhost:4318": endpoint})
        finally:
            collector.shutdown()
    names = re.findall(r"^\| `(.*?)` \|", (GUIDES / "tracing.md").read_text(), re.MULTILINE)
    assert len(names) == 3
    assert [name for name in [*names, "checkout"] if name.encode() not in b"".join(bodies)] == []


def test_an_output_may_differ_only_in_what_varies() -> None:
    shown = "TASK  AGE  COUNT\n5be0c38e  1.5s  3\n…\n"
    assert guide.match(shown, "TASK AGE COUNT\n0123abcd 20ms 3\nmore\n") == {"5be0c38e": "0123abcd"}
    assert guide.match(shown, "TASK AGE COUNT\n0123abcd 20ms 4\nmore\n") is None
    assert guide.match(shown, "JOB AGE COUNT\n0123abcd 20ms 3\nmore\n") is None
