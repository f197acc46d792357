"""One interface to the systems that the workloads run on."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from functools import partial
from typing import Any

import peers

WORKERS = 2


class RayApi:
    """Mobula or Ray. ``read_only`` says that a task must copy a tensor before it changes the tensor."""

    def __init__(self, module: str, *, read_only: bool = False) -> None:
        self.read_only = read_only
        self.ray: Any = importlib.import_module(module)
        self.ray.init(num_cpus=WORKERS, include_dashboard=False)
        self.put, self.get, self.close = self.ray.put, self.ray.get, self.ray.shutdown

    def task(self, function: Callable[..., Any]) -> Any:
        """Returns a function that submits one call, and returns its future."""
        return self.ray.remote(function).remote

    def actors(self, cls: type, count: int) -> list[Any]:
        """Starts actors. For each actor, it returns a function that submits a call of the method ``step``."""
        remote = self.ray.remote(cls)
        return [partial(lambda actor, argument: actor.step.remote(argument), remote.remote()) for _ in range(count)]


class Frisky:
    """Frisky's futures.

    Tasks in one worker share a value, so a task must copy a tensor before it changes the tensor.
    """

    read_only = True

    def __init__(self) -> None:
        self.cluster = peers.start_frisky(WORKERS)
        self.client = self.cluster.get_client()
        self.get = self.client.gather

    def put(self, value: object) -> Any:
        return self.client.scatter([value])[0]

    def task(self, function: Callable[..., Any]) -> Any:
        return partial(self.client.submit, function)

    def close(self) -> None:
        self.client.close()
        self.cluster.close()


class Monarch:
    """Monarch's actors."""

    def __init__(self) -> None:
        self.actors = partial(peers.monarch_actors, peers.start_monarch())
        self.close = peers.stop_monarch

    def get(self, futures: Any) -> Any:
        return [future.get() for future in futures] if isinstance(futures, list) else futures.get()


SYSTEMS: dict[str, Callable[[], Any]] = {
    "Mobula": partial(RayApi, "mobula"),
    "Ray": partial(RayApi, "ray"),
    "Ray, zero-copy": partial(RayApi, "ray", read_only=True),
    "Frisky": Frisky,
    "Monarch": Monarch,
}
