"""Serve beside Ray Serve: the same program, with one replica of each deployment and no access log. The load comes from tests/bench/httpload."""

import json
import os
import pwd
import signal
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from urllib.parse import urlsplit

OPTIONS = {"logging_config": {"enable_access_log": False}}
RATE = "requests /s"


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


def fastapi_app():
    """Returns the application of `beside_uvicorn`."""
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


def measure_round(generator: str, port: int, parts: dict[str, list[int]]) -> dict[str, float]:
    """Returns the throughput of one second, and the CPU time of each part of a server. ``parts`` has their process ids."""
    import psutil

    def cpu_s() -> dict[str, float]:
        return {name: sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids) for name, pids in parts.items()}

    before = cpu_s()
    result = json.loads(subprocess.check_output([generator, "-connections", "64", "-for", "1s", f"http://127.0.0.1:{port}/?n=1"]))
    assert not result["failed"], result
    used = {f"CPU of {name} for 1,000 requests (ms)": 1e6 * (now - before[name]) / result["answered"] for name, now in cpu_s().items()}
    return {RATE: result["per_second"], **used}


def parts_of_serve() -> dict[str, list[int]]:
    """Returns the process ids of the replicas, the proxy and the node that this process has started."""
    import psutil
    from ray.util import state

    actors = state.list_actors(filters=[("state", "=", "ALIVE")])
    (holder,) = [psutil.Process(actor.pid) for actor in actors if actor.class_name == "ServeProxy"]
    return {
        "the replicas": [actor.pid for actor in actors if actor.class_name == "ServeReplica"],
        "the proxy": [process.pid for process in holder.children()],
        "the node": [next(process.pid for process in holder.parents() if process.ppid() == os.getpid())],
    }


def compare(generator: str, workers: int, rounds: int) -> dict[str, float]:
    """Loads uvicorn and Serve in turn, so that a change in the machine's speed affects both. Returns the medians of the rounds."""
    import psutil
    import ray
    from ray import serve

    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ["--factory", "--port", str(port), "--workers", str(workers), "--no-access-log", "--log-level", "warning"]
    with subprocess.Popen([sys.executable, "-m", "uvicorn", "serve_lines:fastapi_app", *options]) as uvicorn:
        try:
            wait_for_workers(port, workers)
            ray.init(num_cpus=4)
            url = serve.start(http_options={"port": 0}, **OPTIONS).root_url
            serve.run(serve.deployment(serve.ingress(fastapi_app)(), num_replicas=workers, max_ongoing_requests=64).bind())
            processes = [uvicorn.pid, *(process.pid for process in psutil.Process(uvicorn.pid).children())]
            servers = {
                f"uvicorn with --workers {workers}": (port, {"the workers": processes}),
                f"FastAPI with num_replicas={workers}": (urlsplit(url).port, parts_of_serve()),
            }
            _warm_up, *measured = [{name: measure_round(generator, *server) for name, server in servers.items()} for _ in range(1 + rounds)]
        finally:
            uvicorn.terminate()
            ray.shutdown()
    figures = {f"serve: {name}, {line}": median(r[name][line] for r in measured) for name, lines in measured[0].items() for line in lines}
    shares = [100 * ours[RATE] / theirs[RATE] for theirs, ours in (r.values() for r in measured)]
    summary = {"median": median(shares), "worst round": min(shares), "best round": max(shares)}
    return figures | {f"serve: num_replicas={workers}, {which}, % of uvicorn's requests /s": share for which, share in summary.items()}


def beside_uvicorn(peer: bool, quick: bool) -> dict[str, float]:
    """Measures one FastAPI application at 64 connections: under uvicorn with one and two workers, and under Serve with as many replicas."""
    if peer:
        return {}
    generator, rounds = build_load(), 3 if quick else 9
    return compare(generator, 1, rounds) | compare(generator, 2, rounds)


MEASUREMENTS = [serving, beside_uvicorn]
