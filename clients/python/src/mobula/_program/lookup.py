"""Finds this machine's node for ``host:port`` or ``"auto"``.

The mobula program does the lookup, so that all clients agree.
"""

from __future__ import annotations

import contextlib
import os
import re

from mobula._program.node import StartError, find_binary

_TIMEOUT_S = 60.0


def needs_lookup(address: str) -> bool:
    """Reports whether an address is ``"auto"``, ``host:port`` or a URL, and not a path."""
    return not address.startswith("unix:") and re.fullmatch(r"auto|[^/]*:\d+|\w+://.*", address) is not None


def look_up(address: str, *, long_running: bool = False) -> str:
    """Returns the directory of the node. Raises ConnectionError, which says what to do, when this machine has none.

    With ``long_running``, the nodes that programs have started for themselves do not count.
    """
    import subprocess

    flags = ["--long-running"] if long_running else []
    try:
        done = subprocess.run(
            [find_binary(), "address", *flags, "--", address],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_S,
        )
    except (StartError, OSError, subprocess.TimeoutExpired) as e:
        raise ConnectionError(f"look for a running Mobula node at {address}: {e}") from e
    if done.returncode:
        raise ConnectionError(done.stderr.decode(errors="replace").strip().removeprefix("mobula: "))
    return os.fsdecode(done.stdout.removesuffix(b"\n"))


def long_running_address() -> str:
    """Returns the address for code that needs a running cluster, and whose user has given no address.

    Raises ConnectionError if there is none.

    Unlike ``"auto"``, it does not lead to the node that an unrelated program has started for itself.
    """
    from mobula._program.remote import chosen_address

    return chosen_address(None) or look_up("auto", long_running=True)


def ray_start_directories() -> list[str]:
    """Returns the directories of this machine's nodes of ``ray start``, running or not.

    In a Slurm job, it returns only those of that job.

    It reads the links that internal/registry keeps, so that a program without such a node need not run the mobula
    program.
    """
    state = os.environ.get("XDG_STATE_HOME", "")
    if not os.path.isabs(state):
        state = os.path.expanduser("~/.local/state")
    places = [
        f"{state}/mobula/{os.uname().nodename}/nodes/ray",
        f"{os.environ.get('TMPDIR') or '/tmp'}/mobula-nodes-{os.getuid()}/ray",
    ]
    job = os.environ.get("SLURM_JOB_ID")
    directories: list[str] = []
    for place in places:
        with contextlib.suppress(OSError):
            directories += [
                os.path.join(place, name) for name in os.listdir(place) if not job or name.partition("-")[2] == job
            ]
    return [os.path.realpath(link) for link in directories]
