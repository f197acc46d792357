"""Two ways to train with a parameter server on the head. Their tasks sleep, and they run on Mobula and on Ray."""

from __future__ import annotations

import collections
import importlib
import itertools
import time
from dataclasses import dataclass, field
from typing import Any

import numpy as np

SHARDS = 2
TASK_SECONDS = 0.5
# The weights and each gradient have 256 KB, so they go through the object stores.
PARAMETERS = 1 << 15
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
    ends: list[float] = field(default_factory=list)
    errors: collections.Counter[str] = field(default_factory=collections.Counter)

    def add(self, began: float) -> None:
        """Adds a step that has just finished."""
        self.ends.append(time.monotonic())
        self.seconds.append(self.ends[-1] - began)


class Training:
    """Keeps one step in flight on each worker."""

    def __init__(self, ray: Any, workers: int) -> None:
        self.ray = ray
        self.server = start_server(ray)
        worker = ray.remote(num_cpus=1, max_restarts=-1, max_task_retries=-1, scheduling_strategy="SPREAD")(Worker)
        self.idle = [worker.remote(self.server) for _ in range(workers)]
        self.numbers = itertools.count()
        self.running: dict[Any, tuple[Any, float]] = {}
        self.finished: set[int] = set()

    def run(self, seconds: float, progress: Progress, *, submit: bool = True) -> None:
        """Trains for some time. Without ``submit``, it only waits for the steps in flight."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and (submit or self.running):
            while submit and self.idle:
                worker = self.idle.pop()
                self.running[worker.train.remote(next(self.numbers))] = (worker, time.monotonic())
            for ref in self.ray.wait(list(self.running), timeout=0.1)[0]:
                worker, began = self.running.pop(ref)
                self.idle.append(worker)
                try:
                    self.finished.add(self.ray.get(ref))
                    progress.add(began)
                except self.ray.exceptions.RayError as error:
                    progress.errors[type(error).__name__] += 1

    def warm_up(self) -> None:
        """Runs the steps during which all processes start."""
        for _ in range(3):
            self.run(TASK_SECONDS, Progress())
            self.run(LAST_STEP_SECONDS, Progress(), submit=False)

    def check(self) -> None:
        """Raises an error if the weights are wrong."""
        check_weights(self.ray, self.server, self.finished, SHARDS)


class Rounds:
    """Runs one step at a time. Each step waits for a task on every shard, as synchronous training does."""

    def __init__(self, ray: Any, shards: int) -> None:
        self.ray = ray
        self.shards = shards
        self.server = start_server(ray)
        self.gradient = ray.remote(num_cpus=1)(gradient)
        self.finished: set[int] = set()

    def run(self, seconds: float, progress: Progress, *, submit: bool = True) -> None:
        """Trains for some time, and finishes the last step. So nothing is in flight without ``submit``."""
        end = time.monotonic() + seconds
        while submit and (began := time.monotonic()) < end:
            step, weights = len(self.finished), self.server.pull.remote()
            gradients = [self.gradient.remote(weights, step, shard) for shard in range(self.shards)]
            self.ray.get(self.server.push.remote(step, *gradients), timeout=LAST_STEP_SECONDS)
            self.finished.add(step)
            progress.add(began)

    def warm_up(self) -> None:
        """Runs the steps during which all processes start."""
        while len(self.finished) < 10:
            self.run(TASK_SECONDS, Progress())

    def check(self) -> None:
        """Raises an error if the weights are wrong."""
        check_weights(self.ray, self.server, self.finished, self.shards)


def start_server(ray: Any) -> Any:
    return ray.remote(num_cpus=0, resources={"head": 1})(ParameterServer).remote()


def check_weights(ray: Any, server: Any, finished: set[int], shards: int) -> None:
    """Compares the weights with those of a sequential run of the steps that the server has applied."""
    weights, applied = ray.get([server.pull.remote(), server.applied.remote()], timeout=LAST_STEP_SECONDS)
    if not finished <= applied or (weights != sum(step + shard for step in applied for shard in range(shards))).any():
        raise RuntimeError("the weights differ from those of a sequential run, or lack a finished step")
