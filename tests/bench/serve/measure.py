"""Serve compared with Ray Serve: the same program, with one replica of each deployment and no access log.

The load comes from httpload.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection
from urllib.parse import urlsplit

from sample import BUILT, QUICK, main, record

OPTIONS = {"logging_config": {"enable_access_log": False}}
GENERATOR = str(BUILT / "httpload")
SECONDS, ROUNDS = (1, 1) if QUICK else (2, 3)


def get(port: int, path: str) -> dict[str, int] | None:
    """Returns one answer, or None when the request has failed."""
    connection = HTTPConnection("127.0.0.1", port)
    connection.request("GET", path)
    with connection.getresponse() as answer:
        return json.load(answer) if answer.status == 200 else None


def serving() -> None:
    """Measures the start, requests of several kinds, calls of a handle, and the recovery from a killed replica."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]

    def load(path: str, connections: int) -> dict[str, float]:
        command = [
            GENERATOR,
            "-connections",
            str(connections),
            "-for",
            f"{SECONDS}s",
            f"http://127.0.0.1:{port}{path}?n=1",
        ]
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
    record("ray", "from the import to the first answer", "s", time.perf_counter() - began)
    record("ray", "64 connections", "requests/s", load("/", 64)["per_second"])
    record("ray", "1 connection, median", "ms", load("/", 1)["median_ms"])

    calls = 0
    began = time.perf_counter()
    while time.perf_counter() - began < SECONDS:
        calls += len([response.result() for response in [handle.double.remote(n) for n in range(64)]])
    record("ray", "a handle, 64 at a time", "calls/s", calls / (time.perf_counter() - began))

    began = time.perf_counter()
    os.kill(first["pid"], signal.SIGKILL)
    while get(port, "/?n=1") in (None, first):
        time.sleep(0.01)
    record("ray", "from a killed replica to the next answer", "s", time.perf_counter() - began)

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
    record("ray", "FastAPI with batches, 64 connections", "requests/s", load("/api/batched", 64)["per_second"])
    record("ray", "FastAPI calling a model, 64 connections", "requests/s", load("/api/composed", 64)["per_second"])
    ray.shutdown()


def fastapi_app():
    """Returns the application of `with_uvicorn`."""
    from fastapi import FastAPI

    api = FastAPI()

    @api.get("/")
    async def double(n: int):
        return {"n": 2 * n, "pid": os.getpid()}

    return api


def wait_for_workers(port: int, workers: int) -> None:
    """Returns when that many processes have answered."""
    pids = set()
    while len(pids) < workers:
        try:
            pids.add(get(port, "/?n=1")["pid"])
        except ConnectionRefusedError:
            time.sleep(0.1)


def measure_round(port: int, parts: dict[str, list[int]]) -> tuple[float, dict[str, float]]:
    """Returns the throughput of one second, and the CPU microseconds per request of each part of a server.

    ``parts`` has their process ids.
    """
    import psutil

    def cpu_s() -> dict[str, float]:
        return {name: sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids) for name, pids in parts.items()}

    before = cpu_s()
    result = json.loads(
        subprocess.check_output([GENERATOR, "-connections", "64", "-for", "1s", f"http://127.0.0.1:{port}/?n=1"])
    )
    assert not result["failed"], result
    used = {name: 1e6 * (now - before[name]) / result["answered"] for name, now in cpu_s().items()}
    return result["per_second"], used


def parts_of_serve() -> dict[str, list[int]]:
    """Returns the process ids of the replicas, the proxy and the node that this process has started."""
    import psutil
    from ray.util import state

    actors = state.list_actors(filters=[("state", "=", "ALIVE")])
    (holder,) = [psutil.Process(actor.pid) for actor in actors if actor.class_name == "ServeProxy"]
    return {
        "the application": [actor.pid for actor in actors if actor.class_name == "ServeReplica"],
        "the proxy": [process.pid for process in holder.children()],
        "the node": [next(process.pid for process in holder.parents() if process.ppid() == os.getpid())],
    }


def compare(workers: int) -> None:
    """Loads uvicorn and Serve in turn, so that a change in the machine's speed affects both."""
    import psutil
    import ray
    from ray import serve

    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ["--factory", "--port", str(port), "--workers", str(workers), "--no-access-log", "--log-level", "warning"]
    with subprocess.Popen([sys.executable, "-m", "uvicorn", "serve.measure:fastapi_app", *options]) as uvicorn:
        try:
            wait_for_workers(port, workers)
            ray.init(num_cpus=4)
            url = serve.start(http_options={"port": 0}, **OPTIONS).root_url
            serve.run(
                serve.deployment(serve.ingress(fastapi_app)(), num_replicas=workers, max_ongoing_requests=64).bind()
            )
            processes = [uvicorn.pid, *(process.pid for process in psutil.Process(uvicorn.pid).children())]
            servers = {
                "uvicorn": (port, {"the application": processes}),
                "Mobula": (urlsplit(url).port, parts_of_serve()),
            }
            _warm_up, *measured = [
                {name: measure_round(*server) for name, server in servers.items()} for _ in range(1 + ROUNDS)
            ]
        finally:
            uvicorn.terminate()
            ray.shutdown()
    case = "One process" if workers == 1 else f"{workers} processes"
    for found in measured:
        for system, (rate, used) in found.items():
            record("uvicorn", case, "requests/s", rate, column=system)
            for part, microseconds in used.items():
                record("cpu", f"{case}: {part}", "µs", microseconds, column=system)


def with_uvicorn() -> None:
    """Measures one FastAPI application at 64 connections.

    It runs under uvicorn with one and two workers, and under Serve with as many replicas.
    """
    compare(1)
    compare(2)


if __name__ == "__main__":
    main(serving, with_uvicorn)
