"""The fork server: a process that has imported what workers need, and forks them in milliseconds.

The node manager starts ``python -P -m mobula._zygote`` in the role "zygote" once for each job and environment (or in
the role "worker", where a worker is to be started without one). It is single-threaded, which it checks before each
fork: a thread that holds a lock would leave it locked in the child for ever. On its socket it gets, and answers,
messages of four bytes of length, big-endian, and so many bytes of JSON:

- ``{"op": "fork", "worker", "proof", "mark"}`` with three descriptors beside it: the worker's role connection, standard
  output and error. The answer is
  ``{"op": "forked", "worker", "pid"}`` or ``{"op": "failed", "worker", "error", "threads"}``.
  If the request has ``"import"``, the child imports that package and becomes a zygote too, or refuses the role and says
  why.
- ``{"op": "exited", "pid", "status"}`` tells that a worker has ended. It stays a zombie, so that its number stays its
  own, until the node has answered ``{"op": "reap", "pid"}``.

The end of the socket is the end of the node: then the zygote ends, and with it, by their parent-death signal, its
workers.
"""

from __future__ import annotations

import ctypes
import gc
import json
import os
import select
import signal
import socket
import sys
from typing import Any, NoReturn

from mobula._session import takeover

MARK = "MOBULA_PROCESS"
"""The variable by which the node knows a worker's subprocesses."""

_MESSAGE_MAX = 64 << 10
_PR_SET_PDEATHSIG = 1
_QUIET_MS = 250
"""How long nobody must have asked for anything before the zygote imports more: the first result comes first."""
_LATER = (
    "mobula._worker.loops",
    "hashlib",
    "asyncio",
    "uvloop",
    "concurrent.futures.thread",
    "logging",
    "inspect",
    "dataclasses",
    "datetime",
    "decimal",
    "random",
    "tempfile",
    "subprocess",
    "uuid",
    "pathlib",
    "urllib.parse",
)
"""What most programs import sooner or later: imported while nobody asks for a worker, and shared by all that come
after.
"""


class Request:
    """What a forked worker is told."""

    __slots__ = ("files", "mark", "package", "proof")

    def __init__(self, proof: str, mark: str, files: list[int], package: str | None) -> None:
        self.package = package  # set if the process is to be a zygote
        self.proof = proof
        self.mark = mark
        self.files = files


class Children:
    """Watches the forked workers for their exit, without reaping them.

    It uses SIGCHLD, because kernels before Linux 5.3, some sandboxes and the Pythons of conda have no ``pidfd_open``.
    """

    def __init__(self) -> None:
        self._running: set[int] = set()
        self._read_end, self._write_end = os.pipe()
        os.set_blocking(self._write_end, False)
        # only a signal with a handler is written to the pipe
        self._former_handler = signal.signal(signal.SIGCHLD, lambda number, frame: None)
        self._former_wakeup = signal.set_wakeup_fd(self._write_end, warn_on_full_buffer=False)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])

    def fileno(self) -> int:
        """Returns a descriptor that is readable when a worker may have exited."""
        return self._read_end

    def add(self, pid: int) -> None:
        """Watches a worker."""
        self._running.add(pid)

    def exited(self) -> list[tuple[int, int]]:
        """Returns the process id and wait status of each worker that has exited since the last call.

        The descriptor must be readable.
        """
        # first, so that a worker that exits during the loop makes the descriptor readable again
        os.read(self._read_end, 4096)
        if sys.platform != "linux":
            raise AssertionError("only Linux has zygotes")
        results = [os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT | os.WNOHANG) for pid in self._running]
        exits = [
            (result.si_pid, _wait_status(result.si_code, result.si_status)) for result in results if result is not None
        ]
        self._running.difference_update(pid for pid, _ in exits)
        return exits

    def close(self) -> None:
        """Restores the handling of signals. A forked worker calls it."""
        signal.set_wakeup_fd(self._former_wakeup)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL if self._former_handler is None else self._former_handler)
        _close([self._read_end, self._write_end])


