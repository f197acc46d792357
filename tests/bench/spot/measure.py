"""Training on spot machines.

A parameter server, 20 workers and nested tasks run on six nodes, of which one is replaced again and again.

The head has the driver and the parameter server, and is never replaced. The same program runs on Mobula and on Ray.
"""

from __future__ import annotations

import collections
import importlib
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import numpy as np
from sample import QUICK, main, record

WORKERS = 2 if QUICK else 20
SPOT_NODES = 2 if QUICK else 5
REPLACEMENTS = 1 if QUICK else 5
PERIOD_SECONDS = 3 if QUICK else 20
# The remaining nodes have room for all work while a node is replaced.
NODE_CPUS = 8
SHARDS = 2
TASK_SECONDS = 0.5
# The weights and each gradient have 256 KB, so they go through the object stores.
PARAMETERS = 1 << 15
STORE_BYTES = 200 << 20
LAST_STEP_SECONDS = 120


def gradient(weights: Any, step: int, shard: int) -> Any:
    """Stands for the work on one shard of a batch."""
    time.sleep(TASK_SECONDS)
    return np.full_like(weights, step + shard)


class ParameterServer:
    """Adds the gradient of each step once, even if a retried call pushes it again."""

    def __init__(self) -> None:
        self.weights = np.zeros(PARAMETERS)
        self.steps: set[int] = set()

    def pull(self) -> Any:
        return self.weights

    def push(self, step: int, *gradients: Any) -> None:
        if step not in self.steps:
            self.steps.add(step)
            self.weights = self.weights + sum(gradients)

    def applied(self) -> set[int]:
        return self.steps


class Worker:
    """Runs the tasks of a step, and passes the refs of their results to the parameter server."""

    def __init__(self, server: Any) -> None:
        self.ray = importlib.import_module("ray")
        self.server = server
        self.gradient = self.ray.remote(num_cpus=0.25)(gradient)

    def train(self, step: int) -> int:
        weights = self.server.pull.remote()
        gradients = [self.gradient.remote(weights, step, shard) for shard in range(SHARDS)]
        # Otherwise this push would delay later calls of the server.
        self.ray.wait(gradients, num_returns=SHARDS, fetch_local=False)
        self.ray.get(self.server.push.remote(step, *gradients))
        return step


@dataclass
class Progress:
    """What the steps that have ended during a phase have achieved."""

    seconds: list[float] = field(default_factory=list)
    errors: collections.Counter[str] = field(default_factory=collections.Counter)


class Training:
    """Keeps one step in flight on each worker."""

    def __init__(self, ray: Any) -> None:
        self.ray = ray
        self.server = ray.remote(num_cpus=0, resources={"head": 1})(ParameterServer).remote()
        worker = ray.remote(num_cpus=1, max_restarts=-1, max_task_retries=-1, scheduling_strategy="SPREAD")(Worker)
        self.idle = [worker.remote(self.server) for _ in range(WORKERS)]
        self.numbers = itertools.count()
        self.running: dict[Any, tuple[Any, float]] = {}
        self.finished: set[int] = set()

    def run(self, seconds: float, progress: Progress, *, submit: bool = True) -> None:
        """Trains for some time. Without ``submit``, it only waits for the steps in flight."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and (submit or self.running):
            while submit and self.idle:
                worker = self.idle.pop()
                self.running[worker.train.remote(next(self.numbers))] = worker, time.monotonic()
            for ref in self.ray.wait(list(self.running), timeout=0.1)[0]:
                worker, began = self.running.pop(ref)
                self.idle.append(worker)
                try:
                    self.finished.add(self.ray.get(ref))
                    progress.seconds.append(time.monotonic() - began)
                except self.ray.exceptions.RayError as error:
                    progress.errors[type(error).__name__] += 1

    def check(self) -> None:
        """Compares the weights with those of a sequential run of the steps that the server has applied."""
        weights, applied = self.ray.get(
            [self.server.pull.remote(), self.server.applied.remote()], timeout=LAST_STEP_SECONDS
        )
        if (
            not self.finished <= applied
            or not (weights == sum(step + shard for step in applied for shard in range(SHARDS))).all()
        ):
            raise RuntimeError("the weights differ from those of a sequential run, or lack a finished step")


def measure() -> None:
    """Trains for one period on stable nodes, and then with faults.

    It kills and replaces the oldest spot node at the start of each further period.
    """
    ray = importlib.import_module("ray")
    head = {"num_cpus": 0, "resources": {"head": 1}, "object_store_memory": STORE_BYTES}
    cluster = importlib.import_module("ray.cluster_utils").Cluster(initialize_head=True, head_node_args=head)
    nodes: collections.deque[Any] = collections.deque()

    def add_node(*, wait: bool) -> None:
        nodes.append(cluster.add_node(wait=wait, num_cpus=NODE_CPUS, object_store_memory=STORE_BYTES))

    def replace_nodes() -> tuple[int, int]:
        """Returns how many nodes were killed, and how many have failed to start. A slow start delays the next kill."""
        began = time.monotonic()
        killed = 0
        failed = 0
        while time.monotonic() < began + REPLACEMENTS * PERIOD_SECONDS:
            if len(nodes) == SPOT_NODES:
                cluster.remove_node(nodes.popleft(), allow_graceful=False)
                killed += 1
            try:
                add_node(wait=False)  # Ray would wait until the old node is declared dead.
                time.sleep(max(0, began + killed * PERIOD_SECONDS - time.monotonic()))
            except Exception as error:  # Ray raises this class if a node has not started within 30 seconds.
                print("a node has not started:", error, file=sys.stderr)
                failed += 1
                time.sleep(1)
        return killed, failed

    try:
        for _ in range(SPOT_NODES):
            add_node(wait=True)
        ray.init(address=cluster.address, log_to_driver=False)
        training, stable, unstable = Training(ray), Progress(), Progress()
        for _ in range(3):  # All processes start during these steps.
            training.run(TASK_SECONDS, Progress())
            training.run(LAST_STEP_SECONDS, Progress(), submit=False)
        training.run(PERIOD_SECONDS, stable)
        with ThreadPoolExecutor(1) as trainer:  # Only the main thread can start a node of Ray.
            periods = trainer.submit(training.run, REPLACEMENTS * PERIOD_SECONDS, unstable)
            killed, failed = replace_nodes()
            periods.result()
        in_time = len(unstable.seconds)
        training.run(LAST_STEP_SECONDS, unstable, submit=False)
        training.check()
    finally:
        ray.shutdown()
        cluster.shutdown()
    print("errors:", dict(stable.errors + unstable.errors), file=sys.stderr)
    record("work", "Steps on stable nodes", "/s", len(stable.seconds) / PERIOD_SECONDS)
    record("work", "Steps while nodes are replaced", "/s", in_time / (REPLACEMENTS * PERIOD_SECONDS))
    record("work", "The longest step while nodes are replaced", "s", max(unstable.seconds))
    record("errors", "Nodes that were killed", "", killed)
    record("errors", "New nodes that have failed to start", "", failed)
    record("errors", "Steps that have finished", "", len(stable.seconds) + len(unstable.seconds))
    record("errors", "Steps that have failed", "", (stable.errors + unstable.errors).total())
    record("errors", "Steps that have not ended two minutes after the run", "", len(training.running))


if __name__ == "__main__":
    main(measure)
