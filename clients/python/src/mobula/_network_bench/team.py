"""The job that runs the patterns, with an actor on each chosen node."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any

from mobula._network_bench.payload import payloads
from mobula._network_bench.peer import Peer

_WARM_UP_BYTES = 110_000
"""This is just above the inline limit, so the nodes open their connections for transfers."""


class StepTimeoutError(TimeoutError):
    """Some calls have not finished within the team's timeout."""


class Team:
    """Owns this process's connection to a cluster, and the actors of its job.

    Attributes:
        ray: the module with Ray's API.
        nodes: the ids of the nodes that get an actor. The driver's node is not among them.
        peers: the actors, in the order of ``nodes``.
        timeout: the limit of each wait, in seconds.
    """

    def __init__(self, ray: Any, address: str, timeout: float, peer: type[Peer] = Peer) -> None:
        self.ray = ray
        self.timeout = timeout
        self.nodes: list[str] = []
        self.peers: list[Any] = []
        self._address = address
        self._peer = peer

    def connect(self, working_dir: str | None = None) -> None:
        """Starts a new job without actors. The previous job finishes first."""
        self.close()
        self.ray.init(
            self._address, log_to_driver=False, runtime_env={"working_dir": working_dir} if working_dir else None
        )

    def close(self) -> None:
        """Finishes the job, which stops its actors and frees its values."""
        self.peers = []
        self.ray.shutdown()

    def own_node(self) -> str:
        """Returns the id of the driver's node."""
        return str(self.ray.get_runtime_context().get_node_id())

    def other_nodes(self) -> list[dict[str, Any]]:
        """Returns the live nodes besides the driver's node, in the order of their host names."""
        own = self.own_node()
        others = [node for node in self.ray.nodes() if node["Alive"] and node["NodeID"] != own]
        return sorted(others, key=lambda node: (node["NodeManagerHostname"], node["NodeID"]))

    def new_peer(self, node: str) -> Any:
        """Starts an actor on a node. It needs no CPU, so it also starts on a node that is busy."""
        strategy = self.ray.util.scheduling_strategies.NodeAffinitySchedulingStrategy(node, soft=False)
        return self.ray.remote(self._peer).options(num_cpus=0, scheduling_strategy=strategy).remote(self.ray.__name__)

    def start_peers(self) -> None:
        """Starts the actors, and waits until they run."""
        self.peers = [self.new_peer(node) for node in self.nodes]
        self.get([peer.ready.remote() for peer in self.peers])

    def warm_up(self) -> None:
        """Sends a small value from every node to every actor."""
        sent = payloads(len(self.peers) + 1, _WARM_UP_BYTES)
        stored = self.get([peer.put.remote([payload]) for peer, payload in zip(self.peers, sent, strict=False)])
        refs = [*(ref for (ref,) in stored), self.ray.put(sent[-1].array())]
        self.get([peer.fetch.remote(refs) for peer in self.peers])
        self.get([peer.verify.remote(sent) for peer in self.peers])

    def get(self, refs: Sequence[Any]) -> list[Any]:
        """Returns the results of calls. It raises the first failure at once, because other calls may wait for it."""
        deadline = time.monotonic() + self.timeout
        pending = list(refs)
        while pending:
            ready, pending = self.ray.wait(pending, timeout=max(0.0, deadline - time.monotonic()))
            if not ready:
                raise StepTimeoutError(
                    f"{len(pending)} of {len(refs)} calls have not finished within {self.timeout:g} s"
                )
            self.ray.get(ready)
        return list(self.ray.get(list(refs)))

    def timed(self, call: Callable[[Any], Any], peers: Sequence[Any] | None = None) -> float:
        """Returns the seconds from the first call until all have finished. By default, each actor gets one call."""
        start = time.perf_counter()
        self.get([call(peer) for peer in (self.peers if peers is None else peers)])
        return time.perf_counter() - start
