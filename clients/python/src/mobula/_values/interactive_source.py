"""Support for code that was typed at a prompt or in a notebook."""

from __future__ import annotations

import linecache
import os
import re
import signal

_FRAME = re.compile(r'^( *)File "(.+)", line (\d+), in .*$', re.MULTILINE)


def with_lines(traceback: str) -> str:
    """Adds the source lines of interactive code to a worker's traceback.

    Only the process in which the code was typed has those lines.
    """

    def add(frame: re.Match[str]) -> str:
        indent, name, number = frame.groups()
        if traceback.startswith(indent + "  ", frame.end() + 1) or name not in linecache.cache or os.path.exists(name):
            return frame[0]
        line = linecache.getline(name, int(number)).strip()
        return f"{frame[0]}\n{indent}  {line}" if line else frame[0]

    return _FRAME.sub(add, traceback)


def wake_kernel_on_signals() -> None:
    """Makes an interrupt stop a notebook cell that is awaiting.

    ipykernel cancels such a cell from a signal handler, through its event loop. A signal alone does not wake a loop
    that waits on a socket.
    """
    import asyncio

    try:
        loop = asyncio.get_running_loop()
        previous = signal.set_wakeup_fd(loop._csock.fileno(), warn_on_full_buffer=False)  # type: ignore[attr-defined]
        if previous != -1:  # a wake-up descriptor was already set
            signal.set_wakeup_fd(previous)
    except (RuntimeError, ValueError, AttributeError):  # no loop, not the main thread, or another loop implementation
        pass
