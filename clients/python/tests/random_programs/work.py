"""The functions and classes that random programs call. Each value depends on all bytes of its inputs."""

from __future__ import annotations

import fcntl
import json
import os
import random
import signal
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import mobula

SMALL = 40
"""The size of a value that is sent inline."""

_PROCESSES = next(filter(Path.exists, (Path("/run/machine/proc"), Path("/proc"))))
"""The table that has the processes of all nodes, also if they are on separate hosts."""


class IntendedError(Exception):
    """The error of a task that is meant to fail."""


def combine(key: int, size: int, *inputs: bytes) -> bytes:
    """Returns a value of the given size.

    Its period is a prime, so a piece that arrives at the wrong offset changes it.
    """
    for value in inputs:
        key = zlib.crc32(value, key)
    return (random.Random(key).randbytes(251) * (size // 251 + 1))[:size]


def compute(key: int, size: int, seconds: float, *inputs: bytes) -> bytes:
    """Is ``combine``, but takes long enough for a fault to interrupt it."""
    time.sleep(seconds)
    return combine(key, size, *inputs)


def split(key: int, size: int, *inputs: bytes) -> tuple[bytes, ...]:
    """Returns two values of the given size, and a small one."""
    return combine(key, size, *inputs), combine(key + 1, size, *inputs), combine(key + 2, SMALL, *inputs)


def items(key: int, size: int, seconds: float, count: int, *inputs: bytes) -> Iterator[bytes]:
    """Yields the items of a stream."""
    for i in range(count):
        yield compute(key + i, size, seconds, *inputs)


def fail() -> bytes:
    """Always raises."""
    raise IntendedError


def crash_once(marker: str, key: int, size: int, *inputs: bytes) -> bytes:
    """Exits its worker on the first attempt."""
    if not os.path.exists(marker):
        Path(marker).touch()
        os._exit(1)
    return combine(key, size, *inputs)


def placed(where: str, **options: Any) -> dict[str, Any]:
    """Returns the options that send work to the node of a slot. An empty name leaves the choice to the scheduler."""
    return {"resources": {where: 0.01}, **options} if where else options


def task(function: Any, where: str, **options: Any) -> Any:
    """Returns a remote function that is retried without limit, unless the options say otherwise."""
    return _REMOTE[function].options(**placed(where, **{"max_retries": -1, **options}))


def gather(key: int, size: int, where: str, refs: list[Any]) -> bytes:
    """Gets refs that were passed inside a list, directly and through a nested task."""
    child = task(combine, where).remote(key, size, *refs)
    return combine(key, size, mobula.get(child), *mobula.get(refs))


def scatter(key: int, size: int, where: str, refs: list[Any]) -> list[Any]:
    """Returns refs that its own node owns: a task, a task that depends on the first one, a small put and a put of the
    given size.
    """
    first = task(combine, where).remote(key, size, *refs)
    second = task(combine, "").remote(key, size, first)
    return [first, second, mobula.put(combine(key, SMALL)), mobula.put(combine(key + 1, size))]


def relay(key: int, size: int, where: str, refs: list[Any]) -> list[Any]:
    """Returns the refs of a nested ``scatter``, so that they pass through a node that does not own them."""
    return list(mobula.get(task(scatter, where).remote(key, size, "", refs)))


def create_actor(options: dict[str, Any], *arguments: Any) -> Any:
    """Creates an actor that the node of this task owns."""
    return Service.options(**options).remote(*arguments)


def call_actor(actor: Any, key: int, size: int, *inputs: bytes) -> bytes:
    """Calls an actor that is given by its handle or by its name."""
    handle = mobula.get_actor(actor) if isinstance(actor, str) else actor
    return bytes(mobula.get(handle.call.remote(key, size, 0, *inputs)))


class State:
    """The behaviour of an actor.

    ``call`` and ``stream`` give the same results after a restart, and ``accumulate`` does not.
    """

    def __init__(self, key: int, *inputs: bytes) -> None:
        self.base = self.history = combine(key, SMALL, *inputs)

    def call(self, key: int, size: int, seconds: float, *inputs: bytes) -> bytes:
        """Returns a value that depends on the arguments of the constructor."""
        return compute(key, size, seconds, self.base, *inputs)

    def stream(self, key: int, size: int, seconds: float, count: int, *inputs: bytes) -> Iterator[bytes]:
        """Yields items that depend on the arguments of the constructor."""
        yield from items(key, size, seconds, count, self.base, *inputs)

    def accumulate(self, key: int, size: int, *inputs: bytes) -> bytes:
        """Returns a value that depends on all earlier calls of this method, and on their order."""
        self.history = combine(key, SMALL, self.history, *inputs)
        return combine(key, size, self.history)


@mobula.remote(num_cpus=0)
class Service(State):
    """An actor that holds a file lock while it lives.

    If an earlier incarnation still has the lock, it records that in a second file.
    """

    def __init__(self, lock: str, key: int, *inputs: bytes) -> None:
        super().__init__(key, *inputs)
        node = mobula.get_runtime_context().get_node_id()
        self._lock = os.open(lock, os.O_RDWR | os.O_CREAT)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            old, _, pid = Path(lock).read_text().partition(" ")
            if not pid or not _dying(int(pid)):
                with open(f"{lock}.overlaps", "a", encoding="ascii") as file:
                    print(json.dumps({"old": old, "new": node}), file=file)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
        os.pwrite(self._lock, f"{node} {os.readlink(_PROCESSES / 'self'):>10}".encode(), 0)


def _dying(pid: int) -> bool:
    """Reports whether a process has exited, is exiting or has been sent SIGKILL.

    It then runs no more code, but may still hold its locks.
    """
    try:
        status = dict(line.split(":", 1) for line in (_PROCESSES / f"{pid}/status").read_text().splitlines())
    except (FileNotFoundError, ProcessLookupError):
        return True
    return "VmSize" not in status or bool(int(status["ShdPnd"], 16) >> (signal.SIGKILL - 1) & 1)


_REMOTE = {
    f: mobula.remote(f)
    for f in (combine, compute, split, items, fail, crash_once, gather, scatter, relay, create_actor, call_actor)
}
