"""Clusters of several nodes on this machine, for tests and trials.

```python
cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 1})
other = cluster.add_node(num_cpus=1, resources={"disk": 1})
mobula.init(cluster.address)
...
cluster.remove_node(other, allow_graceful=False)  # as when its machine is lost
mobula.shutdown()
cluster.shutdown()
```

Each node is a process with a directory of its own. It ends with this program, whatever ends that.
"""

from __future__ import annotations

import atexit
import json
import os
import subprocess
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import mobula
from mobula._program.cluster import NODE_NAME
from mobula._program.node import NodeProcess, StartError, find_binary, start_node
from mobula._program.settings import quantities, spilling
from mobula._session.process import process as this_process
from mobula._version import __version__

if TYPE_CHECKING:
    import socket

__all__ = ["Cluster", "ClusterNode", "cluster_not_supported"]

cluster_not_supported = False
"""Ray's name for whether there can be no clusters on this system."""

_HOST = "127.0.0.1"
_ADDRESS = "MOBULA_ADDRESS"
_STORE_BYTES = 150 << 20
_GRACE_S = 10.0  # for a node to end in order


class ProcessInfo(NamedTuple):
    """A process of a node, as Ray's tables have it."""

    process: subprocess.Popen[bytes]


class ClusterNode:
    """A node of a `Cluster`.

    Attributes:
        directory: its directory. ``init(node.directory)`` connects to this node, ``init(node.address)`` to the head.
        node_id: its id, in hexadecimal, as ``nodes()`` has it.
        address: what connects to the cluster.
        head: whether it is the head.
        node_name: the name that it was given.
        node_labels: the labels that it was given.
        all_processes: its process, under the name ``raylet``.
    """

    def __init__(self, lifeline: socket.socket, node: NodeProcess, head: ClusterNode | None, arguments: Mapping[str, Any]) -> None:
        self._lifeline = lifeline  # the node ends when it is closed
        self._node = node
        self.directory = node.directory
        self.address = self.gcs_address = node.directory if head is None else head.directory
        self.head = head is None
        row = next(n for n in list_nodes(node.directory) if n["pid"] == node.pid)
        self.node_id: str = row["node_id"]
        self._network_address: str = row["address"]
        self.node_name: str = arguments.get("node_name") or row["hostname"]
        self.node_labels = dict(arguments.get("labels") or {})
        self.all_processes = {"raylet": [ProcessInfo(node.process)]}

    def __repr__(self) -> str:
        return f"ClusterNode({self.node_id}, pid={self._node.pid}, directory={self.directory!r})"

    @property
    def unique_id(self) -> str:
        """A name of this node that no other has: its id."""
        return self.node_id

    @property
    def node_ip_address(self) -> str:
        """The address of its machine."""
        return self._network_address.rpartition(":")[0]

    @property
    def node_manager_port(self) -> int:
        """The port at which other nodes reach it."""
        return int(self._network_address.rpartition(":")[2])

    @property
    def raylet_socket_name(self) -> str:
        """The socket at which programs open sessions."""
        return os.path.join(self.directory, "node.sock")

    @property
    def address_info(self) -> dict[str, Any]:
        """The addresses, as ``init`` returns them."""
        return {
            "address": self.address,
            "gcs_address": self.gcs_address,
            "node_ip_address": self.node_ip_address,
            "raylet_socket_name": self.raylet_socket_name,
            "session_dir": self.directory,
            "webui_url": "",
        }

    def is_head(self) -> bool:
        """Returns whether it is the head."""
        return self.head

    def get_session_dir_path(self) -> str:
        """Returns its directory."""
        return self.directory

    def get_logs_dir_path(self) -> str:
        """Returns the directory of its logs."""
        return os.path.join(self.directory, "logs")

    def live_processes(self) -> list[tuple[str, subprocess.Popen[bytes]]]:
        """Returns its process by name, if that runs."""
        return [("raylet", self._node.process)] if self._node.poll() is None else []

    def dead_processes(self) -> list[tuple[str, subprocess.Popen[bytes]]]:
        """Returns its process by name, if that has ended."""
        return [] if self._node.poll() is None else [("raylet", self._node.process)]

    def any_processes_alive(self) -> bool:
        """Returns whether it runs."""
        return self._node.poll() is None

    remaining_processes_alive = any_processes_alive

    def kill_raylet(self, check_alive: bool = True) -> None:
        """Kills the node at once; its workers end with it.

        Raises RuntimeError when it has ended already, unless check_alive is False.
        """
        if check_alive and self._node.poll() is not None:
            raise RuntimeError(f"the node {self.node_id} has ended already, with exit status {self._node.poll()}")
        self._node.process.kill()
        self._node.process.wait()

    def kill_all_processes(self, check_alive: bool = True, allow_graceful: bool = False, wait: bool = False) -> None:
        """Stops the node, gracefully if ``allow_graceful`` is true, and removes its directory."""
        if not allow_graceful:
            self.kill_raylet(check_alive)
        self._lifeline.close()
        self._node.stop(_GRACE_S)


