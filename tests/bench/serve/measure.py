"""Serve compared with Ray Serve and uvicorn. No server writes an access log, and the load comes from httpload."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
from http.client import HTTPConnection
from typing import NamedTuple

from sample import BUILT, QUICK, SYSTEM, main, record

OPTIONS = {"logging_config": {"enable_access_log": False}}
GENERATOR = str(BUILT / "httpload")
SECONDS = 1 if QUICK else 2
ONGOING_MAX = 1000
"""The limit of each replica, which no load reaches. uvicorn has none."""


class Load(NamedTuple):
    case: str
    path: str
    connections: int
    streams: bool = False
    upload_bytes: int = 0
    table: str = "rates"


TRIVIAL = Load("trivial requests, 32 connections", "/trivial", 32)
STREAMS = Load("streamed tokens, 128 connections", "/tokens", 128, streams=True)
LOADS = [
    TRIVIAL,
    Load("trivial requests, 1 connection", "/trivial", 1),
    Load("requests in batches, 64 connections", "/batched", 64),
    Load("requests through two deployments, 32 connections", "/composed", 32),
    STREAMS,
    Load("tokens through two deployments, 128 connections", "/relayed", 128, streams=True),
    Load("uploads of 1 MB, 8 connections", "/upload", 8, upload_bytes=1_000_000),
]
TWO_PROCESSES = Load("trivial requests to two processes, 64 connections", "/trivial", 64)
EACH_NODE = [
    Load("a replica on each node, 1 connection", "/trivial", 1, table="nodes"),
    Load("a replica on each node, 32 connections", "/trivial", 32, table="nodes"),
]
OTHER_NODE = [
    Load("a replica only on the other node, 1 connection", "/trivial", 1, table="nodes"),
    Load("a replica only on the other node, 32 connections", "/trivial", 32, table="nodes"),
]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def get(port: int, path: str) -> dict[str, int] | None:
    """Returns one answer, or None when the request has failed."""
    with contextlib.closing(HTTPConnection("127.0.0.1", port)) as connection, contextlib.suppress(ConnectionError):
        connection.request("GET", path)
        with connection.getresponse() as answer:
            return json.load(answer) if answer.status == 200 else None
    return None


def wait_for_processes(port: int, path: str, count: int) -> None:
    """Returns when that many processes have answered."""
    pids = set()
    while len(pids) < count:
        if (answer := get(port, f"{path}?n=1")) is None:
            time.sleep(0.1)
        else:
            pids.add(answer["pid"])


def measure(port: int, load: Load, parts: dict[str, list[int]]) -> None:
    """Records a load's rate and latency after a warm-up. ``parts`` has the process ids of the server's parts."""
    import psutil
    from serve.application import TOKEN, TOKENS

    def send(seconds: float) -> dict[str, float]:
        command = [GENERATOR, f"-connections={load.connections}", f"-for={seconds}s", f"-upload={load.upload_bytes}"]
        command += [f"-expect={TOKENS * len(TOKEN)}"] * load.streams
        result = json.loads(subprocess.check_output([*command, f"http://127.0.0.1:{port}{load.path}?n=1"]))
        assert not result["failed"], (load, result)
        return result

    def cpu_s() -> dict[str, float]:
        return {name: sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids) for name, pids in parts.items()}

    send(SECONDS / 5)
    before = cpu_s()
    result = send(SECONDS)
    each, unit = (TOKENS, "token") if load.streams else (1, "request")
    record(load.table, load.case, f"{unit}s/s", each * result["per_second"])
    if load.table == "rates":
        record("tail", load.case, "ms", result["p99_ms"])
    if load in (TRIVIAL, STREAMS):
        for part, now in cpu_s().items():
            record("cpu", f"a {unit}: {part}", "µs", 1e6 * (now - before[part]) / (each * result["answered"]))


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


def on_serve() -> None:
    """Measures the application as a deployment of Mobula or Ray."""
    import ray
    from ray import serve
    from serve import application

    @serve.deployment(max_ongoing_requests=ONGOING_MAX)
    class Model:
        async def double(self, n):
            return 2 * n

        async def tokens(self):
            async for token in application.generate():
                yield token

    @serve.deployment(max_ongoing_requests=ONGOING_MAX)
    @serve.ingress(application.api)
    class Ingress:
        def __init__(self, model):
            application.use_serve(model)

    port = free_port()
    ray.init(num_cpus=4, include_dashboard=False)
    serve.start(http_options={"port": port}, **OPTIONS)
    serve.run(Ingress.bind(Model.bind()), **OPTIONS)
    wait_for_processes(port, "/trivial", 1)
    parts = parts_of_serve() if SYSTEM == "Mobula" else {}
    for load in LOADS:
        measure(port, load, parts)
    serve.delete("default")
    serve.run(Ingress.options(num_replicas=2).bind(Model.bind()), **OPTIONS)
    wait_for_processes(port, "/trivial", 2)
    measure(port, TWO_PROCESSES, {})
    serve.shutdown()
    ray.shutdown()


def on_two_nodes() -> None:
    """Measures the trivial requests with one proxy, on a cluster of two nodes on this machine."""
    import ray
    from ray import serve
    from ray.cluster_utils import Cluster
    from serve import application

    @serve.deployment(max_ongoing_requests=ONGOING_MAX, max_replicas_per_node=1)
    @serve.ingress(application.api)
    class Ingress:
        pass

    port = free_port()
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 2, "include_dashboard": False})
    try:
        cluster.add_node(num_cpus=2, resources={"other": 1})
        ray.init(address=cluster.address)
        serve.start(proxy_location="HeadOnly", http_options={"port": port}, **OPTIONS)
        for loads, options in (
            (EACH_NODE, {"num_replicas": 2}),
            (OTHER_NODE, {"ray_actor_options": {"resources": {"other": 1}}}),
        ):
            serve.run(Ingress.options(**options).bind(), **OPTIONS)
            wait_for_processes(port, "/trivial", 1)
            for load in loads:
                measure(port, load, {})
            serve.delete("default")
        serve.shutdown()
    finally:
        ray.shutdown()
        cluster.shutdown()


def on_uvicorn() -> None:
    """Measures the application under uvicorn, with uvloop and httptools. A second server is the second deployment."""

    def start(workers: int, model_port: int = 0) -> tuple[int, int]:
        port = free_port()
        command = [sys.executable, "-m", "uvicorn", "serve.application:for_uvicorn", "--factory", f"--port={port}"]
        command += [f"--workers={workers}", "--loop=uvloop", "--http=httptools", "--no-access-log"]
        variables = {**os.environ, "BENCH_MODEL_URL": f"http://127.0.0.1:{model_port or port}"}
        server = servers.enter_context(subprocess.Popen(command, env=variables))
        servers.callback(server.terminate)
        wait_for_processes(port, "/trivial", workers)
        return port, server.pid

    with contextlib.ExitStack() as servers:
        port, pid = start(1, model_port=start(1)[0])
        for load in LOADS:
            measure(port, load, {"the application": [pid]})
        measure(start(2)[0], TWO_PROCESSES, {})


def lifecycle() -> None:
    """Measures the start, the calls of a driver's handle, and the recovery from a killed replica."""
    port = free_port()
    began = time.perf_counter()
    import ray
    from ray import serve

    @serve.deployment(max_ongoing_requests=ONGOING_MAX)
    class Plain:
        async def __call__(self, request):
            return {"pid": os.getpid()}

        async def double(self, n):
            return 2 * n

    ray.init(num_cpus=4, include_dashboard=False)
    serve.start(http_options={"port": port}, **OPTIONS)
    handle = serve.run(Plain.bind(), **OPTIONS)
    while (first := get(port, "/")) is None:
        time.sleep(0.01)
    record("lifecycle", "from the import to the first answer", "s", time.perf_counter() - began)

    handle.double.remote(0).result()
    calls = 0
    began = time.perf_counter()
    while time.perf_counter() - began < SECONDS:
        calls += len([response.result() for response in [handle.double.remote(n) for n in range(64)]])
    record("lifecycle", "a driver's handle, 64 calls at a time", "calls/s", calls / (time.perf_counter() - began))

    began = time.perf_counter()
    os.kill(first["pid"], signal.SIGKILL)
    while get(port, "/") in (None, first):
        time.sleep(0.01)
    record("lifecycle", "from a killed replica to the next answer", "s", time.perf_counter() - began)
    serve.shutdown()
    ray.shutdown()


if __name__ == "__main__":
    main(on_serve, on_two_nodes, on_uvicorn, lifecycle)
