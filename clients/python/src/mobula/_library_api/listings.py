"""What is in use in the cluster, with details that the public listings do not have."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from mobula._calls.options import HEAD, UNITS
from mobula._gen import controlplane_pb2, state_pb2
from mobula._library_api.capacity import QUERY_TIMEOUT_S
from mobula._program import cluster
from mobula._program.state import LIMIT_MAX, SCAN_MAX, Listing, StateApiException
from mobula._session.ask import ask_state

__all__ = ["StateApiException", "drain_limits", "held_cpus", "live_nodes"]


class LiveNode(NamedTuple):
    """A node that is alive or draining."""

    id: str
    total: dict[str, float]
    free: dict[str, float]
    labels: dict[str, str]
    is_head: bool
    is_draining: bool


def live_nodes() -> Iterator[LiveNode]:
    """Yields the nodes that are alive or draining, all from one listing."""
    for info in ask_state("ListNodes", state_pb2.ListNodesRequest(limit=10_000), timeout=10).nodes:
        record = info.record
        is_head = cluster.is_head(info)
        is_draining = record.status == controlplane_pb2.NODE_STATUS_DRAINING
        if is_draining or record.status == controlplane_pb2.NODE_STATUS_ALIVE:
            node_id = record.ref.node_id.hex()
            names = {f"node:{cluster.address_of(info)[0]}": 1.0} | ({HEAD: 1.0} if is_head else {})
            total = cluster._quantities({use.name: use.total for use in info.resources}) | names
            free = cluster._quantities({use.name: use.free for use in info.resources}) | names
            labels = {"ray.io/node-id": node_id} | {label.name: label.value for label in record.labels}
            yield LiveNode(node_id, total, free, labels, is_head, is_draining)


def drain_limits() -> dict[str, float]:
    """Returns the seconds until the limit of each drain that has one, by node id. It asks every node."""
    request = state_pb2.ListNodesRequest(limit=10_000, scope=state_pb2.SCOPE_CLUSTER, without_clocks=True)
    return {
        info.record.ref.node_id.hex(): info.drain_time_left_ns / 1e9
        for info in ask_state("ListNodes", request, timeout=10).nodes
        if info.HasField("drain_time_left_ns")
    }


class HeldCpus(NamedTuple):
    """The CPUs that an actor or a bundle keeps on a node."""

    job_id: str
    node_id: str
    cpus: float


class _PartialListing(Listing):
    """A listing that accepts the silence of a node."""

    def covers(self, coverage: object) -> None:
        pass


def held_cpus() -> Iterator[HeldCpus]:
    """Yields the CPUs of each bundle, and of each actor outside a placement group. It may raise StateApiException."""
    listing = _PartialListing(None, None, LIMIT_MAX, QUERY_TIMEOUT_S)
    for actor in listing.ask("ListActors", "actors", most=SCAN_MAX):
        record = actor.record
        if record.pid and not record.ended_unix_ns and not actor.placement_group_id:
            yield HeldCpus(record.job_id.hex(), record.node.node_id.hex(), actor.resources.get("CPU", 0) / UNITS)
    for group in listing.ask("ListPlacementGroups", "groups", most=SCAN_MAX):
        if group.info.state != group.info.STATE_REMOVED:
            for node, bundle in zip(group.info.bundle_nodes, group.info.bundles, strict=False):
                yield HeldCpus(group.job_id.hex(), node.hex(), bundle.resources.get("CPU", 0) / UNITS)