class Cluster:
    """A cluster on this machine.

    ``init()`` of this program and of those that it starts connects to it, unless MOBULA_ADDRESS or RAY_ADDRESS say otherwise.

    Attributes:
        head_node: the node that was added first; None when there is none.
        worker_nodes: the others.
        connected: whether `connect` was called.
    """

    def __init__(
        self,
        initialize_head: bool = False,
        connect: bool = False,
        head_node_args: Mapping[str, Any] | None = None,
        shutdown_at_exit: bool = True,
    ) -> None:
        """Starts the head with the arguments of `add_node` in head_node_args when initialize_head, and connects this process when connect.

        shutdown_at_exit has the end of this program wait until the nodes have ended in order; they end in any case.
        """
        if connect and not initialize_head:
            raise RuntimeError("Cannot connect to uninitialized cluster.")
        self.head_node: ClusterNode | None = None
        self.worker_nodes: set[ClusterNode] = set()
        self.connected = False
        self._order: list[ClusterNode] = []
        self._pid = os.getpid()
        if shutdown_at_exit:
            atexit.register(self.shutdown)
        if initialize_head:
            self.add_node(**(head_node_args or {}))
            if connect:
                self.connect()

    @property
    def address(self) -> str | None:
        """What ``init(address=…)`` takes; None before there is a node."""
        return None if self.head_node is None else self.head_node.address

    gcs_address = address

    def connect(self, namespace: str | None = None) -> None:
        """Makes this process a driver on the cluster's head."""
        if self.address is None:
            raise RuntimeError("the cluster has no node yet: call add_node first")
        mobula.init(address=self.address, namespace=namespace, ignore_reinit_error=True)
        self.connected = True

    def add_node(self, wait: bool = True, **node_args: Any) -> ClusterNode:
        """Starts a node and returns it when others can use it. The first is the head.

        Args:
            wait: of Ray's; a node is known to all when this returns.
            node_args: ``num_cpus`` (default 1), ``num_gpus`` (0), ``memory`` and ``object_store_memory`` (150 MiB) in bytes, ``resources``,
                ``labels``, ``node_name``, ``env_vars``, ``object_spilling_directory``, ``metrics_export_port``, and ``_system_config`` as `init` has
                it. Other arguments of Ray's nodes change nothing.

        Raises:
            RuntimeError: it did not start.
        """
        settings = {"Listen": _HOST, **_settings(node_args)}
        if self.head_node is not None:
            with open(os.path.join(self.head_node.directory, "join-token"), encoding="ascii") as file:
                settings["Join"] = {"Address": self.head_node._network_address, "Token": file.read().strip()}
        try:
            lifeline, started = start_node(find_binary(), settings, kept=True, env=node_args.get("env_vars"))
        except StartError as e:
            raise RuntimeError(str(e)) from e
        try:
            node = ClusterNode(lifeline, started, self.head_node, node_args)
        except BaseException:
            lifeline.close()
            started.stop(0.0)
            raise
        self._order.append(node)
        if self.head_node is not None:
            self.worker_nodes.add(node)
            return node
        self.head_node = node
        if not os.environ.get("RAY_ADDRESS"):
            os.environ.setdefault(_ADDRESS, node.address)
        return node

    def remove_node(self, node: ClusterNode, allow_graceful: bool = True) -> None:
        """Stops a node gracefully, or kills it to simulate a lost machine, and waits until it has exited. Removing the head stops all nodes.

        Raises ValueError for a node of another cluster. For the node to which this process is connected, it disconnects and then raises ValueError.
        """
        if node not in self._order:
            raise ValueError(f"{node!r} is not a node of this cluster")
        if _connected_to(node):
            mobula.shutdown()
            raise ValueError("this program was connected to the node that it removes: connect it to another one, or call shutdown() first")
        self._remove(node, allow_graceful)

    def _remove(self, node: ClusterNode, allow_graceful: bool) -> None:
        self._order.remove(node)
        self.worker_nodes.discard(node)
        if node is self.head_node:
            self.head_node = None
            if os.environ.get(_ADDRESS) == node.address:
                del os.environ[_ADDRESS]
        node.kill_all_processes(check_alive=False, allow_graceful=allow_graceful, wait=True)

    def wait_for_nodes(self, timeout: float = 30) -> None:
        """Returns when the cluster has as many living nodes as were added and not removed.

        Raises TimeoutError when that does not come true in timeout seconds: a node has ended by itself.
        """
        deadline = time.monotonic() + timeout
        while self.head_node is not None:
            alive = sum(n["state"] == "alive" for n in list_nodes(self.head_node.directory))
            if alive == len(self._order):
                return
            if time.monotonic() > deadline:
                raise TimeoutError(f"Timed out while waiting for nodes to join: {alive} of {len(self._order)} are alive after {timeout:g} s")
            time.sleep(0.05)

    def list_all_nodes(self) -> list[ClusterNode]:
        """Returns the nodes in the order in which they were added."""
        return list(self._order)

    def remaining_processes_alive(self) -> bool:
        """Returns whether all nodes run."""
        return all(node.any_processes_alive() for node in self._order)

    def shutdown(self) -> None:
        """Disconnects this process and ends all nodes. Idempotent."""
        if os.getpid() != self._pid:
            return  # a fork has a copy of this object, and the nodes are not its own
        if any(_connected_to(node) for node in self._order):
            mobula.shutdown()
        self.connected = False
        for node in reversed(self._order.copy()):
            self._remove(node, allow_graceful=True)


