"""Kills an actor in a way that has the same effect on Mobula and on Ray."""

from __future__ import annotations

import pytest
import ray

from .conftest import BACKEND
from .waiting import call_until_it_raises


def kill_before_next_call(actor) -> None:
    """Kills an actor.

    On Ray a later call may overtake the kill, so this function waits there. On Mobula it must not have to wait.
    """
    ray.kill(actor)
    if BACKEND == "ray":
        with pytest.raises(ray.exceptions.ActorDiedError):
            call_until_it_raises(lambda: ray.get(actor.__ray_ready__.remote(), timeout=60))
