"""Serves a deployment whose every second call fails, and calls it until the program is interrupted."""

import contextlib
import itertools
import time

import mobula
from mobula import serve


@serve.deployment(ray_actor_options={"num_cpus": 0})
class Ranker:
    def __init__(self) -> None:
        print("the ranker is loaded")

    def __call__(self, number: int) -> None:
        if number % 2:
            raise ValueError(f"<b>{number}</b> is odd")


mobula.init()
serve.start(http_options={"port": 0})
handle = serve.run(Ranker.bind(), route_prefix=None)
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
for number in itertools.count():
    with contextlib.suppress(ValueError):
        handle.remote(number).result()
    time.sleep(0.1)
