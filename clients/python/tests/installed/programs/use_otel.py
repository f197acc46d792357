"""Exports the spans of a driver and a worker with each protocol, to collectors in this process."""

import os
import queue
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc

PROGRAM = """
import sys, mobula
def square(x): return x * x
mobula.init(num_cpus=1)
assert mobula.get(mobula.remote(square).remote(3)) == 9
sys.stdin.read()
"""
bodies: queue.Queue[bytes]


def export(body: bytes, context: object = None) -> bytes:
    bodies.put(body)
    return b""


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        export(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()


http_server = ThreadingHTTPServer(("127.0.0.1", 0), Collector)
threading.Thread(target=http_server.serve_forever, daemon=True).start()
methods = {"Export": grpc.unary_unary_rpc_method_handler(export)}
grpc_server = grpc.server(
    ThreadPoolExecutor(),
    [grpc.method_handlers_generic_handler("opentelemetry.proto.collector.trace.v1.TraceService", methods)],
)
grpc_port = grpc_server.add_insecure_port("127.0.0.1:0")
grpc_server.start()

for protocol, port in (
    ("grpc", grpc_port),
    ("http/protobuf", http_server.server_port),
    ("http/json", http_server.server_port),
):
    bodies = queue.Queue()
    os.environ.update(
        OTEL_EXPORTER_OTLP_PROTOCOL=protocol,
        OTEL_EXPORTER_OTLP_ENDPOINT=f"http://127.0.0.1:{port}",
        OTEL_BSP_SCHEDULE_DELAY="100",
    )
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdin=subprocess.PIPE) as driver:
        missing = {b"submit", b"run"}
        while missing:
            missing -= set(re.findall(rb"(submit|run) [\w.]*square", bodies.get(timeout=120)))
    assert driver.returncode == 0
grpc_server.stop(None)
