"""Serve beside Ray Serve: the same program, with one replica of each deployment and no access log. The load comes from tests/bench/httpload."""

import json
import os
import pwd
import signal
import socket
import subprocess
import time
from http.client import HTTPConnection
from pathlib import Path

OPTIONS = {"logging_config": {"enable_access_log": False}}


def build_load() -> str:
    """Builds the load generator in the working directory, with the caches of the user's real home."""
    program = os.path.abspath("httpload")
    env = {**os.environ, "HOME": pwd.getpwuid(os.getuid()).pw_dir}
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=Path(__file__).parents[1] / "httpload", env=env, check=True)
    return program


def get(port: int, path: str) -> dict[str, int] | None:
    """Returns one answer, or None when the request has failed."""
    connection = HTTPConnection("127.0.0.1", port)
    connection.request("GET", path)
    with connection.getresponse() as answer:
        return json.load(answer) if answer.status == 200 else None


def serving(peer: bool, quick: bool) -> dict[str, float]:
    """Measures the start, requests of several kinds, calls of a handle, and the recovery from a killed replica."""
    generator, seconds = build_load(), 2 if quick else 5
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]

    def load(path: str, connections: int) -> dict[str, float]:
        command = [generator, "-connections", str(connections), "-for", f"{seconds}s", f"http://127.0.0.1:{port}{path}?n=1"]
        result = json.loads(subprocess.check_output(command))
        assert not result["failed"], result
        return dict(result)

    began = time.perf_counter()
    import ray
    from ray import serve

    @serve.deployment
    class Plain:
        async def __call__(self, request):
            return {"n": int(request.query_params["n"]), "pid": os.getpid()}

        async def double(self, n):
            return 2 * n

    ray.init(num_cpus=4, include_dashboard=False)
    serve.start(http_options={"port": port}, **OPTIONS)
    handle = serve.run(Plain.bind(), **OPTIONS)
    first = get(port, "/?n=1")
    figures = {"serve: from the import to the first answer (s)": time.perf_counter() - began}
    figures["serve: 64 connections, requests /s"] = load("/", 64)["per_second"]
    figures["serve: 1 connection, median (ms)"] = load("/", 1)["median_ms"]

    calls, began = 0, time.perf_counter()
    while time.perf_counter() - began < seconds:
        calls += len([response.result() for response in [handle.double.remote(n) for n in range(64)]])
    figures["serve: a handle, 64 at a time, calls /s"] = calls / (time.perf_counter() - began)

    began = time.perf_counter()
    os.kill(first["pid"], signal.SIGKILL)
    while get(port, "/?n=1") in (None, first):
        time.sleep(0.01)
    figures["serve: from a killed replica to the next answer (s)"] = time.perf_counter() - began

    from fastapi import FastAPI

    api = FastAPI()

    @serve.deployment(max_ongoing_requests=64)
    @serve.ingress(api)
    class Ingress:
        def __init__(self, model):
            self.model = model

        @serve.batch(max_batch_size=32)
        async def double(self, ns):
            return [2 * n for n in ns]

        @api.get("/batched")
        async def batched(self, n: int):
            return await self.double(n)

        @api.get("/composed")
        async def composed(self, n: int):
            return await self.model.double.remote(n)

    serve.run(Ingress.bind(Plain.options(max_ongoing_requests=64).bind()), name="api", route_prefix="/api", **OPTIONS)
    figures["serve: FastAPI with batches, 64 connections, requests /s"] = load("/api/batched", 64)["per_second"]
    figures["serve: FastAPI calling a model, 64 connections, requests /s"] = load("/api/composed", 64)["per_second"]
    ray.shutdown()
    return figures


MEASUREMENTS = [serving]
