"""OpenTelemetry's exporter for OTLP over HTTP, with another transport.

The transport adds JSON and keeps the endpoint's query out of error messages.
"""

from __future__ import annotations

import base64
import gzip
import json
import zlib
from typing import Any
from urllib.parse import urlsplit

import requests
from google.protobuf.json_format import MessageToDict
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from requests.adapters import HTTPAdapter

__all__: list[str] = []


def http_exporter(
    endpoint: str, headers: dict[str, str] | None, timeout_s: float, *, is_base: bool, as_json: bool
) -> OTLPSpanExporter:
    """Returns an exporter that sends to ``endpoint``.

    If ``is_base`` is true, the path of traces is added to the endpoint's path.
    """
    url = urlsplit(endpoint or "http://localhost:4318")
    if is_base:
        url = url._replace(path=f"{url.path.rstrip('/')}/v1/traces")
    session = requests.Session()
    session.mount(f"{url.scheme}://", _Transport(bool(url.query), as_json))
    return OTLPSpanExporter(url.geturl(), headers=headers, timeout=timeout_s, session=session)


class _Transport(HTTPAdapter):
    """Sends the exporter's requests."""

    def __init__(self, has_query: bool, as_json: bool) -> None:
        super().__init__()
        self._has_query = has_query
        self._as_json = as_json

    def send(self, request: requests.PreparedRequest, *args: Any, **kwargs: Any) -> requests.Response:
        if self._as_json:
            request = _to_json(request)
        try:
            return super().send(request, *args, **kwargs)
        except requests.RequestException as e:
            if not self._has_query:
                raise
            # The exporter logs the error, which shows the URL. The query may be a token. The error's type decides about
            # a retry.
            raise type(e)(str(e).replace(urlsplit(request.url or "").query, "...")) from None


_CODECS: dict[object, tuple[Any, Any]] = {
    "gzip": (gzip.decompress, gzip.compress),
    "deflate": (zlib.decompress, zlib.compress),
}


def _to_json(request: requests.PreparedRequest) -> requests.PreparedRequest:
    """Returns a request with the same spans in OTLP's JSON.

    That is protobuf's JSON with hexadecimal ids and numbers for enums.

    OpenTelemetry's exporter for JSON is in beta and requires one exact version of the other OpenTelemetry packages.
    """
    decompress, compress = _CODECS.get(request.headers.get("Content-Encoding"), (bytes, bytes))
    batch = MessageToDict(ExportTraceServiceRequest.FromString(decompress(request.body)), use_integers_for_enums=True)
    spans = [
        span
        for resource in batch.get("resourceSpans", ())
        for scope in resource.get("scopeSpans", ())
        for span in scope.get("spans", ())
    ]
    for span in spans:
        for item in (span, *span.get("links", ())):
            for key in item.keys() & {"traceId", "spanId", "parentSpanId"}:
                item[key] = base64.b64decode(item[key]).hex()
    converted = request.copy()
    converted.headers["Content-Type"] = "application/json"
    converted.prepare_body(compress(json.dumps(batch).encode()), None)
    return converted
