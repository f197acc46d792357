"""Decides whether a session may poll at all. `mobula._wire.poller` decides for each wait."""

from __future__ import annotations

import os
from functools import cache

from mobula._machine import Machine
from mobula._platform import LINUX, cpu_count
from mobula._wire.hot import Poller


@cache
def cpu_quota() -> float:
    """Returns the quota of this process in CPUs. A zygote reads it once for all of its workers."""
    return Machine().cpu_quota()


def is_allowed(setting: str, cores: int, quota: float) -> bool:
    """Reports whether a process may poll.

    That depends on the value of MOBULA_BUSY_POLL, the cores of its affinity and its quota in CPUs.

    If the quota is below the cores, polling on an idle core uses CPU time that tasks may need.
    """
    if setting in ("0", "1"):
        return setting == "1"
    return 1 < cores <= quota


def new_poller() -> Poller | None:
    """Returns a poller, or None if this process may not poll. The rules depend on Linux's scheduler."""
    allowed = LINUX and is_allowed(os.environ.get("MOBULA_BUSY_POLL", ""), cpu_count(), cpu_quota())
    return Poller() if allowed else None
