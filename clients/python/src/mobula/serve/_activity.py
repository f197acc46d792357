"""What a replica tells the controller about its requests, and how the controller finds that a replica is stuck.

Being stuck only changes the status. `_watchdog` and the health checks decide when a replica is replaced.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any, NamedTuple

from mobula import ActorHandle
from mobula._library_api.runtime import process
from mobula.exceptions import RayError

if TYPE_CHECKING:
    from mobula.serve._controller_state import Replica

FINISHED_KEPT = 5  # limits.md: serveTrialRequests
"""A replica remembers when this many of its latest requests have finished."""
_ASK_EVERY_S = 3
_BLOCKED_S = 10  # limits.md: serveBlocked
_FULL_S = 60  # limits.md: serveFull


class Activity(NamedTuple):
    """The answer of `ServeReplica.activity`, which sends it as a plain tuple."""

    unanswered: int = 0  # the running requests, without those whose HTTP response has begun
    finished_s: tuple[float, ...] = ()  # how long ago the latest requests have finished
    slots: int = 1  # how many requests may run at a time
    job: str = ""  # in hexadecimal


async def ask(actor: ActorHandle[Any]) -> Activity:
    """Returns the activity of a replica. Raises RayError."""
    if process.tracer is not None:
        process.tracer.mute()
    if not hasattr(actor, "activity"):  # An earlier version lacks it.
        await actor.__ray_ready__.remote()
        return Activity()
    return Activity(*(await actor.activity.remote())[: len(Activity._fields)])


@contextlib.contextmanager
def expecting_answer(replica: Replica) -> Generator[None]:
    """Marks a replica as stuck while the block takes too long."""
    blocked = ("its event loop is blocked, or its machine does not answer", time.time())
    timer = asyncio.get_running_loop().call_later(_BLOCKED_S, setattr, replica, "stuck", blocked)
    try:
        yield
    finally:
        timer.cancel()
        if replica.stuck is blocked:
            replica.stuck = None


async def watch(replica: Replica, actor: Callable[[], ActorHandle[Any]]) -> None:
    """Keeps ``replica.stuck`` up to date until it is cancelled."""
    full_since: float | None = None  # on the monotonic clock; no request has finished since
    while True:
        with contextlib.suppress(RayError):  # The health checks report a death.
            with expecting_answer(replica):
                activity = await ask(actor())
            now = time.monotonic()
            replica.job = activity.job
            if activity.unanswered < activity.slots:
                full_since = None
            elif full_since is None or any(age_s < now - full_since for age_s in activity.finished_s):
                full_since = now
            if full_since is None or now - full_since < _FULL_S:
                replica.stuck = None
            elif replica.stuck is None:
                reason = f"it has reached max_ongoing_requests ({activity.slots}), and none of its requests finishes"
                replica.stuck = (reason, time.time() - (now - full_since))
        await asyncio.sleep(_ASK_EVERY_S)
