"""Ray's Serve: HTTP, handles, an answer that is passed on before it is there, errors, streams, autoscaling, and where
it listens.
"""

import asyncio
import json
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import psutil
import ray
from fastapi import FastAPI
from ray import serve
from ray._common.test_utils import wait_for_condition

api = FastAPI()
gate = Path("gate").absolute()  # It is a file, because a call would reach only one of the replicas.


@serve.deployment(autoscaling_config={"max_replicas": 2, "target_ongoing_requests": 1, "upscale_delay_s": 0})
class Divider:
    async def __call__(self, x):
        return 12 // x

    async def held(self):
        while not gate.exists():
            await asyncio.sleep(0.05)
        return 6

    async def count(self, n):
        for i in range(n):
            yield i


@serve.deployment
@serve.ingress(api)
class Front:
    def __init__(self, divider):
        self.divider = divider

    @api.get("/twice")
    async def twice(self, x: int):
        return await self.divider.remote(self.divider.remote(x))


def raises(kind, call):
    try:
        call()
    except kind:
        return True
    return False


assert raises(ValueError, lambda: Divider.options(max_replicas_per_node=1))
# While this socket is bound, the system gives its port to no other program. It does not listen, so the proxy can use
# the port.
reserved = socket.socket()
reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
reserved.bind(("127.0.0.1", 0))
port = reserved.getsockname()[1]
ray.init(num_cpus=4)
serve.start(http_options={"port": port})
serve.run(Front.bind(Divider.bind()))
assert serve.run.__module__ == "ray.serve.api"
assert urllib.request.urlopen(f"http://127.0.0.1:{port}/twice?x=4").read() == b"4"

divider = serve.get_deployment_handle("Divider", "default")
assert divider.remote(3).result() == 4
assert divider.options(_by_reference=False).remote(3).result() == 4
assert raises(ZeroDivisionError, divider.remote(0).result)
assert raises(ZeroDivisionError, divider.remote(divider.remote(0)).result)
assert list(divider.options(stream=True).count.remote(3)) == [0, 1, 2]

listing = [
    sys.executable,
    "-m",
    "mobula",
    "list",
    "libraries",
    "--json",
    "--address",
    ray.init(ignore_reinit_error=True)["session_dir"],
]


def document():
    return next(
        row["status"] for row in json.loads(subprocess.check_output(listing))["libraries"] if row["library"] == "serve"
    )


def shows_the_errors():
    row = next(row for row in document()["deployments"] if row["name"] == "Divider")
    assert "12 // x" in row["last_error"]["traceback"]
    return (
        row["status"] == "HEALTHY"
        and any(row["traffic"]["errors"])
        and "ZeroDivisionError" in row["last_error"]["summary"]
    )


assert raises(ZeroDivisionError, divider.remote(0).result)
wait_for_condition(shows_the_errors, timeout=120, retry_interval_ms=1000)

held = divider.held.remote()
assert raises(TimeoutError, lambda: held.result(timeout_s=0.1))
if ray.__version__ < "2.60":  # These releases wait for the answer before they return its ref.
    gate.touch()
passed_on = ray.remote(lambda x: x + 1).remote(held._to_object_ref_sync())
gate.touch()
assert (ray.get(passed_on), held.result()) == (7, 6)

gate.unlink()
load = [divider.held.remote() for _ in range(4)]
wait_for_condition(
    lambda: serve.status().applications["default"].deployments["Divider"].replica_states.get("RUNNING") == 2,
    timeout=180,
)
for response in load:
    response.cancel()

actors = [psutil.Process(actor.pid) for actor in ray.util.state.list_actors(filters=[("state", "=", "ALIVE")])]
hosts = {
    c.laddr.ip.removeprefix("::ffff:")
    for actor in actors
    for c in actor.net_connections()
    if c.status == psutil.CONN_LISTEN
}
assert hosts == {"127.0.0.1"}, hosts
serve.shutdown()
wait_for_condition(lambda: not ray.util.list_named_actors(all_namespaces=True), timeout=60)
