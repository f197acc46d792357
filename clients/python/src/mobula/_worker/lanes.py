"""Runs the methods of an actor concurrently, on threads or in an event loop. Each concurrency group has its own limit."""

from __future__ import annotations

import asyncio
import os
import selectors
import threading
import time
from collections import deque
from typing import TYPE_CHECKING, Any, Protocol

from mobula._calls.call import is_coroutine
from mobula._gen import session_pb2
from mobula._session.process import Task, current, process
from mobula._session.shared_types import SessionLost
from mobula._worker import run, stdio

if TYPE_CHECKING:
    from mobula._worker.run import Entry
    from mobula._worker.worker import Worker

_DEFAULT = ""
"""The name of the default concurrency group."""


class Lanes(Protocol):
    """Runs the calls of an actor concurrently."""

    def submit(self, execute: session_pb2.Execute) -> None:
        """Runs a call when its group is below its limit. It is called on the main thread."""

    def cancel(self, handle: int) -> None:
        """Notifies a running call of its cancellation, or fails a queued call. It is called on the main thread, after `submit`."""

    def close(self) -> None:
        """Stops starting calls."""

    def coroutines(self) -> dict[int, Any]:
        """Returns the coroutines of the calls that have started, by handle. It may be called on any thread."""
        ...


def _limits(worker: Worker) -> dict[str, int]:
    assert worker.actor_template is not None
    options = worker.actor_template.options
    return {_DEFAULT: max(1, options.max_concurrency), **options.concurrency_groups}


class Threads:
    """Runs calls on threads. Each group starts threads on demand, up to its limit."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._limits = _limits(worker)
        self._lock = threading.Lock()  # guards the fields below
        self._calls: dict[str, deque[session_pb2.Execute]] = {group: deque() for group in self._limits}
        self._news = {group: threading.Condition(self._lock) for group in self._limits}
        self._idle = dict.fromkeys(self._limits, 0)  # threads that wait for calls
        self._started = dict.fromkeys(self._limits, 0)
        self._closed = False

    def submit(self, execute: session_pb2.Execute) -> None:
        """Runs a call when its group is below its limit."""
        group = _group(self._worker, execute, self._limits)
        with self._lock:
            self._calls[group].append(execute)
            start = len(self._calls[group]) > self._idle[group] and self._started[group] < self._limits[group]
            if start:
                self._started[group] += 1
            else:
                self._news[group].notify()
            number = self._started[group]
        if start:
            threading.Thread(target=self._serve, args=(group,), name=f"mobula-{group or 'actor'}-{number}", daemon=True).start()

    def _serve(self, group: str) -> None:
        calls, worker = self._calls[group], self._worker
        while True:
            with self._lock:
                while not calls or self._closed:
                    self._idle[group] += 1
                    self._news[group].wait()
                    self._idle[group] -= 1
                execute = calls.popleft()
                task = worker.enter(execute)
            worker.execute(execute, task)
            del execute, task
            if not calls:
                worker.session.flush()

    def cancel(self, handle: int) -> None:
        """Fails a queued call. For a running call, sets the flag that ``is_canceled`` reads."""
        with self._lock:
            execute = _take(self._calls, handle)
            task = self._worker.tasks.get(handle)
        if execute is not None:
            self._worker.give_back(execute)
        elif task is not None:
            task.cancelled = True
        else:
            self._worker.work.was_done(handle)

    def close(self) -> None:
        """Stops starting calls."""
        with self._lock:
            self._closed = True

    def coroutines(self) -> dict[int, Any]:
        """Returns nothing, because each call has a thread."""
        return {}


def _group(worker: Worker, execute: session_pb2.Execute, groups: dict[str, Any]) -> str:
    """Returns the group of a call. If the call's code cannot be loaded, it goes to the default group and fails there."""
    try:
        group = worker.entry(execute.template).group
    except Exception:  # running the call reports the error
        return _DEFAULT
    return group if group in groups else _DEFAULT


