"""Clusters of several nodes on this machine, for tests and experiments.

```python
cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 1})
other = cluster.add_node(num_cpus=1, resources={"disk": 1})
mobula.init(cluster.address)
...
cluster.remove_node(other, allow_graceful=False)  # as if its machine were lost
mobula.shutdown()
cluster.shutdown()
```

Each node is a process with its own directory. It stops when this program exits, even if the program is killed.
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

if TYPE_CHECKING:
    import socket

__all__ = ["Cluster", "ClusterNode", "cluster_not_supported"]

cluster_not_supported = False
"""Ray's flag for systems that cannot run a cluster."""

_HOST = "127.0.0.1"
_ADDRESS = "MOBULA_ADDRESS"
_STORE_BYTES = 150 << 20
_GRACE_S = 30.0  # for a node to end in order


class ProcessInfo(NamedTuple):
    """A process of a node, in the form that Ray uses."""

    process: subprocess.Popen[bytes]


class ClusterNode:
    """A node of a `Cluster`.

    Attributes:
        directory: the node's directory. ``init(node.directory)`` connects to this node, and ``init(node.address)``
            connects to the head.
        node_id: the node's id in hexadecimal, as in ``nodes()``.
        address: the address of the cluster, for ``init``.
        gcs_address: the head's ``host:port``, which ``init`` accepts too.
        head: whether it is the head.
        node_name: the name that it was given.
        node_labels: the labels that it was given.
        all_processes: its process, under the name ``raylet``.
    """

    def __init__(
        self, lifeline: socket.socket, node: NodeProcess, head: ClusterNode | None, arguments: Mapping[str, Any]
    ) -> None:
        self._lifeline = lifeline  # the node ends when it is closed
        self._node = node
        self.directory = node.directory
        self.address = node.directory if head is None else head.directory
        self.head = head is None
        row = next(n for n in list_nodes(node.directory) if n["pid"] == node.pid)
        self.node_id: str = row["node_id"]
        self._network_address: str = row["address"]
        self.gcs_address: str = self._network_address if head is None else head.gcs_address
        self.node_name: str = arguments.get("node_name") or row["hostname"]
        self.node_labels = dict(arguments.get("labels") or {})
        self.all_processes = {"raylet": [ProcessInfo(node.process)]}

    def __repr__(self) -> str:
        return f"ClusterNode({self.node_id}, pid={self._node.pid}, directory={self.directory!r})"

    @property
    def unique_id(self) -> str:
        """The node's id."""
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
        """Returns the node's process with its name, if it is running."""
        return [("raylet", self._node.process)] if self._node.poll() is None else []

    def dead_processes(self) -> list[tuple[str, subprocess.Popen[bytes]]]:
        """Returns the node's process with its name, if it has exited."""
        return [] if self._node.poll() is None else [("raylet", self._node.process)]

    def any_processes_alive(self) -> bool:
        """Reports whether the node is running."""
        return self._node.poll() is None

    remaining_processes_alive = any_processes_alive

    def kill_raylet(self, check_alive: bool = True) -> None:
        """Kills the node and its workers immediately.

        Raises RuntimeError if the node has already exited, unless ``check_alive`` is False.
        """
        if check_alive and self._node.poll() is not None:
            raise RuntimeError(f"the node {self.node_id} has already exited, with exit status {self._node.poll()}")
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

    ``init()`` connects to it, both in this program and in its child processes, unless MOBULA_ADDRESS or RAY_ADDRESS is
    set.

    Attributes:
        head_node: the node that was added first, or None.
        worker_nodes: the other nodes.
        connected: whether `connect` was called.
    """

    def __init__(
        self,
        initialize_head: bool = False,
        connect: bool = False,
        head_node_args: Mapping[str, Any] | None = None,
        shutdown_at_exit: bool = True,
    ) -> None:
        """Creates a cluster.

        Args:
            initialize_head: whether to start the head now.
            connect: whether to connect this process to the head.
            head_node_args: the arguments of `add_node` for the head.
            shutdown_at_exit: whether this program stops the nodes gracefully and waits for them when it exits. The
                nodes stop in either case.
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
        """The address for ``init(address=…)``, or None if there is no node yet."""
        return None if self.head_node is None else self.head_node.address

    @property
    def gcs_address(self) -> str | None:
        """The head's ``host:port``, which every process of the cluster reports, or None if there is no node yet."""
        return None if self.head_node is None else self.head_node.gcs_address

    def connect(self, namespace: str | None = None) -> None:
        """Makes this process a driver on the cluster's head."""
        if self.address is None:
            raise RuntimeError("the cluster has no node yet: call add_node first")
        mobula.init(address=self.address, namespace=namespace, ignore_reinit_error=True)
        self.connected = True

    def add_node(self, wait: bool = True, **node_args: Any) -> ClusterNode:
        """Starts a node, and returns it when it is ready. The first node is the head.

        Args:
            wait: has no effect. All nodes know of the new node when this method returns.
            node_args:
                ``num_cpus`` (default 1), ``num_gpus`` (0), ``memory`` and ``object_store_memory`` (150 MiB) in bytes,
                ``resources``, ``labels``, ``node_name``, ``env_vars``, ``object_spilling_directory``,
                ``metrics_export_port``, and ``_system_config`` as in `init`. Ray's other node arguments have no effect.

        Raises:
            RuntimeError: the node did not start.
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
        """Stops a node gracefully, or kills it to simulate a lost machine, and waits until it has exited.

        Removing the head stops all nodes.

        Raises ValueError for a node of another cluster. For the node to which this process is connected, it disconnects
        and then raises ValueError.
        """
        if node not in self._order:
            raise ValueError(f"{node!r} is not a node of this cluster")
        if _connected_to(node):
            mobula.shutdown()
            raise ValueError(
                "this program was connected to the node that it removes: connect it to another one, "
                "or call shutdown() first"
            )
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
        """Waits until the cluster has as many live nodes as were added and not removed.

        Raises TimeoutError after ``timeout`` seconds, which means that a node has exited unexpectedly.
        """
        deadline = time.monotonic() + timeout
        while self.head_node is not None:
            alive = sum(n["state"] == "alive" for n in list_nodes(self.head_node.directory))
            if alive == len(self._order):
                return
            if time.monotonic() > deadline:
                raise TimeoutError(
                    f"Timed out while waiting for nodes to join: {alive} of {len(self._order)} are alive after "
                    f"{timeout:g} s"
                )
            time.sleep(0.05)

    def list_all_nodes(self) -> list[ClusterNode]:
        """Returns the nodes in the order in which they were added."""
        return list(self._order)

    def remaining_processes_alive(self) -> bool:
        """Reports whether all nodes are running."""
        return all(node.any_processes_alive() for node in self._order)

    def shutdown(self) -> None:
        """Disconnects this process and stops all nodes. Calling it again does nothing."""
        if os.getpid() != self._pid:
            return  # a fork has a copy of this object, and the nodes are not its own
        if any(_connected_to(node) for node in self._order):
            mobula.shutdown()
        self.connected = False
        for node in reversed(self._order.copy()):
            self._remove(node, allow_graceful=True)


def _settings(arguments: Mapping[str, Any]) -> dict[str, object]:
    """Returns the node's own settings for the arguments of add_node."""
    store = arguments.get("object_store_memory")
    labels = dict(arguments.get("labels") or {})
    cpus, gpus = (
        default if arguments.get(name) is None else arguments[name]
        for name, default in (("num_cpus", 1), ("num_gpus", 0))
    )
    settings = quantities(
        cpus, gpus, arguments.get("resources"), _STORE_BYTES if store is None else store, arguments.get("memory")
    )
    settings |= spilling(arguments.get("object_spilling_directory"), arguments.get("_system_config") or {})
    if arguments.get("node_name"):
        labels[NODE_NAME] = arguments["node_name"]
    if arguments.get("metrics_export_port") is not None:
        settings["MetricsPort"] = int(arguments["metrics_export_port"])
    return settings | {"Labels": {str(k): str(v) for k, v in labels.items()}}


def _connected_to(node: ClusterNode) -> bool:
    return mobula.connection_state() != "closed" and this_process.info.get("node_id") == node.node_id


def list_nodes(directory: str) -> list[dict[str, Any]]:
    """Lists all nodes, as the node in a directory sees them.

    It needs no session. Raises RuntimeError if that node does not answer.
    """
    done = subprocess.run(
        [find_binary(), "list", "nodes", "--json", "--limit", "10000", "--address", directory],
        capture_output=True,
        text=True,
    )
    if done.returncode:
        raise RuntimeError(f"ask the node in {directory}: {done.stderr.strip()}")
    nodes: list[dict[str, Any]] = json.loads(done.stdout)["nodes"]
    return nodes
