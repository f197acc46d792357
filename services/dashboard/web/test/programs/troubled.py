"""Causes each problem that its arguments name, and sends HTTP requests until it is killed.

Without arguments, it only starts Serve, so that the controller belongs to another job than the deployments.
"""

import contextlib
import itertools
import os
import signal
import sys
import threading
import time
import urllib.request

import mobula
from mobula import serve


async def answer(scope, receive, send) -> None:
    """Is a plain ASGI application, because the environment of these tests has no Starlette."""
    if scope["type"] != "http":
        return
    if serve.get_replica_context().servable_object.crashes:
        os._exit(1)
    if scope["query_string"] == b"hang":
        threading.Event().wait()
    if scope["query_string"] == b"fail":
        raise ValueError("<img src=x> is no number")
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"fine"})


@serve.deployment(num_replicas=2, ray_actor_options={"num_cpus": 0})
@serve.ingress(answer)
class Model:
    def __init__(self, crashes: bool = False) -> None:
        self.crashes = crashes


@serve.deployment(max_constructor_retry_count=1)
class Missing:
    def __init__(self) -> None:
        raise FileNotFoundError("<img src=x>.pt")


@mobula.remote(num_cpus=0, max_restarts=1, max_task_retries=1)
class Counter:
    def pid(self) -> int:
        return os.getpid()


def get(path: str) -> None:
    with contextlib.suppress(OSError):
        urllib.request.urlopen(url + path, timeout=1).close()


def keep_asking(name: str) -> None:
    for number in itertools.count():
        get(f"/{name}?fail" if name == "failing" and number % 50 == 0 else f"/{name}")
        time.sleep(0.02)


mobula.init()
url = serve.start(http_options={"port": 0}).root_url if len(sys.argv) == 1 else serve.connect().root_url
for fault in sys.argv[1:]:
    if fault == "restarted":
        counter = Counter.remote()
        os.kill(mobula.get(counter.pid.remote()), signal.SIGKILL)
        mobula.get(counter.pid.remote())
        continue
    with contextlib.suppress(serve.exceptions.DeployError):
        serve.run((Missing if fault == "refused" else Model).bind(), name=fault, route_prefix=f"/{fault}")
        threading.Thread(target=keep_asking, args=(fault,), daemon=True).start()
        if fault == "stuck":
            get("/stuck?hang")
        elif fault.startswith(("updated", "good")):
            get(f"/{fault}")
            serve.run(Model.bind(crashes=fault == "updated"), name=fault, route_prefix=f"/{fault}")
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
threading.Event().wait()
