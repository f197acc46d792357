"""Gives the requests of a node that leaves the time that its drain has."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from typing import Any

from mobula import ActorHandle
from mobula.serve._controller_state import Replica, State
from mobula.serve._placement import Node
from mobula.serve.config import DeploymentConfig

_FINISH_MAX_S = 3600  # limits.md: serveFinish
"""The time for these requests if no drain has a shorter limit. A WebSocket may never end by itself."""
_RESERVE_S = 10  # limits.md: serveDrainReserve
"""The end of a drain's time, which Serve needs to stop its actors and the node needs to leave."""
_POLL_S = 0.25


def has_time(node: Node, waited_s: float) -> bool:
    """Reports whether the requests of a node may go on, after Serve has already waited for them."""
    return waited_s < _FINISH_MAX_S and node.drain_left_s > _RESERVE_S


def spares(state: State, replica: Replica, node: Node | None, waited_s: float) -> bool:
    """Reports whether a stopping replica may go on beyond its timeout.

    That needs the default timeout, and a drain must be the only reason for the stop.
    """
    deployment = state.deployments.get(replica.key)
    return (
        node is not None
        and node.draining
        and has_time(node, waited_s)
        and deployment is not None
        and deployment.spec.version == replica.version
        and replica.grace_s == DeploymentConfig.graceful_shutdown_timeout_s
    )


async def wait_for_requests(state: State, replica: Replica, nodes: Mapping[str, Node], actor: ActorHandle[Any]) -> None:
    """Returns when a stopping replica has no request or has died, or when `spares` is no longer true."""
    began = time.monotonic()
    answer: asyncio.Future[Any] | None = None  # A request may block the replica's event loop for a long time.
    # An earlier version lacks the method.
    while spares(state, replica, nodes.get(replica.node), time.monotonic() - began) and hasattr(actor, "is_busy"):
        answer = answer or _ask(actor)
        if (await asyncio.wait([answer], timeout=_POLL_S))[0]:
            if answer.result() != [True]:
                return
            answer = None
            await asyncio.sleep(_POLL_S)


def _ask(actor: ActorHandle[Any]) -> asyncio.Future[Any]:
    """Returns the future of a list with the replica's answer, or with the error of the call."""
    return asyncio.gather(actor.is_busy.remote(), return_exceptions=True)
