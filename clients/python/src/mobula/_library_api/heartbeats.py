"""Tells a failure of a process from the loss of its node."""

from __future__ import annotations

import time

from mobula._gen import controlplane_pb2, state_pb2
from mobula._session.ask import ask_state

_POLL_S = 0.2
_SILENT_S = 5
"""Heartbeats are a second apart or less."""


def node_survives(node_id: str) -> bool:
    """Waits for a node's next heartbeat. Returns False if the node is dead, drains or stays silent."""
    began = time.monotonic()
    while (waited_s := time.monotonic() - began) < _SILENT_S:
        nodes = ask_state("ListNodes", state_pb2.ListNodesRequest(limit=10_000), timeout=_SILENT_S).nodes
        alive = (info for info in nodes if info.record.status == controlplane_pb2.NODE_STATUS_ALIVE)
        if (info := next((info for info in alive if info.record.ref.node_id.hex() == node_id), None)) is None:
            return False
        if info.heard_ns <= waited_s * 1e9:
            return True
        time.sleep(_POLL_S)
    return False
