"""Chooses the nodes of replicas and proxies. The functions are pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from mobula._library_api.calls import matches
from mobula.serve._context import ReplicaRank
from mobula.serve._controller_state import Phase, Replica
from mobula.serve._specs import DeploymentSpec, Settings
from mobula.serve.config import ProxyLocation

_ROUNDING = 1e-6


@dataclass(frozen=True)
class Node:
    """A live node."""

    id: str
    total: Mapping[str, float]
    free: Mapping[str, float]
    labels: Mapping[str, str] = field(default_factory=dict)
    head: bool = False
    draining: bool = False
    removable: bool = False  # by the autoscaler, when it is idle
    drain_left_s: float = math.inf  # the time until the limit of its drain


def fits(demand: Mapping[str, float], resources: Mapping[str, float]) -> bool:
    """Reports whether the resources cover a demand."""
    return all(resources.get(name, 0) + _ROUNDING >= amount for name, amount in demand.items())


def _fits_devices(gpus: Iterable[float], devices: float) -> bool:
    """Reports whether amounts of GPU fit on a node's devices. A fraction cannot be split between two devices."""
    free = [1.0] * int(devices)
    for amount in sorted(filter(None, gpus), reverse=True):
        for share in [amount] if amount < 1 else [1.0] * round(amount):
            if (device := next((i for i, left in enumerate(free) if left + _ROUNDING >= share), None)) is None:
                return False
            free[device] -= share
    return True


def _eligible(spec: DeploymentSpec, nodes: Iterable[Node]) -> list[Node]:
    """Returns the nodes that could run a replica if they were empty.

    A fallback selector applies only if the earlier selectors match no node.
    """
    options = spec.config.ray_actor_options
    demand = spec.demand()
    nodes = [node for node in nodes if not node.draining and fits(demand, node.total)]
    if kind := options.get("accelerator_type"):
        nodes = [
            node
            for node in nodes
            if f"accelerator_type:{kind}" in node.total or node.labels.get("ray.io/accelerator-type") == kind
        ]
    for choice in (options, *(options.get("fallback_strategy") or ())):
        if found := [node for node in nodes if matches(choice.get("label_selector") or {}, node.labels)]:
            return found
    return []


def choose_node(
    spec: DeploymentSpec, nodes: Iterable[Node], replicas: Sequence[Replica], *, may_wait: bool = True
) -> str | None:
    """Returns the node for a new replica, or None if Serve's own replicas leave no room.

    Among the nodes with free resources, it is the one with the fewest replicas of this version. If other work holds the
    resources everywhere and ``may_wait`` is set, it is a node at which the replica can wait for them.
    """
    demand = spec.demand()
    limit = spec.config.max_replicas_per_node
    choices = []
    for node in _eligible(spec, nodes):
        here = [replica for replica in replicas if replica.node == node.id]
        own = [replica for replica in here if replica.key == spec.key]
        # The node's free resources do not yet reflect the replicas that have just been placed.
        left = Counter(node.total)
        for replica in here:
            left.subtract(replica.demand)
        if demand["GPU"] and not _fits_devices(
            [demand["GPU"], *(r.demand.get("GPU", 0) for r in here)], node.total["GPU"]
        ):
            continue
        busy = not fits(demand, node.free)
        if fits(demand, left) and (limit is None or len(own) < limit) and (may_wait or not busy):
            alike = sum(replica.version == spec.version and replica.phase != Phase.STOPPING for replica in own)
            choices.append((busy, alike, len(own), -min(left["CPU"], node.free.get("CPU", 0)), node.id))
    return min(choices)[-1] if choices else None


def rank_of(replica: Replica, siblings: Iterable[Replica]) -> ReplicaRank:
    """Returns the ranks of a replica among the replicas of its deployment. Nodes are ranked by their lowest replica."""
    nodes = {r.rank: r.node for r in siblings if r.version == replica.version and r.phase != Phase.STOPPING} | {
        replica.rank: replica.node
    }
    in_order = [nodes[rank] for rank in sorted(nodes)]
    before = sum(node == replica.node and rank < replica.rank for rank, node in nodes.items())
    return ReplicaRank(replica.rank, list(dict.fromkeys(in_order)).index(replica.node), before)


def proxy_nodes(settings: Settings, nodes: Mapping[str, Node], with_replicas: Collection[str] = ()) -> list[str]:
    """Returns the nodes that should have a proxy, the preferred one first.

    A single proxy stays on its node for as long as that is possible.

    A removable node has a proxy only while it has replicas, because the proxy would keep it from becoming idle.
    """
    if settings.http.host is None:
        return []
    location = settings.http.location
    usable = [
        node for node in nodes.values() if not node.draining and (node.head or location != ProxyLocation.HeadOnly)
    ]
    usable = [node for node in usable if not node.removable or node.id in with_replicas]
    ordered = [node.id for node in sorted(usable, key=lambda node: (node.id != settings.node, not node.head, node.id))]
    return ordered if location == ProxyLocation.EveryNode else ordered[:1]
