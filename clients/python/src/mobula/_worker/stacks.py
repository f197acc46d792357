"""Gives the node the stacks of this process, for ``mobula stack`` and for profiles.

Go's package internal/stacks states the protocol.

A thread waits on a socket of its own, and takes one snapshot for each connection. It uses no timer, and sends no signal
to the threads of user code, so it interrupts no system call. While native code holds the interpreter lock, the thread
cannot run. The node then sends SIGWINCH to this thread, and faulthandler writes the stacks to a pipe.
"""

from __future__ import annotations

import _socket
import _thread
import contextlib
import faulthandler
import gc
import json
import os
import signal
import struct
import sys
import threading
import time
from _thread import get_ident  # before gevent replaces it
from itertools import chain
from operator import call
from typing import TYPE_CHECKING, Any

from mobula._platform import LINUX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType

    from mobula._gen import session_pb2
    from mobula._worker.worker import Worker

_THREADS_MAX = 1000
_FRAMES_MAX = 128
_SEND_SECONDS = 5
_BLOCKED_SIGNALS = signal.valid_signals() - {signal.SIGWINCH} if LINUX else set[int]()
_PEER = struct.Struct("iII")  # struct ucred
_DIRECTORY = os.path.dirname(__file__)
_STEPS: dict[bool, tuple[Callable[[], Any], ...]] = {
    True: (gc.disable, sys._current_frames, gc.enable),
    False: (int, sys._current_frames, int),
}


def serve(worker: Worker) -> None:
    """Starts the thread. If the system lacks something that it needs, the worker runs without it."""
    if sys.platform != "linux" or not LINUX:
        return
    with contextlib.suppress(OSError, RuntimeError):
        listener = _socket.socket(_socket.AF_UNIX)  # not the class of `socket`, which gevent replaces
        listener.settimeout(None)
        listener.bind(b"\0mobula-stacks-" + worker.worker_id.hex().encode())
        listener.listen(16)
        dumps, write_end = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        faulthandler.register(signal.SIGWINCH, write_end, all_threads=True)
        os.register_at_fork(after_in_child=_stop_dumping)
        started = _thread.allocate_lock()
        started.acquire()
        _thread.start_new_thread(_run, (worker, listener, dumps, started.release))  # so `threading` does not list it
        started.acquire()  # the first task may keep the interpreter lock


def _stop_dumping() -> None:
    """Removes the handler from a forked child.

    If the child reused the pipe's descriptor, a resize of its terminal would write into that file.
    """
    if signal.getsignal(signal.SIGWINCH) == signal.SIG_DFL:  # otherwise user code has replaced the handler
        faulthandler.unregister(signal.SIGWINCH)


def _run(worker: Worker, listener: _socket.socket, dumps: int, started: Callable[[], None]) -> None:
    try:
        # the signals of the process are for the threads of user code
        signal.pthread_sigmask(signal.SIG_SETMASK, _BLOCKED_SIGNALS)
        with contextlib.suppress(OSError), open("/proc/thread-self/comm", "wb", buffering=0) as name:
            name.write(b"mobula-st-%d" % dumps)  # the node finds the thread and the pipe by this name
        address = listener.getsockname()
    finally:
        started()
    with contextlib.suppress(OSError):
        # otherwise user code has closed the descriptor, and its number may be in use again
        while listener.getsockname() == address:
            connection = _socket.socket(fileno=listener._accept()[0])  # type: ignore[attr-defined]
            # the node reports an incomplete answer
            with contextlib.closing(connection), contextlib.suppress(Exception):
                if sys.platform != "linux":
                    raise AssertionError("only Linux has abstract sockets")
                if (
                    _PEER.unpack(connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, _PEER.size))[1]
                    == os.geteuid()
                ):
                    answer = json.dumps(snapshot(worker)).encode()
                    connection.settimeout(_SEND_SECONDS)
                    connection.sendall(answer, _socket.MSG_NOSIGNAL)
    listener.detach()  # the descriptor may not be this socket's any more


def current_frames() -> dict[int, FrameType]:
    """Is ``sys._current_frames`` with the garbage collector turned off.

    In Python 3.11, a collection inside that function can deadlock the interpreter. All steps run inside one call of
    ``list``, without any bytecode between them, so no other thread sees that the collector is off, or switches it
    meanwhile.
    """
    steps = chain.from_iterable(map(_STEPS.__getitem__, map(call, (gc.isenabled,))))
    results: list[Any] = list(map(call, steps))
    frames: dict[int, FrameType] = results[1]
    results.clear()
    del frames[get_ident()]  # the frame of this call would form a cycle with the result
    return frames


def snapshot(worker: Worker) -> dict[str, Any]:
    """Returns the stacks of all other threads, and of the suspended calls of an async actor."""
    began = time.thread_time_ns()
    frames = current_frames()
    calls = worker.work.running.copy()
    names = {thread.ident: thread.name for thread in threading._active.copy().values()}  # type: ignore[attr-defined]  # enumerate takes a lock
    main = threading.main_thread().ident or 0
    suspended: list[tuple[session_pb2.Execute, Any]] = []
    for handle, (ident, coroutine) in (worker.lanes.coroutines() if worker.lanes else {}).items():
        if (task := worker.tasks.get(handle)) is None:
            continue
        if coroutine.cr_running:
            calls[ident] = task.execute
        else:
            suspended.append((task.execute, coroutine))
    threads: list[dict[str, Any]] = []
    for ident in sorted(frames, key=lambda ident: ident not in calls)[:_THREADS_MAX]:
        name = names.get(ident, f"thread {ident:#x}")
        # The main thread of an async actor also runs the asyncio tasks that user code has started.
        internal = ident not in calls and (name.startswith("mobula-") or (ident == main and not worker.is_async))
        threads.append(
            _describe(worker, name, calls.get(ident), list(_callers(frames[ident]))[::-1]) | {"internal": internal}
        )
    threads += (
        _describe(worker, "coroutine", execute, list(_awaited(c)))
        for execute, c in suspended[: _THREADS_MAX - len(threads)]
    )
    return {
        "threads": threads,
        "truncated": len(frames) + len(suspended) > _THREADS_MAX,
        "cost_ns": time.thread_time_ns() - began,
    }


def _callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _awaited(coroutine: Any) -> Iterator[FrameType]:
    """Yields the frames of a suspended coroutine and of those that it awaits, outermost first."""
    while (frame := getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None)) is not None:
        yield frame
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)


def _describe(
    worker: Worker, name: str, execute: session_pb2.Execute | None, frames: list[FrameType]
) -> dict[str, Any]:
    """Describes a thread whose frames are given outermost first.

    The worker's frames above a task's function are left out.
    """
    for i, frame in enumerate(frames[:-1]):
        if frame.f_code.co_name == "_perform" and frame.f_code.co_filename.startswith(_DIRECTORY):
            frames = frames[i + 1 :]
            break
    half = _FRAMES_MAX // 2
    texts = (
        _format(frames) if len(frames) <= _FRAMES_MAX else [*_format(frames[:half]), "...", *_format(frames[-half:])]
    )
    template = None if execute is None else worker.work.templates.get(execute.template)
    return {
        "name": name,
        "frames": texts,
        "task": execute.task_id.hex() if execute else "",
        "function": template.name if template else "",
    }


def _format(frames: list[FrameType]) -> list[str]:
    return [f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno or 0})" for frame in frames]
