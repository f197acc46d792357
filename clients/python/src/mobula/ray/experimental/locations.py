"""Ray's ``ray.experimental.locations``: where objects are stored, and how large they are."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import mobula
from mobula._gen import state_pb2
from mobula._session.ask import ask_state
from mobula.exceptions import GetTimeoutError

__all__ = ["get_local_object_locations", "get_object_locations"]


def get_object_locations(
    obj_refs: Sequence[mobula.ObjectRef[Any]], timeout_ms: int = -1
) -> dict[mobula.ObjectRef[Any], dict[str, Any]]:
    """Returns for each ref its ``node_ids``, in hexadecimal, and its ``object_size`` in bytes.

    ``node_ids`` names every node of the cluster that has a copy. A small value is not in an object store, so it is on
    no node. A pending value has the size None. An object that is no longer known is left out. Raises RuntimeError
    before ``init``, and GetTimeoutError if ``timeout_ms`` is 0.
    """
    if timeout_ms == 0 and mobula.is_initialized():
        raise GetTimeoutError("the node cannot answer with a timeout of 0")
    return _locations(obj_refs, cluster=True)


def get_local_object_locations(
    obj_refs: Sequence[mobula.ObjectRef[Any]],
) -> dict[mobula.ObjectRef[Any], dict[str, Any]]:
    """Like ``get_object_locations``, but asks no other node.

    It names only the one node from which this node would request each value.
    """
    return _locations(obj_refs, cluster=False)


def _locations(
    obj_refs: Sequence[mobula.ObjectRef[Any]], *, cluster: bool
) -> dict[mobula.ObjectRef[Any], dict[str, Any]]:
    if not mobula.is_initialized():
        raise RuntimeError("Ray hasn't been initialized.")
    scope = state_pb2.SCOPE_CLUSTER if cluster else state_pb2.SCOPE_UNSPECIFIED
    out: dict[mobula.ObjectRef[Any], dict[str, Any]] = {}
    for ref in obj_refs:
        for o in ask_state(
            "ListObjects", state_pb2.ListObjectsRequest(object_id=ref.binary(), copies=True, scope=scope)
        ).objects:
            size = None if o.state == state_pb2.OBJECT_STATE_PENDING else o.size_bytes
            nodes = list(o.copy_node_ids) or ([o.node_id] if o.stored else [])
            out[ref] = {"node_ids": [node.hex() for node in nodes], "object_size": size, "did_spill": o.on_disk}
    return out
