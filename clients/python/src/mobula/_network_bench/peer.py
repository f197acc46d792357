"""The actor that sends and receives on one node.

A timed call only keeps what it has received. A later call compares the bytes, so no time includes the comparison.
"""

from __future__ import annotations

import importlib
import os
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from mobula._network_bench.payload import Payload, WrongBytesError, compare


class Peer:
    """The actor on one node. ``module`` names the module with Ray's API."""

    def __init__(self, module: str) -> None:
        self._module = module
        self._ray: Any = importlib.import_module(module)
        self._kept: list[Any] = []
        self._group = ""

    def ready(self) -> None:
        """Returns when the actor runs."""

    def run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Returns the result of a function that runs on this node."""
        return function(*arguments)

    def put(self, payloads: list[Payload]) -> list[Any]:
        """Stores values on this node, and returns their refs."""
        return [self._ray.put(payload.array()) for payload in payloads]

    def keep(self, value: Any) -> None:
        """Keeps an argument."""
        self._kept = [value]

    def fetch(self, refs: list[Any]) -> None:
        """Gets values, and keeps them."""
        self._kept = self._ray.get(refs)

    def fetch_behind(self, bulk: list[Any], urgent: list[Any], delay_seconds: float) -> float:
        """Gets the urgent values while the bulk is on its way. Returns the seconds that the urgent values took."""
        with ThreadPoolExecutor(1) as pool:
            others = pool.submit(self._ray.get, bulk)
            time.sleep(delay_seconds)
            start = time.perf_counter()
            values = self._ray.get(urgent)
            seconds = time.perf_counter() - start
            self._kept = [*others.result(), *values]
        return seconds

    def verify(self, payloads: list[Payload]) -> None:
        """Compares the kept values with the payloads, and drops the values."""
        for value, payload in self._take(payloads):
            compare(value, payload.array())

    def verify_files(self, payloads: list[Payload]) -> None:
        """Compares the files of the working directory with the payloads."""
        import numpy as np

        for payload in payloads:
            compare(np.fromfile(file_name(payload), np.uint8), payload.array())

    def _take(self, payloads: list[Payload]) -> list[tuple[Any, Payload]]:
        kept, self._kept = self._kept, []
        if len(kept) != len(payloads):
            raise WrongBytesError(f"{len(kept)} values have arrived instead of {len(payloads)}")
        return list(zip(kept, payloads, strict=True))

    def join(self, group: str, size: int, rank: int, encrypt: bool) -> None:
        """Joins a group, for the collective operations until `leave`."""
        self._collective = importlib.import_module(f"{self._module}.util.collective")
        self._collective.init_collective_group(size, rank, "gloo", group, encrypt=None if encrypt else False)
        self._group = group

    def leave(self) -> None:
        """Leaves the group."""
        self._collective.destroy_collective_group(self._group)

    def prepare_sums(self, payloads: list[Payload], rank: int) -> None:
        """Creates the inputs of `allreduce`."""
        self._kept = [payload.summand(rank) for payload in payloads]

    def allreduce(self, with_barriers: bool) -> None:
        """Sums each input over all ranks."""
        for array in self._kept:
            self._allreduce(array)
            if with_barriers:
                self._barrier()

    def verify_sums(self, payloads: list[Payload], ranks: int) -> None:
        """Compares the results of `allreduce` with the correct sums, and drops the results."""
        for value, payload in self._take(payloads):
            compare(value, payload.total(ranks))

    def prepare_broadcast(self, payload: Payload, rank: int) -> None:
        """Creates the array of `broadcast`. Only rank 0 has the payload."""
        import numpy as np

        self._kept = [payload.array() if rank == 0 else np.ones(payload.size, np.uint8)]

    def broadcast(self) -> None:
        """Copies the array of rank 0 to all ranks."""
        self._broadcast(self._kept[0])

    def _allreduce(self, array: Any) -> None:
        self._collective.allreduce(array, self._group)

    def _broadcast(self, array: Any) -> None:
        self._collective.broadcast(array, 0, self._group)

    def _barrier(self) -> None:
        self._collective.barrier(self._group)


def file_name(payload: Payload) -> str:
    """Returns the name of a payload's file in a working directory."""
    return f"{payload.seed:016x}.bin"


def remove_snapshot(path: str, payloads: list[Payload]) -> None:
    """Removes a node's copy of a working directory from its cache, if the copy has these payloads and nothing else."""
    try:
        if sorted(os.listdir(path)) != sorted(map(file_name, payloads)):
            return
        # A part of a snapshot must never have the snapshot's name.
        removed = os.path.join(os.path.dirname(path), f".removed-{payloads[0].seed:016x}")
        os.rename(path, removed)
        shutil.rmtree(removed)
        os.remove(path + ".lock")
    except FileNotFoundError:
        pass  # Nodes on one machine may share a copy.