def _take(queues: dict[str, deque[session_pb2.Execute]], handle: int) -> session_pb2.Execute | None:
    """Removes a call from the queues and returns it."""
    for calls in queues.values():
        for execute in calls:
            if execute.handle == handle:
                calls.remove(execute)
                return execute
    return None


class Loop:
    """Runs calls in an event loop on the main thread. Synchronous methods also run there, one at a time."""

    def __init__(self, worker: Worker, loop: asyncio.AbstractEventLoop) -> None:
        self._worker = worker
        self._loop = loop
        self._free = _limits(worker)  # how many more calls each group may start
        self._waiting: dict[str, deque[session_pb2.Execute]] = {group: deque() for group in self._free}
        self._running: dict[int, asyncio.Task[None] | None] = {}  # by handle; None until the asyncio task has started
        self._closed = False
        self._flushing = False
        self._reading = False  # True inside `readable`, which drains the inbox itself
        self._main = threading.get_ident()
        self.ended: asyncio.Future[int] = loop.create_future()

    def submit(self, execute: session_pb2.Execute) -> None:
        """Runs a call when its group is below its limit."""
        group = _group(self._worker, execute, self._free)
        if self._free[group] <= 0 or self._closed:
            self._waiting[group].append(execute)
            return
        self._free[group] -= 1
        self._start(execute, group)

    def _start(self, execute: session_pb2.Execute, group: str) -> None:
        self._running[execute.handle] = None
        self._worker.session.backlog += 1
        self._loop.create_task(self._run(execute, self._worker.enter(execute), group))  # the loop references it until it has started

    async def _run(self, execute: session_pb2.Execute, task: Task, group: str) -> None:
        self._running[execute.handle] = asyncio.current_task()
        self._worker.session.backlog -= 1
        try:
            await self._execute(execute, task)
        finally:
            self._running.pop(execute.handle, None)
            if self._worker.pending_exits:
                self._worker.report_pending_exits()
            if self._waiting[group] and not self._closed:
                self._start(self._waiting[group].popleft(), group)
            else:
                self._free[group] += 1
            self._flush_soon()

    async def _execute(self, execute: session_pb2.Execute, task: Task) -> None:
        worker = self._worker
        if process.tracer is not None:
            task.span = process.tracer.run(execute, task)
        current.set(task)  # in the context of this asyncio task only
        entry = None
        started = time.perf_counter_ns()
        try:
            entry = worker.entry(execute.template)
            packed = await self._perform(execute, task, entry)
            if task.cancelled:
                raise asyncio.CancelledError  # the method ran to its end, but its caller still sees it as cancelled
            worker.finish(execute, task, entry, packed, started)
        except BaseException as e:  # any exception of user code is the call's outcome
            if isinstance(e, asyncio.CancelledError) and not task.cancelled and self.ended.done():
                raise
            worker.fail(execute, task, entry, e, started)
        finally:
            worker.tasks.pop(execute.handle, None)

    async def _perform(self, execute: session_pb2.Execute, task: Task, entry: Entry) -> run.Results:
        worker = self._worker
        function = worker.method(entry)
        args, kwargs = run.arguments(worker.session, execute, entry, function)
        if task.cancelled:
            raise asyncio.CancelledError
        task.began = True
        value = function(*args, **kwargs)
        del args, kwargs
        if hasattr(value, "__await__") and asyncio.iscoroutine(value):
            value = await value
        if hasattr(value, "__aiter__") and entry.streaming:
            return await run.stream_async(worker.session, entry, value, execute)
        return run.results(worker.session, entry, value, execute)

    def cancel(self, handle: int) -> None:
        """Cancels the asyncio task of a call. If that task has not started, it sees the flag when it starts. A queued call fails."""
        execute = _take(self._waiting, handle)
        if execute is not None:
            self._worker.give_back(execute)
        elif handle in self._running:
            self._worker.tasks[handle].cancelled = True
            task = self._running[handle]
            if task is not None:
                task.cancel()
        else:
            self._worker.work.was_done(handle)

    def close(self) -> None:
        """Stops starting calls."""
        self._closed = True

    def coroutines(self) -> dict[int, Any]:
        """Returns the coroutines of the calls that have started, by handle."""
        return {handle: task.get_coro() for handle, task in self._running.copy().items() if task is not None}

    def arrived(self) -> None:
        """Schedules `drain` because messages have arrived. It may be called on any thread."""
        try:
            if threading.get_ident() == self._main:
                if self._reading:
                    return
                self._loop.call_soon(self.drain)
            else:
                self._loop.call_soon_threadsafe(self.drain)
        except RuntimeError:  # the loop is closed because the process is exiting
            pass

    def drain(self) -> None:
        """Starts the calls that have arrived."""
        worker = self._worker
        try:
            while (message := worker.work.next_execute(block=False)) is not None:
                if isinstance(message, session_pb2.Execute):
                    self.submit(message)
                elif isinstance(message, session_pb2.Exit):
                    self._end(0)
                    return
                else:
                    worker.control(message)
        except SessionLost as e:
            if not self.ended.done():
                self.ended.set_exception(e)

    def _end(self, status: int) -> None:
        if not self.ended.done():
            self.ended.set_result(status)

    def readable(self) -> None:
        """Reads the frames that have arrived on the socket."""
        self._reading = True
        try:
            self._worker.session.read_ready()
        finally:
            self._reading = False
        self.drain()

    def _flush_soon(self) -> None:
        """Flushes once for all calls that finish in one iteration of the loop. Flushes immediately if no call is running."""
        if not self._running:
            self._flush()
            self._worker.session.end_burst()
        elif not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        stdio.flush()
        self._worker.session.flush()


