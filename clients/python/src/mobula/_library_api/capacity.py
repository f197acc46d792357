"""The nodes that a cluster has, and the nodes that its autoscaler can add."""

from __future__ import annotations

import contextlib
import json
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from mobula._calls.labels import matches
from mobula._gen import session_pb2
from mobula._program import cluster
from mobula._program.cluster import available_resources_per_node as available_resources_per_node
from mobula._program.context import ACCELERATORS
from mobula._session.ask import ask
from mobula._session.process import session
from mobula.exceptions import RayError

NAMESPACE = "mobula.dev/autoscaler"
"""Has the keys that proto/mobula/cluster/v1/autoscaler.proto describes."""
QUERY_TIMEOUT_S = 5.0

_REPORT_AGE_MAX_S = 60.0
"""The autoscaler reports every ten seconds. The rest allows for clocks that differ."""
_RESTART_S = 30.0
"""How long a process still expects the groups of an autoscaler that has stopped, so that a restart fails no waiting
run.
"""
_ADDABLE_MAX = 1000
"""The most nodes of one group that are planned with. KubeRay's default maximum is 2**31 - 1."""


@dataclass(frozen=True, slots=True)
class Machine:
    """A node, or one that can be added. ``failure`` says why the launches of its group are paused."""

    resources: Mapping[str, float]
    labels: Mapping[str, str] = field(default_factory=dict)
    failure: str = ""

    def room(self, needs: Mapping[str, float], selector: Mapping[str, str] | None = None) -> int:
        """Returns how many times some resources fit. Nothing counts as fitting once."""
        if selector and not matches(selector, self.labels):
            return 0
        return min(
            (_times(name, self.resources.get(name, 0), amount) for name, amount in needs.items() if amount), default=1
        )


def _times(resource: str, room: float, amount: float) -> int:
    """Returns how many times an amount fits on a node. A fraction of an accelerator must be on one device."""
    if resource in ACCELERATORS and amount < 1:
        return int(room) * int(1 / amount + 1e-9) + int(room % 1 / amount + 1e-9)
    return int(room / amount + 1e-9)


@dataclass(frozen=True, slots=True)
class NodeGroup:
    """A node group of the autoscaler, with its least and its greatest number of nodes."""

    machine: Machine
    least: int
    most: int


_last_seen: dict[bytes, tuple[float, dict[str, NodeGroup]]] = {}
"""When this process last read groups, and those groups, by the id of the cluster."""


def node_groups() -> dict[str, NodeGroup]:
    """Returns the groups of the running autoscaler by their names. Without an autoscaler there are none."""
    if not (cluster_id := session().cluster_id):
        return {}
    with contextlib.suppress(RayError, TimeoutError):
        query = session_pb2.KeyValue(op=session_pb2.KeyValue.OP_GET, namespace=NAMESPACE, key="groups")
        for entry in ask(key_value=query, timeout=QUERY_TIMEOUT_S).entries:
            if groups := decode_groups(entry.value, time.time()):
                _last_seen[cluster_id] = time.monotonic(), groups
    seen_at, groups = _last_seen.get(cluster_id, (0.0, {}))
    return groups if time.monotonic() - seen_at < _RESTART_S else {}


def decode_groups(value: bytes, unix_s: float) -> dict[str, NodeGroup]:
    """Returns the groups of a stored NodeGroups message. There are none if it is old or unreadable."""
    try:
        stored = json.loads(value)
        if stored["version"] != 1 or unix_s - int(stored["updatedUnixNs"]) / 1e9 > _REPORT_AGE_MAX_S:
            return {}
        groups = {}
        for g in stored.get("groups", ()):
            resources = cluster._quantities({name: int(units) for name, units in g.get("resources", {}).items()})
            groups[g["name"]] = NodeGroup(
                Machine(resources, g.get("labels", {}), g.get("failure", "")), g.get("min", 0), g.get("max", 0)
            )
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}
    return groups


def _group_of(labels: Mapping[str, str]) -> str:
    return labels.get("ray.io/node-group", "") if "mobula.dev/instance" in labels else ""


def total(machines: Iterable[Machine]) -> dict[str, float]:
    """Returns the sum of the resources of machines."""
    found: dict[str, float] = {}
    for machine in machines:
        for name, amount in machine.resources.items():
            found[name] = found.get(name, 0) + amount
    return found


class Capacity:
    """The size of a cluster at one time.

    Attributes:
        present: the live nodes.
        addable: the nodes that the autoscaler can add, including those that are starting.
        possible: the nodes of both kinds.
        groups: the autoscaler's groups.
    """

    def __init__(self, present: Sequence[Machine], groups: Mapping[str, NodeGroup]) -> None:
        sizes = Counter(_group_of(machine.labels) for machine in present)
        self.present = present
        self.groups = groups
        self.addable = [
            group.machine for name, group in groups.items() for _ in range(min(group.most - sizes[name], _ADDABLE_MAX))
        ]
        self.possible = [*present, *self.addable]

    @classmethod
    def read(cls) -> Capacity:
        """Asks the cluster."""
        return cls(
            [Machine(node["Resources"], node["Labels"]) for node in cluster.nodes() if node["Alive"]], node_groups()
        )

    @property
    def at_most(self) -> str:
        """Words for an error message whose figures are those of the possible nodes."""
        return " (with every node group of the autoscaler at its maximum)" if self.addable else ""


def is_removable(labels: Mapping[str, str], groups: Mapping[str, NodeGroup]) -> bool:
    """Reports whether the autoscaler may remove a node when it is idle."""
    group = groups.get(_group_of(labels))
    return group is not None and not 0 < group.least == group.most and labels.get("mobula.dev/role") != "head"


def node_for_helpers() -> str:
    """Returns the id of the node for a helper actor that outlives the work here.

    It is this node, or a server if this node is removable.
    """
    own = session().node_id.hex()
    if groups := node_groups():
        labels = {node["NodeID"]: node["Labels"] for node in cluster.nodes() if node["Alive"]}
        if is_removable(labels.get(own, {}), groups):
            return min((node for node in labels if labels[node].get("mobula.dev/role") == "head"), default=own)
    return own
