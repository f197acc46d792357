"""What programs may ask about the cluster: its nodes, their resources, and the tasks that they remember."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Literal

from mobula._calls.options import UNITS, node_names
from mobula._session.ask import ask, ask_state
from mobula._session.process import check_running, process, session
from mobula.exceptions import RaySystemError

if TYPE_CHECKING:
    from mobula._gen import state_pb2

NODE_NAME = "mobula.dev/node-name"
"""The label that has the name of a node, where it was given one."""


def _quantities(units: Mapping[str, int]) -> dict[str, float]:
    return {k: float(v) if k in ("memory", "object_store_memory") else v / UNITS for k, v in units.items() if v > 0}


def _require_init(name: str, error: type[Exception] = RaySystemError) -> None:
    if process.session is None:
        check_running()
        raise error(f"Ray has not been started yet: ray.{name}() was called before ray.init()")


def cluster_resources() -> dict[str, float]:
    """Returns the resources of the cluster, by name; memory in bytes."""
    from mobula._gen import session_pb2

    _require_init("cluster_resources")
    out = _quantities(ask(resources=session_pb2.ResourcesQuery()).total) | _node_names()
    out["object_store_memory"] = float(session().limits.store_bytes)
    return _with_others(out, "total")


def available_resources() -> dict[str, float]:
    """Returns what of the cluster's resources is free, by name; what is used up is missing."""
    from mobula._gen import session_pb2

    _require_init("available_resources")
    out = _quantities(ask(resources=session_pb2.ResourcesQuery()).available) | _node_names()
    out["object_store_memory"] = float(session().limits.store_bytes)  # what lies there now can be spilled or freed
    return _with_others(out, "free")


def _with_others(own: dict[str, float], which: Literal["total", "free"]) -> dict[str, float]:
    """Adds to the resources of this node what the other living nodes have in all, or free."""
    from mobula._gen import controlplane_pb2, state_pb2

    for n in ask_state("ListNodes", state_pb2.ListNodesRequest()).nodes:
        if n.HasField("store") or n.record.status != controlplane_pb2.NODE_STATUS_ALIVE:
            continue
        for name, quantity in _quantities({u.name: getattr(u, which) for u in n.resources}).items():
            own[name] = own.get(name, 0.0) + quantity
        own[f"node:{address_of(n)[0]}"] = 1.0
    return own


def address_of(node: state_pb2.NodeInfo) -> tuple[str, int]:
    """Returns the host and the port at which other nodes reach a node; this machine's address, and 0, for one that is alone."""
    host, _, port = node.record.address.rpartition(":")
    if node.record.address.startswith("unix:"):
        return own_address(), 0
    return host.strip("[]"), int(port)


class Addresses:
    """The IP addresses of the machines of nodes, by the ids of the nodes. Others than this program's own are asked for when one is wanted."""

    def __init__(self) -> None:
        self._known = {session().node_id: own_address()}

    def of(self, node_id: bytes) -> str:
        """Returns the address of a node, that of this program's own for no id."""
        from mobula._gen import state_pb2

        if node_id and node_id not in self._known:
            found = ask_state("ListNodes", state_pb2.ListNodesRequest(limit=10_000)).nodes
            self._known = {n.record.ref.node_id: address_of(n)[0] for n in found} | self._known
        return self._known.get(node_id) or self._known[session().node_id]


def is_head(node: state_pb2.NodeInfo) -> bool:
    """Reports whether a node has the control plane of its cluster."""
    return all(label.name != "mobula.dev/role" or label.value == "head" for label in node.record.labels)


def own_address() -> str:
    """Returns the IP address of the node, which is this machine's."""
    from mobula._session.address import get_node_ip_address

    return get_node_ip_address()


def _node_names() -> dict[str, float]:
    """Returns the resources by which programs name a node: nothing is taken from them."""
    return {name: 1.0 for name in node_names()}