def construct_async(cls: type, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Creates an instance of a class whose ``__init__`` is async. Tasks that it starts continue when the actor's loop runs again."""
    actor = cls.__new__(cls, *args, **kwargs)
    made = asyncio.get_event_loop().run_until_complete(actor.__init__(*args, **kwargs))
    if made is not None:
        raise TypeError(f"__init__() should return None, not {type(made).__name__!r}")
    return actor


def _new_loop() -> asyncio.AbstractEventLoop:
    """Returns the event loop for an actor. As on Ray, it uses uvloop if that is installed and RAY_USE_UVLOOP is not 0."""
    if os.environ.get("RAY_USE_UVLOOP", "1").lower() in ("1", "true"):
        try:
            import uvloop
        except ImportError:
            pass
        else:
            return uvloop.new_event_loop()  # type: ignore[no-any-return]
    return asyncio.new_event_loop()


def serve_loop(worker: Worker, creation: session_pb2.Execute) -> int:
    """Creates an async actor and runs its calls until the node sends Exit. Returns the exit status of the process."""

    async def serve() -> int:
        if not made:
            worker.execute(creation)
        lanes = Loop(worker, loop)
        worker.lanes = lanes
        session = worker.session
        worker.work.on_execute(lanes.arrived)
        # uvloop makes a watched descriptor non-blocking, but other readers need a blocking socket. So the loop watches an epoll or a kqueue instead.
        watcher = selectors.DefaultSelector()
        watcher.register(session.fileno(), selectors.EVENT_READ)
        loop.add_reader(watcher.fileno(), lanes.readable)
        session.flush()
        lanes.readable()
        try:
            return await lanes.ended
        finally:
            loop.remove_reader(watcher.fileno())
            watcher.close()

    loop = _new_loop()
    asyncio.set_event_loop(loop)
    worker.is_async = True
    made = is_coroutine(worker.entry(creation.template).function.__init__)  # type: ignore[misc]
    if made:
        worker.execute(creation)  # this runs the loop until the constructor returns
    serving = loop.create_task(serve())
    serving.add_done_callback(lambda _: loop.stop())
    while not serving.done():
        loop.run_forever()  # returns when serving is done, or when a method stops the loop
    return serving.result()