def _wait_status(code: int, status: int) -> int:
    """Converts the result of waitid(2) to the status that wait(2) returns."""
    if code == os.CLD_EXITED:
        return status << 8
    return status | 0x80 if code == os.CLD_DUMPED else status


class Zygote:
    """The state of the fork server. ``serve`` returns only in a forked worker."""

    def __init__(self, connection: socket.socket, later: tuple[str, ...]) -> None:
        self._connection = connection
        self._poll = select.poll()
        self._poll.register(connection, select.POLLIN)
        self._children = Children()
        self._poll.register(self._children, select.POLLIN)
        self._received = bytearray()
        self._files: list[int] = []
        self._later = list(reversed(later))
        self._libc = ctypes.CDLL(None, use_errno=True)

    def serve(self) -> Request:
        """Serves requests; returns in each worker what it was asked for."""
        while True:
            ready = self._poll.poll(_QUIET_MS if self._later else None)
            for fd, _ in ready:
                if fd == self._children.fileno():
                    for pid, status in self._children.exited():
                        self._send({"op": "exited", "pid": pid, "status": status})
                    continue
                request = self._read()
                if request is not None:
                    return request
            if not ready:
                self._import(self._later.pop())

    def _import(self, name: str) -> None:
        try:
            __import__(name)
        except Exception:
            pass  # a build of Python without it: whoever needs it will say so
        if not self._later:
            freeze()

    def _read(self) -> Request | None:
        """Reads what has come and does it; returns a request in the worker that was forked for it."""
        data, files, _, _ = socket.recv_fds(self._connection, _MESSAGE_MAX, 64)
        self._files += files
        if not data:
            os._exit(0)  # the node has ended
        self._received += data
        while len(self._received) >= 4:
            size = int.from_bytes(self._received[:4], "big")
            if size > _MESSAGE_MAX:
                sys.exit(f"mobula: the node sent a message of {size} bytes")
            if len(self._received) < 4 + size:
                break
            message = json.loads(self._received[4 : 4 + size])
            del self._received[: 4 + size]
            if message["op"] == "fork":
                request = self._fork(message)
                if request is not None:
                    return request
            elif message["op"] == "reap":
                os.waitpid(message["pid"], 0)
        return None

    def _fork(self, message: dict[str, Any]) -> Request | None:
        worker = message["worker"]
        files, self._files = self._files[:3], self._files[3:]
        threads = len(os.listdir("/proc/self/task"))
        if threads > 1:
            error = f"it has {threads} threads; does a .pth file or sitecustomize start one?"
            self._send({"op": "failed", "worker": worker, "error": error, "threads": threads})
            _close(files)
            return None
        zygote = os.getpid()
        # what was made since the last time: the first collection of the worker would look at it, and copy its pages
        gc.freeze()
        try:
            pid = os.fork()
        except OSError as e:
            self._send({"op": "failed", "worker": worker, "error": str(e)})
            _close(files)
            return None
        if pid == 0:
            self._become(zygote)
            return Request(message["proof"], message["mark"], files, message.get("import"))
        _close(files)
        try:
            os.setpgid(pid, pid)  # the child does it too: whoever comes first
        except OSError:
            pass  # it has ended
        self._children.add(pid)
        self._send({"op": "forked", "worker": worker, "pid": pid})
        return None

    def _become(self, zygote: int) -> None:
        """Makes a forked process a worker.

        It then exits with the zygote, leads a group of its own, and has none of the zygote's descriptors.
        """
        self._libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != zygote:
            os._exit(1)
        os.setpgid(0, 0)
        self._connection.close()
        self._children.close()
        _close(self._files)

    def _send(self, message: dict[str, Any]) -> None:
        body = json.dumps(message).encode()
        try:
            self._connection.sendall(len(body).to_bytes(4, "big") + body)
        except OSError:
            os._exit(0)  # the node has ended


def _close(files: list[int]) -> None:
    for fd in files:
        os.close(fd)


