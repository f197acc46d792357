"""Makes a node of a ``Cluster`` silent. Its connections stay open, as they do when its machine hangs."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

from mobula.cluster_utils import ClusterNode
from support.proc import PROC


def _children(parent: int) -> Iterator[int]:
    for stat in Path(PROC).glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # The process has exited.
            if int(stat.read_text().rpartition(")")[2].split()[1]) == parent:
                yield int(stat.parent.name)


@contextlib.contextmanager
def frozen(node: ClusterNode) -> Iterator[None]:
    """Stops the node and all its workers for the duration of a block."""
    pids = [process.pid for _, process in node.live_processes()]
    try:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
            pids.extend(_children(pid))  # A stopped process starts no more children.
        yield
    finally:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