def _settings(arguments: Mapping[str, Any]) -> dict[str, object]:
    """Returns the node's own settings for the arguments of add_node."""
    store, labels = arguments.get("object_store_memory"), dict(arguments.get("labels") or {})
    cpus, gpus = (default if arguments.get(name) is None else arguments[name] for name, default in (("num_cpus", 1), ("num_gpus", 0)))
    settings = quantities(cpus, gpus, arguments.get("resources"), _STORE_BYTES if store is None else store, arguments.get("memory"))
    settings |= spilling(arguments.get("object_spilling_directory"), arguments.get("_system_config") or {})
    if arguments.get("node_name"):
        labels[NODE_NAME] = arguments["node_name"]
    if arguments.get("metrics_export_port") is not None:
        settings["MetricsPort"] = int(arguments["metrics_export_port"])
    return settings | {"Labels": {str(k): str(v) for k, v in labels.items()}, "Build": f"mobula {__version__} (Python)"}


def _connected_to(node: ClusterNode) -> bool:
    return bool(mobula.is_initialized()) and this_process.info.get("session_dir") == node.directory


def list_nodes(directory: str) -> list[dict[str, Any]]:
    """Returns what the node of a directory knows of all nodes, also without a session. Raises RuntimeError when it does not answer."""
    done = subprocess.run([find_binary(), "list", "nodes", "--json", "--limit", "10000", "--address", directory], capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"ask the node in {directory}: {done.stderr.strip()}")
    nodes: list[dict[str, Any]] = json.loads(done.stdout)["nodes"]
    return nodes
