"""What the libraries ask Ray's control store: keys and values, and the nodes."""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from types import SimpleNamespace

import mobula
from mobula._gen import controlplane_pb2, state_pb2
from mobula._session.ask import ask_state
from mobula.ray._private import state
from mobula.ray._wheel import Partial
from mobula.ray.experimental import internal_kv


class GlobalState(state.GlobalState, Partial):
    """The tables of the cluster."""

    def get_draining_nodes(self) -> dict[str, int]:
        """Returns the nodes that are being drained, each with its deadline, which is 0 for none."""
        records = (node.record for node in ask_state("ListNodes", state_pb2.ListNodesRequest()).nodes)
        return {
            record.ref.node_id.hex(): 0 for record in records if record.status == controlplane_pb2.NODE_STATUS_DRAINING
        }

    def get_cluster_config(self) -> None:
        """Returns None, as in a cluster without Ray's autoscaler."""

    get_max_resources_from_cluster_config = get_cluster_config


class GcsClient(Partial):
    """Answers over the session of this process, within the time limits of that."""

    def __init__(self, address: str | None = None) -> None:
        self.address = address

    def internal_kv_get(self, key: bytes, namespace: bytes | None = None, timeout: float | None = None) -> bytes | None:
        """Returns the value of a key."""
        return internal_kv._internal_kv_get(key, namespace=namespace)

    def internal_kv_put(
        self,
        key: bytes,
        value: bytes,
        overwrite: bool = False,
        namespace: bytes | None = None,
        timeout: float | None = None,
    ) -> int:
        """Writes a value, and returns the number of keys that are new."""
        return int(not internal_kv._internal_kv_put(key, value, overwrite, namespace=namespace))

    def internal_kv_del(
        self, key: bytes, del_by_prefix: bool, namespace: bytes | None = None, timeout: float | None = None
    ) -> int:
        """Deletes keys, and returns their number."""
        return internal_kv._internal_kv_del(key, del_by_prefix=del_by_prefix, namespace=namespace)

    def get_all_node_info(self, timeout: float | None = None) -> dict[mobula.NodeID, object]:
        """Returns a message of the wheel for each node."""
        info = importlib.import_module("ray.core.generated.gcs_pb2").GcsNodeInfo
        return {
            mobula.NodeID.from_hex(node["NodeID"]): info(
                node_id=bytes.fromhex(node["NodeID"]),
                node_name=node["NodeManagerAddress"],
                state=info.ALIVE if node["Alive"] else info.DEAD,
                labels=node["Labels"],
                resources_total=node["Resources"],
            )
            for node in mobula.nodes()
        }

    def get_all_resource_usage(self, timeout: float | None = None) -> SimpleNamespace:
        """Returns what is free on each node."""
        free = state.available_resources_per_node()
        batch = [
            SimpleNamespace(node_id=bytes.fromhex(node), resources_available=resources)
            for node, resources in free.items()
        ]
        return SimpleNamespace(resource_usage_data=SimpleNamespace(batch=batch))

    def get_draining_nodes(self, timeout: float | None = None) -> dict[str, int]:
        """Returns the nodes that are being drained."""
        return GlobalState().get_draining_nodes()


def matches(labels: Mapping[str, str], selector: Mapping[str, str] | None) -> bool:
    """Reports whether labels meet every condition of a selector: "a", "in(a,b)", or one of these after "!"."""
    for name, condition in (selector or {}).items():
        values = condition.removeprefix("!").removeprefix("in(").removesuffix(")").replace(" ", "").split(",")
        if (labels.get(name) in values) == condition.startswith("!"):
            return False
    return True
