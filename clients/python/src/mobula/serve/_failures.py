"""The errors that the controller gets from actors and nodes."""

from __future__ import annotations

import asyncio

from mobula._library_api.heartbeats import node_survives
from mobula.exceptions import RayError, RayTaskError
from mobula.serve.exceptions import RayServeException

FAILURES = (RayError, RayServeException, TimeoutError)
"""What a call of an actor or a question to the node raises when it fails."""


def describe(error: BaseException) -> str:
    """Returns the text of an error, with the user's exception in its first line."""
    return f"{type(error.cause).__name__}: {error.cause}\n{error}" if isinstance(error, RayTaskError) else str(error)


async def is_fault_of_node(node_id: str) -> bool:
    """Reports whether a replica that has just failed may have done so because its node was lost or is leaving."""
    try:
        return bool(node_id) and not await asyncio.to_thread(node_survives, node_id)
    except FAILURES:
        return True
