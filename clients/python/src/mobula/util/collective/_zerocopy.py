"""Sends memory over a socket without copying it into the kernel, with Linux's ``vmsplice`` and ``splice``."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import socket
import sys
from collections.abc import Callable
from typing import Any

from mobula._platform import LINUX

SMALLEST_BYTES = 64 << 10
"""Less than this is copied, which takes one system call instead of two."""
_PIPE_BYTES = 1 << 20
_UNSUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.EPERM)


class ZeroCopySender:
    """Sends on a non-blocking socket.

    If the system refuses the calls, as some sandboxes do, it copies like ``socket.send``.

    The kernel reads the memory after ``send`` has returned. So the caller must not change it until the peer has
    received it.
    """

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._pipe: tuple[int, int] | None = None
        self._queued = 0  # the bytes that are in the pipe, and not yet in the socket
        self._splice: Callable[..., int]
        self._vmsplice: Any
        self._nonblocking = 0
        if sys.platform != "linux" or not LINUX:
            return
        with contextlib.suppress(AttributeError):  # This Python or its C library is too old.
            self._vmsplice = ctypes.CDLL(None, use_errno=True).vmsplice
            self._vmsplice.argtypes = ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_uint
            self._vmsplice.restype = ctypes.c_ssize_t
            self._splice = os.splice
            self._nonblocking = os.SPLICE_F_NONBLOCK
            self._pipe = os.pipe()
            try:
                fcntl.fcntl(self._pipe[1], fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
            except OSError:
                self.close()  # With a small pipe, copying is faster.

    def close(self) -> None:
        """Closes the pipe, but not the socket. Later calls of ``send`` copy."""
        pipe, self._pipe, self._queued = self._pipe, None, 0
        for descriptor in pipe or ():
            os.close(descriptor)

    def send(self, data: memoryview) -> int:
        """Sends the start of data, and returns how many bytes that were.

        The next call must pass the rest, if there is any.
        """
        if self._pipe is None or (not self._queued and len(data) < SMALLEST_BYTES):
            return self._connection.send(data)
        try:
            self._queued = self._queued or self._fill(self._pipe[1], data)
            sent = self._splice(self._pipe[0], self._connection.fileno(), self._queued, flags=self._nonblocking)
        except OSError as e:
            if self._queued and e.errno not in _UNSUPPORTED:
                raise
            self.close()
            return self._connection.send(data)
        self._queued -= sent
        return sent

    def _fill(self, pipe: int, data: memoryview) -> int:
        """Adds the pages at the start of data to the empty pipe, and returns the number of bytes."""
        import numpy

        iovec = (ctypes.c_size_t * 2)(numpy.frombuffer(data, "uint8").ctypes.data, len(data))
        count: int = self._vmsplice(pipe, iovec, 1, self._nonblocking)
        if count < 0:
            raise OSError(ctypes.get_errno(), "vmsplice")
        return count
