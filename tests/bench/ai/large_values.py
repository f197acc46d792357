"""Measures workloads that pass large values between the processes of one node, on Mobula or on Ray.

Each workload gets a new node, and runs twice on it. Only the first run pays for new memory and for the workers'
imports.
"""

from __future__ import annotations

import contextlib
import importlib
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import psutil
from sample import QUICK, SYSTEM, main, record

WORKERS = 2
STORE_BYTES = 4 << 30  # No workload spills.
TOUCHED_BYTES = 3 << 30
FLOATS = (1 << 20) // 8
STEPS = 5 if QUICK else 250
PARTITIONS = 4 if QUICK else 32
FRAMES = 4 if QUICK else 100
ROWS = 100_000
SETTLE_SECONDS = 0.3
"""The pause before a run, in which a system can free the values of the run before."""

ray: Any = importlib.import_module("ray" if SYSTEM == "Ray" else "mobula")


@contextlib.contextmanager
def node() -> Iterator[None]:
    """Starts a node and its workers."""
    # A virtual machine gets a page from its host on first use. Otherwise the system that runs first would pay for that,
    # and the next would not.
    np.ones(1 if QUICK else TOUCHED_BYTES, np.uint8)
    ray.init(num_cpus=WORKERS, object_store_memory=STORE_BYTES, include_dashboard=False)
    try:
        nap = ray.remote(lambda: time.sleep(0.05))
        ray.get([nap.remote() for _ in range(4 * WORKERS)])
        yield
    finally:
        ray.shutdown()


def page_faults() -> dict[int, int]:
    """Returns the minor page faults of the driver and of each process below it, by process id."""
    faults = {}
    driver = psutil.Process()
    for process in (driver, *driver.children(recursive=True)):
        with contextlib.suppress(OSError):  # the process has exited
            faults[process.pid] = int(Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[7])
    return faults


def repeat(title: str, values: int, work: Callable[[], Any], is_right: Callable[[Any], bool]) -> None:
    """Records the time and the page faults of each run of a workload that stores so many values."""
    for run in ("first", "second"):
        time.sleep(SETTLE_SECONDS)
        before = page_faults()
        start = time.perf_counter()
        result = work()
        seconds = time.perf_counter() - start
        after = page_faults()
        if not is_right(result):
            raise AssertionError(f"wrong result: {title}")
        del result
        case = f"{title}, {run} run"
        record("values", case, "s", seconds)
        record("faults", case, "", sum(count - before.get(pid, 0) for pid, count in after.items()) / values)


class ParameterServer:
    def __init__(self) -> None:
        self.weights = np.zeros(FLOATS)

    def pull(self) -> np.ndarray:
        return self.weights

    def push(self, gradient: np.ndarray) -> None:
        self.weights += gradient

    def reset(self) -> np.ndarray:
        weights, self.weights = self.weights, np.zeros(FLOATS)
        return weights


def train(server: Any) -> None:
    for _ in range(STEPS):
        weights = ray.get(server.pull.remote())
        ray.get(server.push.remote(np.copysign(1.0, weights)))  # The gradient reads every weight, and is always 1.


def parameter_server() -> None:
    with node():
        server = ray.remote(num_cpus=0)(ParameterServer).remote()
        trainer = ray.remote(train)
        ray.get(server.reset.remote())
        repeat(
            "Parameter server",
            2 * WORKERS * STEPS,
            lambda: ray.get([trainer.remote(server) for _ in range(WORKERS)]),
            lambda _: bool((ray.get(server.reset.remote()) == WORKERS * STEPS).all()),
        )


def partition(source: int) -> list[np.ndarray]:
    return [np.full(FLOATS, float(source * PARTITIONS + target)) for target in range(PARTITIONS)]


def add_up(*pieces: np.ndarray) -> list[float]:
    return [float(piece.sum()) for piece in pieces]


def shuffle() -> None:
    with node():
        mapper = ray.remote(num_returns=PARTITIONS)(partition)
        reducer = ray.remote(add_up)

        def work() -> Any:
            pieces = [mapper.remote(source) for source in range(PARTITIONS)]
            return ray.get([reducer.remote(*column) for column in zip(*pieces, strict=True)])

        expected = (np.arange(PARTITIONS**2).reshape(PARTITIONS, PARTITIONS).T * FLOATS).tolist()
        repeat("Shuffle", PARTITIONS**2, work, lambda sums: sums == expected)


def score(frame: Any) -> Any:
    return frame.assign(score=frame["price"] * 0.5)


def frames() -> None:
    import pandas as pd  # The other workloads must not make a system load it.

    frame = pd.DataFrame(
        {
            "id": np.arange(ROWS),
            "price": np.random.default_rng(0).random(ROWS),
            "name": [f"user {i}" for i in range(ROWS)],
        }
    )
    inputs = [frame.assign(id=frame["id"] + i) for i in range(FRAMES)]
    with node():
        scorer = ray.remote(score)
        repeat(
            "Frames",
            2 * FRAMES,
            lambda: ray.get([scorer.remote(each) for each in inputs]),
            lambda results: all(result.equals(score(each)) for result, each in zip(results, inputs, strict=True)),
        )


if __name__ == "__main__":
    main(parameter_server, shuffle, frames)
