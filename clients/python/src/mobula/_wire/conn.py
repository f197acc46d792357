"""Sends and receives frames over a stream socket.

`Conn` reads into one buffer, and exposes the bytes that it has received. It writes the appended frames in as few system
calls as possible, and passes a file descriptor with each frame that needs one.

An exception (Ctrl-C, a cancelled task) can interrupt the main thread wherever Python checks for signals: after a call
returns, and at each iteration of a loop. If the number of bytes that a system call transferred were lost then, the
connection would lose its position in the stream. So `results.extend(map(call, arguments))` makes the interpreter's C
code store that number in a list before the next check. The state is changed by plain assignments, between which Python
does not check for signals.
"""

from __future__ import annotations

import array
import contextlib
import errno
import os
import select
import socket
import struct
from collections import deque
from threading import get_ident
from time import monotonic_ns, sleep

from mobula._platform import LINUX
from mobula._wire.frames import FRAME_MAX, HEADER, HEADER_SIZE, Broken, ProtocolError, frame, interrupts
from mobula._wire.hot import Pipe
from mobula._wire.locks import Lock

_READ_BYTES = 64 << 10
_POLL_MAX_MS = 1_000_000.0
"""The limit of a single wait. The caller then checks its deadline and waits again, so the total has no limit."""
_SOCKET_BYTES = 256 << 10
"""The size of the socket's buffers. The default is 208 KiB on Linux, and 8 KiB on macOS."""
_FILES_MAX = 16
"""How many received descriptors may wait for the frame that they belong to."""
_ANCILLARY = socket.CMSG_SPACE(_FILES_MAX * 4) if hasattr(socket, "CMSG_SPACE") else 0
_CLOEXEC = getattr(socket, "MSG_CMSG_CLOEXEC", 0)
_DONT_WAIT = socket.MSG_DONTWAIT