def freeze() -> None:
    """Keeps the garbage collector of workers off what is shared with them.

    It would copy every page that it looks at.
    """
    gc.collect()
    gc.freeze()


def mark(value: str) -> None:
    """Writes the worker's mark over the zygote's.

    The mark is in the environment for subprocesses and in the memory that /proc/PID/environ shows.
    """
    try:
        with open("/proc/self/environ", "rb") as f:
            environ = b"\x00" + f.read()
        name = b"\x00" + MARK.encode() + b"="
        at = environ.find(name)
        end = environ.find(b"\x00", at + 1)
        new = value.encode()
        if at >= 0 and end - at - len(name) == len(new):
            with open("/proc/self/stat", "rb") as f:
                # env_start, field 50; what is left begins with field 3
                start = int(f.read().rpartition(b")")[2].split()[47])
            if start:  # gVisor shows 0
                ctypes.memmove(start + at + len(name) - 1, new, len(new))
    except (OSError, ValueError, IndexError):
        pass  # a system that hides it: a worker's subprocesses are then told by their group
    os.environ[MARK] = value


def prepare() -> None:
    """Imports what every worker needs."""
    import resource  # noqa: F401

    import mobula._cloudpickle
    import mobula._gen.session_pb2
    import mobula._session.session
    import mobula._values.errors
    import mobula._worker_process  # noqa: F401
    from mobula._session.polling import cpu_quota

    cpu_quota()
    if os.environ.get("MOBULA_RAY"):
        __import__("mobula.ray._hook")
    os.environ.pop("MOBULA_CHURN", None)  # mobula._worker.preload tells of both variables
    for name in filter(None, os.environ.pop("MOBULA_WARM", "").split(",")):
        __import__(name)


def receive(request: Request) -> takeover.Role:
    """Takes over the role of a forked process."""
    connection, stdout, stderr = request.files
    os.dup2(stdout, 1)
    os.dup2(stderr, 2)
    _close([stdout, stderr])
    return takeover.inherit(connection, "zygote" if request.package else "worker", request.proof)


def add_package(role: takeover.Role, name: str) -> None:
    """Imports a package as a worker would, or refuses the role and exits."""
    from mobula import _worker_process
    from mobula._worker import preload

    _worker_process.set_up_imports()
    if (reason := preload.load_now(name)) is not None:
        role.refuse(reason)
        os._exit(1)


def work(role: takeover.Role) -> NoReturn:
    """Runs a worker to its end."""
    from mobula import _worker_process

    _worker_process.main(role)
    os._exit(0)


def main() -> NoReturn:
    """Serves the role in which this process was started."""
    if "MOBULA_PRELOAD" in os.environ:  # it is the second for the same workers, and nobody waits for it
        from mobula._worker import preload

        gc.disable()  # it would look at all that is imported, again and again
        if "ray.tune" in os.environ["MOBULA_PRELOAD"].split(","):  # which must not find the wheel's own core
            from mobula.ray import _hook

            _hook.install_if_asked()
        preload.load()
        if not preload.idly(prepare):
            sys.exit("mobula: what workers need could not be imported in time")
    try:
        role = takeover.take()
    except takeover.TakeoverError as e:
        takeover.fail(e)
    if role is None:
        sys.exit("mobula: this module is started by the node manager, to fork workers")
    if role.kind == "worker":
        work(role)
    gc.disable()
    prepare()
    later: tuple[str, ...] = _LATER
    while role.kind == "zygote":  # Each further round runs in a forked process.
        gc.freeze()  # A collection would delay the first worker, and imports leave little garbage.
        zygote = Zygote(role.connection, later)
        role.ready()
        request = zygote.serve()
        del zygote
        mark(request.mark)
        try:
            role = receive(request)
        except (takeover.TakeoverError, OSError) as e:
            takeover.fail(e)
        if request.package:
            add_package(role, request.package)
            later = ()  # The import path now has the user's directories.
    gc.enable()
    work(role)


if __name__ == "__main__":
    main()
