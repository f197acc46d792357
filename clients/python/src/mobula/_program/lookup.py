"""Finds this machine's node for ``host:port`` or ``"auto"``. The mobula program does the lookup, so that all clients agree."""

from __future__ import annotations

import os
import re

from mobula._program.node import StartError, find_binary

_TIMEOUT_S = 60.0


def needs_lookup(address: str) -> bool:
    """Reports whether an address is ``"auto"``, ``host:port`` or a URL, and not a path."""
    return not address.startswith("unix:") and re.fullmatch(r"auto|[^/]*:\d+|\w+://.*", address) is not None


def look_up(address: str) -> str:
    """Returns the directory of the node. Raises ConnectionError, which says what to do, when this machine has none."""
    import subprocess

    try:
        done = subprocess.run([find_binary(), "address", "--", address], stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S)
    except (StartError, OSError, subprocess.TimeoutExpired) as e:
        raise ConnectionError(f"look for a running Mobula node at {address}: {e}") from e
    if done.returncode:
        raise ConnectionError(done.stderr.decode(errors="replace").strip().removeprefix("mobula: "))
    return os.fsdecode(done.stdout.removesuffix(b"\n"))
