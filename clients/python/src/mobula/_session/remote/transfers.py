"""Copies values and snapshots through the relay.

Each transfer has a connection of its own, and closing it cancels the transfer.
"""

from __future__ import annotations

import contextlib
import errno
import mmap
import os
import select
import socket
from collections.abc import Callable, Iterable, Iterator
from struct import Struct

from mobula._gen import session_pb2, value_pb2
from mobula._session.shared_types import Buffer
from mobula._wire.frames import interrupts

_REQUEST = Struct("<IIQQQ")  # the operation, the segment, the offset, the size, and a time limit
_WRITE = 1
_READ = 2
_SNAPSHOT = 3
_PAUSE_MS = 50
"""A transfer that makes no progress calls its ``meanwhile`` function this often."""
_GONE = (BrokenPipeError, ConnectionResetError, ConnectionRefusedError, FileNotFoundError)
_NO_DESCRIPTOR = (
    "this process has too many open files to copy data to or from the cluster. Close files, "
    "or raise the limit (`ulimit -n`)"
)


def upload_value(
    directory: str, size: int, parts: Iterable[Buffer], meanwhile: Callable[[], object]
) -> session_pb2.Grant | None:
    """Writes the stored layout of a value to the node's store, and returns the node's answer.

    Returns None if the session has ended.
    """
    answer = _exchange(directory, _REQUEST.pack(_WRITE, 0, 0, size, 0), parts, meanwhile)
    return session_pb2.Grant.FromString(answer) if answer else None


def upload_snapshot(directory: str, name: str) -> session_pb2.Reply | None:
    """Copies a snapshot from the relay's directory to the node.

    The reply's text is its URI there. Returns None if the session has ended.
    """
    answer = _exchange(directory, _REQUEST.pack(_SNAPSHOT, 0, 0, len(name), 0), [name.encode()], lambda: None)
    return session_pb2.Reply.FromString(answer) if answer else None


def download_value(directory: str, block: value_pb2.Block, wanted: Callable[[], bool]) -> mmap.mmap | None:
    """Returns a copy of a pinned block, aligned as in the store.

    Returns None if the block is no longer wanted, or if the relay ends the transfer.
    """
    memory = mmap.mmap(-1, block.size, flags=mmap.MAP_PRIVATE)
    rest = memoryview(memory)
    with contextlib.suppress(*_GONE), _connection(directory) as sock:
        sock.sendall(_REQUEST.pack(_READ, block.segment, block.offset, block.size, 0))
        sock.settimeout(1)
        while rest and wanted():
            with contextlib.suppress(TimeoutError):
                if not (count := sock.recv_into(rest)):
                    break
                rest = rest[count:]
    return None if rest else memory


@contextlib.contextmanager
def _connection(directory: str) -> Iterator[socket.socket]:
    try:
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    except OSError as e:
        if e.errno == errno.EMFILE:
            raise OSError(errno.EMFILE, _NO_DESCRIPTOR) from None
        raise
    with sock:
        sock.connect(os.path.join(directory, "values.sock"))
        yield sock


def _exchange(directory: str, request: bytes, parts: Iterable[Buffer], meanwhile: Callable[[], object]) -> bytes:
    """Sends a request with its content, and returns the whole answer. The answer is empty if the relay is gone."""
    answer = b""
    with _unless_closed(), _connection(directory) as sock:
        sock.setblocking(False)
        with _unless_closed():  # The relay may refuse before it has read everything.
            for part in (request, *parts):
                rest = memoryview(part)
                while rest:
                    rest = rest[_when_ready(sock, select.POLLOUT, meanwhile).send(rest) :]
        while piece := _when_ready(sock, select.POLLIN, meanwhile).recv(1 << 16):
            answer += piece
    return answer


def _when_ready(sock: socket.socket, event: int, meanwhile: Callable[[], object]) -> socket.socket:
    poll = select.poll()
    poll.register(sock, event)
    while not poll.poll(_PAUSE_MS):
        meanwhile()
    return sock


@contextlib.contextmanager
def _unless_closed() -> Iterator[None]:
    """Leaves the block if the relay has closed the connection. An exception of a signal handler propagates."""
    try:
        yield
    except _GONE as e:
        if interrupts(e):
            raise
