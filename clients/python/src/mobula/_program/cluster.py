"""What programs may ask about the cluster: its nodes, their resources, and the tasks that they remember."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal

from mobula._calls.options import HEAD, UNITS
from mobula._names import split_name
from mobula._session.ask import ask_state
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
    """Returns the resources of all nodes together, by name. ``memory`` and ``object_store_memory`` are in bytes.

    Raises:
        RaySystemError: the program has not connected to a node.

    Examples:
        >>> import mobula
        >>> with mobula.init("local", num_cpus=4, resources={"disk": 1}):
        ...     total = mobula.cluster_resources()
        >>> total["CPU"], total["disk"]
        (4.0, 1.0)
    """
    _require_init("cluster_resources")
    return _sum(_resources_of(n, "total") for n in _list_nodes() if _takes_work(n))


def available_resources() -> dict[str, float]:
    """Returns the free resources of all nodes together, by name. A resource that is used up is missing.

    Each node is asked. A node that does not answer within three seconds counts with its last heartbeat, and without
    free store memory.

    Raises:
        RaySystemError: the program has not connected to a node.

    Examples:
        >>> import mobula
        >>> from mobula.util import placement_group
        >>> with mobula.init("local", num_cpus=4):
        ...     reserved = placement_group([{"CPU": 1}]).wait()
        ...     mobula.available_resources()["CPU"]
        3.0
    """
    _require_init("available_resources")
    return _sum(_resources_of(n, "free") for n in _list_nodes(current=True) if _takes_work(n))


_settings: dict[tuple[bytes, int], tuple[int, int, int]] = {}
"""The store capacity, metrics port and listing limit of each live node, by node id and epoch.

They never change, so each node is asked only once.
"""


def _list_nodes(*, current: bool = False) -> Sequence[state_pb2.NodeInfo]:
    """Lists the nodes with their settings. With ``current``, each node reports what it has free now."""
    from mobula._gen import state_pb2

    global _settings
    found = _all_pages(
        state_pb2.ListNodesRequest(
            limit=10_000, scope=state_pb2.SCOPE_CLUSTER if current else None, without_clocks=True
        )
    )
    known = _settings
    settings = {}
    for n in filter(_is_alive, found):
        key = (n.record.ref.node_id, n.record.ref.epoch)
        if n.HasField("store"):
            settings[key] = n.store.capacity_bytes, n.metrics_port, n.listing_limit
        elif key in known:
            n.store.capacity_bytes, n.metrics_port, n.listing_limit = settings[key] = known[key]
            n.store.object_bytes = n.store.capacity_bytes
        elif not current:
            return _list_nodes(current=True)
    _settings = settings
    return found


def _all_pages(request: state_pb2.ListNodesRequest) -> list[state_pb2.NodeInfo]:
    found: list[state_pb2.NodeInfo] = []
    while True:
        page = ask_state("ListNodes", request)
        found += page.nodes
        if not page.next_page_token:
            return found
        request.page_token = page.next_page_token


def listing_limit() -> int:
    """Returns the highest limit of a listing that the environment of any node allows."""
    return max(n.listing_limit for n in _list_nodes())


def head_address() -> str:
    """Returns the ``host:port`` of a live server. This program's node must be in a cluster."""
    return min(
        (n.record.address for n in _list_nodes() if _is_alive(n) and is_head(n)), default=session().network_address
    )


def _is_alive(node: state_pb2.NodeInfo) -> bool:
    from mobula._gen import controlplane_pb2

    return node.record.status in (controlplane_pb2.NODE_STATUS_ALIVE, controlplane_pb2.NODE_STATUS_DRAINING)


def _takes_work(node: state_pb2.NodeInfo) -> bool:
    """Reports whether a node can get this program's tasks.

    A draining node gets them only from the programs that are connected to it.
    """
    from mobula._gen import controlplane_pb2

    return node.record.status == controlplane_pb2.NODE_STATUS_ALIVE or node.record.ref.node_id == session().node_id


def _resources_of(node: state_pb2.NodeInfo, which: Literal["total", "free"]) -> dict[str, float]:
    """Returns the total or the free resources of a live node, with the resources by which programs name the node."""
    units = {u.name: getattr(u, which) for u in node.resources}
    units["object_store_memory"] = node.store.capacity_bytes - (node.store.object_bytes if which == "free" else 0)
    return _quantities(units) | {f"node:{address_of(node)[0]}": 1.0} | ({HEAD: 1.0} if is_head(node) else {})


def _sum(per_node: Iterable[Mapping[str, float]]) -> dict[str, float]:
    """Adds up the resources of nodes. A resource that names a node is 1, even if several nodes share an address."""
    out: dict[str, float] = {}
    for resources in per_node:
        for name, amount in resources.items():
            out[name] = 1.0 if name.startswith("node:") else out.get(name, 0.0) + amount
    return out


def address_of(node: state_pb2.NodeInfo) -> tuple[str, int]:
    """Returns the host and the port at which other nodes reach a node.

    For a node that is alone, it returns this machine's address and 0.
    """
    host, _, port = node.record.address.rpartition(":")
    if node.record.address.startswith("unix:"):
        return own_address(), 0
    return host.strip("[]"), int(port)