class Conn(Pipe):
    """One end of a session.

    Only one thread at a time may receive, but any thread may write. Appending a frame and reading `out` both require
    the lock that was passed to the constructor.

    Attributes:
        files_in: the descriptors that arrived with frames that are not handled yet, in order. The handler of such a
            frame takes the first one. -1 stands for a descriptor for which this process had no room.
        data: the received bytes. Those from `at` on are not handled yet. Only the receiving thread uses them.
        fresh: whether `data` may contain whole frames. It is true from a receive until the end of the dispatch,
            which an exception may delay.
        poller: if it is set, a read may poll briefly before it sleeps.
        out: the frames that wait to be written; guarded by the lock.
        out_bytes: the approximate total length of those frames; guarded by the lock.
    """

    def __init__(self, sock: socket.socket, lock: Lock) -> None:
        sock.setblocking(True)
        if not LINUX:
            with contextlib.suppress(OSError):  # the first read reports a closed socket
                for option in socket.SO_SNDBUF, socket.SO_RCVBUF:
                    sock.setsockopt(socket.SOL_SOCKET, option, _SOCKET_BYTES)
        self.sock = sock
        self._fd = sock.fileno()
        self.data = b""
        self.at = 0
        self.fresh = False
        self.wait_ms = -1
        self.poller = None
        self.out = []
        self.out_bytes = 0
        self._lock = lock
        self._write_lock = Lock()
        self._writer = 0  # the thread that holds _write_lock
        self._tail = None  # taken from out and not written yet; guarded by _write_lock
        self._tail_file: int | None = None  # the descriptor to send with the first byte of _tail
        self._sent = []  # the result of the last send, until it is processed
        self._files_out = []  # (index in out, descriptor), ascending; guarded by the lock
        self.files_in: deque[int] = deque()
        self._buffer = bytearray(_READ_BYTES)
        self._buffers = (self._buffer,)
        self._view = memoryview(self._buffer)
        self._got = []  # the result of the last receive, until it is processed
        self._poll = select.poll()
        self._poll.register(sock, select.POLLIN)

    # --- reading ------------------------------------------------------------------------------------------------------
    def limit_waits(self, seconds: float) -> None:
        """Makes a read without a timeout give up when nothing has arrived for `seconds`."""
        self.wait_ms = round(seconds * 1000)
        self.sock.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", int(seconds), int(seconds % 1 * 1e6))
        )

    def readable(self) -> bool:
        """Reports whether the socket has unread data. Any thread may call it, and so may a signal handler."""
        poll = select.poll()  # the receiving thread may be using the connection's poll object
        poll.register(self._fd, select.POLLIN)
        return bool(poll.poll(0))

    def receive(self, timeout: float | None = None) -> bool:
        """Reads once, and appends to `data`. Returns False if nothing arrived.

        It waits up to `timeout` seconds for the first byte. If `timeout` is None, only `limit_waits` limits the wait.
        It raises Broken at the end of the stream, and if the read fails.
        """
        got = self._got
        if not got:
            if timeout is not None and timeout > 0 and not self._await_input(timeout):
                return False
            flags = _CLOEXEC if timeout is None else _CLOEXEC | _DONT_WAIT
            came = self._receive_now(flags)
            if came is not None:
                return came
        count, ancillary, flags, _ = got[0]
        if not count:
            got.clear()
            raise Broken("the node closed the connection")
        if ancillary or flags & socket.MSG_CTRUNC:
            self._take_files(ancillary, flags)
        rest = self.data[self.at :] + self._view[:count]
        self.data, self.at, self.fresh = rest, 0, True
        got.clear()
        return True

    def _await_input(self, timeout: float) -> bool:
        """Waits until the socket is readable. Returns False if the timeout passes first."""
        poller = self.poller
        ready = (poller is not None and poller.poll(self._fd)) or bool(
            self._poll.poll(min(timeout * 1000, _POLL_MAX_MS))
        )
        if ready and poller is not None:
            poller.wait_ended(monotonic_ns())
        return ready

    def _take_files(self, ancillary: list[tuple[int, int, bytes]], flags: int) -> None:
        for level, kind, data in ancillary:
            if level == socket.SOL_SOCKET and kind == socket.SCM_RIGHTS:
                fds = array.array("i")
                fds.frombytes(data[: len(data) - len(data) % fds.itemsize])
                self.files_in.extend(fds)
        if flags & socket.MSG_CTRUNC:  # this process had no room for the descriptor that was sent
            self.files_in.append(-1)
        if len(self.files_in) > _FILES_MAX:
            raise ProtocolError("descriptors beside frames that take none")
        self._got[0] = (self._got[0][0], [], 0, None)

    def next_frame(self) -> tuple[int, bytes] | None:
        """Returns the kind and payload of the next frame in `data`, or None if it is incomplete. Handshakes use it."""
        data = self.data
        at = self.at
        if len(data) - at < HEADER_SIZE:
            return None
        size, kind, zero = HEADER.unpack_from(data, at)
        if size > FRAME_MAX or zero:
            raise ProtocolError(f"frame header with a length of {size} and {zero} in the reserved field")
        end = at + HEADER_SIZE + size
        if len(data) < end:
            return None
        self.at = end
        return kind, data[at + HEADER_SIZE : end]

    # --- writing ------------------------------------------------------------------------------------------------------
    def append_file(self, kind: int, payload: bytes, fd: int) -> None:
        """Appends a frame that is sent with a duplicate of the descriptor fd. The caller must hold the lock."""
        data = frame(kind, payload)
        at = len(self.out)
        copy = os.dup(fd)
        self._files_out, self.out = [*self._files_out, (at, copy)], [*self.out, data]

    def flush(self) -> bool:
        """Writes the appended frames, after any other thread has finished writing. Raises Broken if that fails.

        Returns False if the caller is a signal handler that has interrupted this method. In that case, the interrupted
        call may or may not write the frames.
        """
        if self._send_now():
            return True
        me = get_ident()
        if self._writer == me:
            return False
        with self._write_lock:
            self._writer = me
            try:
                while True:
                    if not self._fill_tail():
                        break
                    self._send_tail()
            finally:
                self._writer = 0
        return True

    def _fill_tail(self) -> bool:
        """Ensures that _tail has the next bytes to send. Returns False if there are none. Requires _write_lock."""
        if self._sent:
            self._note_sent()
        self._take_deferred()
        if self._tail is not None:
            return True
        with self._lock:
            out = self.out
            files = self._files_out
            if not out:
                return False
            count = len(out)
            fd = None
            if files:
                count, fd = (1, files[0][1]) if files[0][0] == 0 else (files[0][0], None)
            tail, out = memoryview(b"".join(out[:count])), out[count:]
            files = [(index - count, fd) for index, fd in (files if fd is None else files[1:])]
            self._tail, self._tail_file, self.out, self._files_out = tail, fd, out, files
            self.out_bytes = 0
        return True

    def _send_tail(self) -> None:
        tail = self._tail or b""
        try:
            if self._tail_file is None:
                self._sent.extend(map(self.sock.send, (tail,)))
            else:
                rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [self._tail_file]))]
                self._sent.extend(map(self.sock.sendmsg, ([tail],), (rights,)))
        except OSError as e:
            if e.errno == errno.EMSGSIZE:  # macOS does not wait until there is room for a descriptor
                sleep(0.001)
                return
            if interrupts(e):
                raise
            raise Broken(str(e)) from e
        self._note_sent()

    def _note_sent(self) -> None:
        tail = self._tail
        fd = self._tail_file
        if tail is not None:
            rest = tail[self._sent[0] :]
            self._tail, self._tail_file = rest if len(rest) else None, None
        self._sent.clear()
        if fd is not None:
            os.close(fd)

    def close(self) -> None:
        """Closes the socket and the remaining descriptors. The connection must not be used afterwards."""
        for fd in [*self.files_in, *(fd for _, fd in self._files_out)]:
            if fd >= 0:
                os.close(fd)
        self.files_in.clear()
        self._files_out = []
        self.close_socket()

    def leave(self, lock: Lock) -> None:
        """Closes only the socket. A forked process calls this, because everything else belongs to the parent.

        `lock` replaces the lock that was passed to the constructor.
        """
        self._lock, self._write_lock, self._writer = lock, Lock(), 0
        self.out, self._tail = [], None
        self.close_socket()

    def close_socket(self) -> None:
        self._fd = -1  # another file may soon reuse the number
        self._stop_deferring()
        self.sock.close()