def nodes() -> list[dict[str, Any]]:
    """Returns what is known of each node, those that are dead too."""
    from mobula._gen import controlplane_pb2, state_pb2
    from mobula._program.metrics import metrics_port

    _require_init("nodes")
    address = session().address
    out = []
    for n in ask_state("ListNodes", state_pb2.ListNodesRequest()).nodes:
        r = n.record
        alive = r.status in (controlplane_pb2.NODE_STATUS_ALIVE, controlplane_pb2.NODE_STATUS_DRAINING)
        resources = {u.name: float(u.total) if u.name == "memory" else u.total / UNITS for u in n.resources if u.total > 0}
        if alive and n.store.capacity_bytes:
            resources["object_store_memory"] = float(n.store.capacity_bytes)
        host = r.hostname or os.uname().nodename
        ip, port = address_of(n)
        here = n.HasField("store")
        out.append(
            {
                "NodeID": r.ref.node_id.hex(),
                "Alive": alive,
                "alive": alive,
                "NodeManagerAddress": ip,
                "NodeManagerHostname": host,
                "NodeManagerPort": port,
                "ObjectManagerPort": 0,
                "ObjectStoreSocketName": "",
                "RayletSocketName": r.address,
                "MetricsExportPort": metrics_port(address) if alive and here else 0,
                "MetricsAgentPort": 0,
                "DashboardAgentListenPort": 0,
                "RuntimeEnvAgentPort": 0,
                "DeathReason": 0,
                "DeathReasonMessage": "",
                "NodeName": next((label.value for label in r.labels if label.name == NODE_NAME), host),
                "Resources": resources | (_node_names() if here else {f"node:{ip}": 1.0}) if alive else {},
                "Labels": {label.name: label.value for label in r.labels} or {"ray.io/node-id": r.ref.node_id.hex()},
            }
        )
    return out


def available_resources_per_node() -> dict[str, dict[str, float]]:
    """Returns the free resources of each node by its id."""
    from mobula._gen import state_pb2

    totals = total_resources_per_node()
    free = {}
    for node in ask_state("ListNodes", state_pb2.ListNodesRequest()).nodes:
        if (node_id := node.record.ref.node_id.hex()) in totals:
            counted = {u.name: u.free for u in node.resources}
            free[node_id] = {name: amount for name, amount in totals[node_id].items() if name not in counted} | _quantities(counted)
    return free


def total_resources_per_node() -> dict[str, dict[str, float]]:
    """Returns the resources of each node by its id."""
    return {node["NodeID"]: node["Resources"] for node in nodes() if node["Alive"]}


def timeline(filename: str | None = None) -> list[dict[str, Any]] | None:
    """Returns the tasks that the nodes remember as events of the Chrome trace viewer, or writes them as JSON.

    A task that ran is a bar (``"ph": "X"``) of its worker: ``ts``, when it began, and ``dur`` are in microseconds, and ``args`` has its ids, state
    and attempt. A node remembers the last 10,000 tasks that have ended. Times are by the clock of this program's node, as exactly as a question to
    the other node takes.
    """
    from mobula._gen import state_pb2, task_pb2
    from mobula._program.state import LIMIT_MAX, SCAN_MAX, Listing

    _require_init("timeline", RuntimeError)
    nodes = ask_state("ListNodes", state_pb2.ListNodesRequest(limit=LIMIT_MAX, scope=state_pb2.SCOPE_CLUSTER)).nodes
    ahead = {n.record.ref.node_id: n.clock_ahead_ns for n in nodes}
    addresses = Addresses()
    found = []
    for t in Listing(None, None, LIMIT_MAX, 30).ask("ListTasks", "tasks", most=SCAN_MAX):
        if not (t.begun_unix_ns and t.ended_unix_ns):
            continue
        names = t.function.split(".")
        if t.kind == task_pb2.TEMPLATE_KIND_FUNCTION:
            name, category = t.function, names[-1]
        elif t.kind == task_pb2.TEMPLATE_KIND_ACTOR:
            name, category = "__init__", f"{names[-1]}.__init__"
        else:
            name, category = names[-1], ".".join(names[-2:])
        found.append({
            "cat": f"task::{category}", "name": name, "ph": "X", "pid": addresses.of(t.node_id), "tid": f"worker:{t.worker_id.hex()}",
            "ts": (t.begun_unix_ns - ahead.get(t.node_id, 0)) / 1000, "dur": (t.ended_unix_ns - t.begun_unix_ns) / 1000,
            "cname": "terrible" if t.state == state_pb2.TASK_STATE_FAILED else "generic_work",
            "args": {
                "name": t.name or name, "task_id": t.task_id.hex(), "job_id": t.job_id.hex(), "actor_id": t.actor_id.hex() or None,
                "node_id": t.node_id.hex(), "attempt": t.attempt, "state": state_pb2.TaskState.Name(t.state).removeprefix("TASK_STATE_"),
                "worker_pid": t.pid,
            },
        })  # fmt: skip
    if filename is None:
        return found
    import json

    with open(filename, "w", encoding="utf-8") as file:
        json.dump(found, file)
    return None
