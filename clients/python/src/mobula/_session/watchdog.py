"""Warns once when the node stops responding. The caller keeps waiting, because the node may recover."""

from __future__ import annotations

import contextlib
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mobula._wire.conn import Conn

SECONDS = 10.0
"""A waiting driver probes a node that has sent nothing for this long.

If the probe is unanswered for the same time, it prints a warning.
"""


class NodeWatchdog:
    """Tracks whether a driver's node is responding. Only the leader and the reader thread call it."""

    __slots__ = ("_pid", "_told", "asked")

    def __init__(self, node_pid: int) -> None:
        self._pid = node_pid
        self.asked = 0  # the id of the unanswered probe, or 0
        self._told = False

    def watch(self, conn: Conn) -> None:
        """Makes a blocking read time out after SECONDS."""
        conn.limit_waits(SECONDS)

    def answered(self, query: int) -> None:
        """Records that a query was answered."""
        if query == self.asked:
            self.asked, self._told = 0, False

    def tell(self) -> None:
        """Prints one warning if the node is stopped or has not answered the probe."""
        why = stopped(self._pid)
        if not why and self.asked:
            why = f"has not answered for {2 * SECONDS:g} s"
        if why and not self._told:
            self._told = True
            with contextlib.suppress(OSError, ValueError, AttributeError):  # there is no usable stderr
                sys.stderr.write(
                    f"mobula: the node manager (pid {self._pid}) {why}. This program waits until the node responds, "
                    "or until Ctrl-C.\n"
                )
                sys.stderr.flush()


def stopped(pid: int) -> str:
    """Describes a local process that is stopped.

    Returns an empty string if it is not stopped or its state is unknown.
    """
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as f:
            state = f.read().rpartition(")")[2].split()[0]
    except (OSError, IndexError):
        return ""
    return f"is stopped, by SIGSTOP or by a debugger: `kill -CONT {pid}` resumes it" if state in "Tt" else ""