class Addresses:
    """The IP addresses of the machines of nodes, by the ids of the nodes.

    Others than this program's own are asked for when one is wanted.
    """

    def __init__(self) -> None:
        self._known = {session().node_id: own_address()}

    def of(self, node_id: bytes) -> str:
        """Returns the address of a node, that of this program's own for no id."""
        from mobula._gen import state_pb2

        if node_id and node_id not in self._known:
            found = _all_pages(state_pb2.ListNodesRequest(limit=10_000))
            self._known = {n.record.ref.node_id: address_of(n)[0] for n in found} | self._known
        return self._known.get(node_id) or self._known[session().node_id]


def is_head(node: state_pb2.NodeInfo) -> bool:
    """Reports whether a node has the control plane of its cluster."""
    return all(label.name != "mobula.dev/role" or label.value == "head" for label in node.record.labels)


def own_address() -> str:
    """Returns the address of this program's node."""
    from mobula._session.address import get_node_ip_address

    return get_node_ip_address()


def nodes() -> list[dict[str, Any]]:
    """Returns a description of each node, including dead nodes.

    Each description is a dict with Ray's keys. ``NodeID`` is the id in hexadecimal, and ``Alive`` says whether the node
    runs. ``NodeManagerAddress`` and ``NodeManagerHostname`` name its machine. ``Resources`` has its total resources,
    and ``Labels`` has its labels.

    Raises:
        RaySystemError: the program has not connected to a node.

    Examples:
        >>> import mobula
        >>> with mobula.init("local", num_cpus=4, labels={"zone": "a"}):
        ...     (node,) = mobula.nodes()
        >>> node["Alive"], node["Resources"]["CPU"], node["Labels"]["zone"]
        (True, 4.0, 'a')
    """
    from mobula._program.metrics import metrics_port

    _require_init("nodes")
    address = session().address
    out = []
    for n in _list_nodes():
        r = n.record
        alive = _is_alive(n)
        host = r.hostname or os.uname().nodename
        ip, port = address_of(n)
        here = r.ref.node_id == session().node_id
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
                # Older nodes report no port.
                "MetricsExportPort": n.metrics_port or (metrics_port(address) if alive and here else 0),
                "MetricsAgentPort": 0,
                "DashboardAgentListenPort": 0,
                "RuntimeEnvAgentPort": 0,
                "DeathReason": 0,
                "DeathReasonMessage": "",
                "NodeName": next((label.value for label in r.labels if label.name == NODE_NAME), host),
                "Resources": _resources_of(n, "total") if alive else {},
                "Labels": {label.name: label.value for label in r.labels} or {"ray.io/node-id": r.ref.node_id.hex()},
            }
        )
    return out


def available_resources_per_node() -> dict[str, dict[str, float]]:
    """Returns the free resources of each node by its id."""
    _require_init("available_resources_per_node")
    return {n.record.ref.node_id.hex(): _resources_of(n, "free") for n in _list_nodes(current=True) if _is_alive(n)}


def total_resources_per_node() -> dict[str, dict[str, float]]:
    """Returns the resources of each node by its id."""
    return {node["NodeID"]: node["Resources"] for node in nodes() if node["Alive"]}


def timeline(filename: str | None = None) -> list[dict[str, Any]] | None:
    """Returns the recently finished tasks as events for Chrome's trace viewer, or writes them to a JSON file.

    Each task is a bar (``"ph": "X"``) in the row of its worker. Its start ``ts`` and its duration ``dur`` are in
    microseconds, and ``args`` has its ids, state and attempt. Each node remembers its last 10,000 finished tasks. Times
    are converted to the clock of this program's node, with an error of less than one round trip between the nodes.

    Args:
        filename: the file to write. By default, the events are returned instead.

    Raises:
        RuntimeError: the program has not connected to a node.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> with mobula.init("local"):
        ...     squares = mobula.get([square.remote(x) for x in range(3)])
        ...     events = mobula.timeline()
        ...     mobula.timeline("timeline.json")
        >>> [event["cat"] for event in events if event["ph"] == "X"]
        ['task::square', 'task::square', 'task::square']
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
        owner, last = split_name(t.function)
        names = [split_name(owner)[1], last]
        if t.kind == task_pb2.TEMPLATE_KIND_FUNCTION:
            name = t.function
            category = names[-1]
        elif t.kind == task_pb2.TEMPLATE_KIND_ACTOR:
            name = "__init__"
            category = f"{names[-1]}.__init__"
        else:
            name = names[-1]
            category = ".".join(names[-2:])
        found.append(
            {
                "cat": f"task::{category}",
                "name": name,
                "ph": "X",
                "pid": addresses.of(t.node_id),
                "tid": f"worker:{t.worker_id.hex()}",
                "ts": (t.begun_unix_ns - ahead.get(t.node_id, 0)) / 1000,
                "dur": (t.ended_unix_ns - t.begun_unix_ns) / 1000,
                "cname": "terrible" if t.state == state_pb2.TASK_STATE_FAILED else "generic_work",
                "args": {
                    "name": t.name or name,
                    "task_id": t.task_id.hex(),
                    "job_id": t.job_id.hex(),
                    "actor_id": t.actor_id.hex() or None,
                    "node_id": t.node_id.hex(),
                    "attempt": t.attempt,
                    "state": state_pb2.TaskState.Name(t.state).removeprefix("TASK_STATE_"),
                    "worker_pid": t.pid,
                },
            }
        )
    if filename is None:
        return found
    import json

    with open(filename, "w", encoding="utf-8") as file:
        json.dump(found, file)
    return None
