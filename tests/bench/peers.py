"""Starts Frisky and Monarch for the benchmarks. Both use worker processes and Unix sockets."""

from __future__ import annotations

from typing import Any


def start_frisky(workers: int) -> Any:
    """Returns a local cluster whose workers have one thread each."""
    from frisky import LocalCluster

    return LocalCluster(
        n_workers=workers, threads_per_worker=1, processes=True, dashboard_address="127.0.0.1:0", silence_summary=True
    )


def start_monarch() -> Any:
    """Returns the mesh of this host."""
    from monarch.actor import this_host

    return this_host()


def monarch_actors(host: Any, cls: type, count: int) -> list[Any]:
    """Starts a mesh with one process for each instance of a class.

    For each instance, it returns a function that submits a call of ``step``.
    """
    from monarch.actor import Actor, endpoint

    class Member(Actor):
        def __init__(self) -> None:
            self.instance = cls()

        @endpoint
        def step(self, argument: int) -> Any:
            return self.instance.step(argument)

    mesh = host.spawn_procs({"processes": count}).spawn("members", Member)
    return [mesh.slice(processes=i).step.call_one for i in range(count)]


def stop_monarch() -> None:
    from monarch.actor import shutdown_context

    shutdown_context().get()
