"""Runs the methods of an async actor in event loops.

The default concurrency group runs on the main thread. Without other groups, its loop also reads the session, which
saves a change of thread for each call. Otherwise each further group has a loop and a thread of its own, and one more
thread reads. A method that blocks then stops only its group.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import os
import selectors
import threading
import time
from collections import deque
from typing import TYPE_CHECKING, Any

from mobula._calls.call import is_coroutine
from mobula._gen import session_pb2
from mobula._session.main_thread import IDLE_SECONDS
from mobula._session.process import Task, current, process
from mobula._session.shared_types import SessionLost
from mobula._worker import lanes, run, shared_locks, stdio

if TYPE_CHECKING:
    from mobula._worker.run import Entry
    from mobula._worker.worker import Worker


class Loop:
    """Runs the calls of one group in an event loop.

    Synchronous methods also run there. `submit` and `cancel` must be called in that loop.
    """

    def __init__(self, worker: Worker, loop: asyncio.AbstractEventLoop, limit: int) -> None:
        self.loop = loop
        self.handles: set[int] = set()  # the unfinished calls; only `Groups` adds to it
        self._worker = worker
        self.context = contextvars.copy_context()  # each call starts with a copy
        self.running: dict[int, asyncio.Task[Any]] = {}  # by handle
        self._free = limit  # how many more asyncio tasks may be created
        self._scheduled = 0  # asyncio tasks that have not started; each takes the first waiting call when it does
        self._waiting: deque[session_pb2.Execute] = deque()
        self._thread = 0
        self._flushing = False

    def submit(self, execute: session_pb2.Execute) -> None:
        """Runs a call when the group is below its limit."""
        self._waiting.append(execute)
        self._schedule()

    def _schedule(self) -> None:
        if self._free and len(self._waiting) > self._scheduled:
            self._free -= 1
            self._scheduled += 1
            self._worker.session.backlog += 1
            # Without a task of its own, a call would get None from asyncio.current_task in its first lines.
            self.context.copy().run(self.loop.create_task, self._run())  # the loop references it until it has started

    async def _run(self) -> None:
        self._scheduled -= 1
        self._worker.session.backlog -= 1
        task = self._worker.enter(self._waiting[0]) if self._waiting else None
        if task is None:  # the call was cancelled, or the actor is exiting
            while self._waiting and self._worker.ending.refuses_calls():
                refused = self._waiting.popleft()
                self.handles.discard(refused.handle)
                self._worker.ending.refuse(refused)
            self._free += 1
            self._flush_soon()
            return
        own = asyncio.current_task()
        assert own is not None
        self._thread = threading.get_ident()
        self.running[task.handle] = own
        try:
            await self._execute(self._waiting.popleft(), task)
        finally:
            del self.running[task.handle]
            self.handles.discard(task.handle)
            self._free += 1
            self._schedule()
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
            if isinstance(e, asyncio.CancelledError) and not task.cancelled and worker.ending.dismissed:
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
        """Cancels the asyncio task of a running call, or fails a call that has not started."""
        if handle in self.running:
            task = self._worker.tasks[handle]
            task.cancelled = True
            self.running[handle].cancel()
            if task.on_cancel is not None:
                task.on_cancel()
        elif (execute := lanes.take((self._waiting,), handle)) is not None:
            self.handles.discard(handle)
            self._worker.give_back(execute)
        else:
            self._worker.work.was_done(handle)

    def coroutines(self) -> dict[int, tuple[int, Any]]:
        """Returns the thread and the coroutine of each call that has started, by handle."""
        return {handle: (self._thread, task.get_coro()) for handle, task in self.running.copy().items()}

    def _flush_soon(self) -> None:
        """Flushes once for all calls that finish in one iteration of the loop.

        Flushes immediately if no call is running.
        """
        if not self.running and not self._scheduled:
            self._flush()
            self._worker.session.end_burst()
        elif not self._flushing:
            self._flushing = True
            self.loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        stdio.flush()
        self._worker.session.flush()


class _Reader:
    """Reads the session in the only event loop of an actor, and hands the calls to that loop."""

    def __init__(self, worker: Worker, calls: Loop) -> None:
        self._worker = worker
        self._calls = calls
        self._reading = False  # True inside `_readable`, which drains the inbox itself
        self._main = threading.get_ident()
        self._ended: asyncio.Future[None] = calls.loop.create_future()

    async def serve(self) -> None:
        """Returns when the node has sent Exit. Raises SessionLost."""
        session = self._worker.session
        loop = self._calls.loop
        self._worker.work.on_execute(self._arrived)
        # uvloop makes a watched descriptor non-blocking, but other readers need a blocking socket. So the loop watches
        # an epoll or a kqueue instead.
        watcher = selectors.DefaultSelector()
        watcher.register(session.fileno(), selectors.EVENT_READ)
        loop.add_reader(watcher.fileno(), self._readable)
        session.flush()
        self._readable()
        try:
            await self._ended
        finally:
            loop.remove_reader(watcher.fileno())
            watcher.close()

    def _arrived(self) -> None:
        """Schedules `_drain` because messages have arrived. It may be called on any thread."""
        try:
            if threading.get_ident() != self._main:
                self._calls.loop.call_soon_threadsafe(self._drain)
            elif not self._reading:
                self._calls.loop.call_soon(self._drain)
        except RuntimeError:  # the loop is closed because the process is exiting
            pass

    def _drain(self) -> None:
        """Starts the calls that have arrived."""
        try:
            if _take_messages(self._worker, self._calls, block=False):
                _end(self._ended, None)
        except SessionLost as e:
            _end(self._ended, e)

    def _readable(self) -> None:
        """Reads the frames that have arrived on the socket."""
        self._reading = True
        try:
            self._worker.session.read_ready()
        finally:
            self._reading = False
        self._drain()


class Groups:
    """Runs each concurrency group in an event loop of its own."""

    def __init__(self, worker: Worker, main: asyncio.AbstractEventLoop) -> None:
        self._worker = worker
        self._main = main
        self._ended: asyncio.Future[None] = main.create_future()
        limits = lanes.limits(worker)
        self._groups = {
            name: Loop(worker, main if name == lanes.DEFAULT else _new_loop(grouped=True), limit)
            for name, limit in limits.items()
        }

    async def serve(self) -> None:
        """Returns when the node has sent Exit. Raises SessionLost."""
        for name, group in self._groups.items():
            if group.loop is not self._main:
                threading.Thread(target=self._run, args=(group.loop,), name=f"group-{name}", daemon=True).start()
        threading.Thread(target=self._dispatch, name="mobula-dispatcher", daemon=True).start()
        await self._ended

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        asyncio.set_event_loop(loop)
        try:
            while True:
                loop.run_forever()  # returns when a method stops the loop
        except BaseException as e:  # such as SystemExit from an asyncio task of user code
            self._main.call_soon_threadsafe(_end, self._ended, e)

    def _dispatch(self) -> None:
        error = None
        try:
            while not _take_messages(self._worker, self, block=True):
                pass
        except BaseException as e:  # the main thread raises it
            error = e
        self._main.call_soon_threadsafe(_end, self._ended, error)

    def submit(self, execute: session_pb2.Execute) -> None:
        """Runs a call when its group is below its limit."""
        group = self._groups[lanes.group_of(self._worker, execute, self._groups)]
        group.handles.add(execute.handle)
        group.loop.call_soon_threadsafe(group.submit, execute)

    def cancel(self, handle: int) -> None:
        """Cancels a call in the loop of its group."""
        if (task := self._worker.tasks.get(handle)) is not None:
            task.cancelled = True  # a method that blocks its loop can still see the flag
        for group in self._groups.values():
            if handle in group.handles:
                group.loop.call_soon_threadsafe(group.cancel, handle)
                return
        self._worker.work.was_done(handle)

    def coroutines(self) -> dict[int, tuple[int, Any]]:
        """Returns the thread and the coroutine of each call that has started, by handle."""
        return {handle: started for group in self._groups.values() for handle, started in group.coroutines().items()}


def _take_messages(worker: Worker, calls: lanes.Lanes, *, block: bool) -> bool:
    """Handles the messages that have arrived. Returns True if the node has sent Exit."""
    while (message := worker.work.next_execute(block=block)) is not None:
        if isinstance(message, session_pb2.Execute):
            calls.submit(message)
        elif isinstance(message, session_pb2.Exit):
            worker.ending.dismiss()
            return True
        else:
            worker.control(message)
    return False


def _end(ended: asyncio.Future[None], error: BaseException | None) -> None:
    if ended.done():
        return
    if error is None:
        ended.set_result(None)
    else:
        ended.set_exception(error)


def construct_async(cls: type, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Creates an instance of a class whose ``__init__`` is async.

    Tasks that it starts continue when the actor's loop runs again.
    """
    actor = cls.__new__(cls, *args, **kwargs)
    made = asyncio.get_event_loop().run_until_complete(actor.__init__(*args, **kwargs))
    if made is not None:
        raise TypeError(f"__init__() should return None, not {type(made).__name__!r}")
    return actor


def _new_loop(*, grouped: bool) -> asyncio.AbstractEventLoop:
    """Returns an event loop for an actor.

    As on Ray, it uses uvloop if that is installed and RAY_USE_UVLOOP is not 0.
    """
    if os.environ.get("RAY_USE_UVLOOP", "1").lower() in ("1", "true"):
        try:
            import uvloop
        except ImportError:
            pass
        else:
            return _waking(uvloop.Loop) if grouped else uvloop.new_event_loop()
    return _waking(asyncio.SelectorEventLoop) if grouped else asyncio.new_event_loop()


def _waking(base: Any) -> asyncio.AbstractEventLoop:
    """Returns a loop that wakes up if another group completes one of its futures, as ``asyncio.Event.set`` does."""

    class GroupLoop(shared_locks.SharingLoop, base):  # type: ignore[misc]
        def call_soon(self, callback: Any, *args: Any, context: Any = None) -> Any:
            caller: Any = asyncio._get_running_loop()
            if caller is self:
                return super().call_soon(callback, *args, context=context)
            schedule = functools.partial(self.call_soon_threadsafe, callback, *args, context=context)
            # As within one loop, the waiter continues only once the caller yields. `Event.set` is still going through
            # its waiters.
            return caller.call_soon(schedule) if issubclass(type(caller), shared_locks.SharingLoop) else schedule()

    return GroupLoop()


def _wake_regularly(loop: asyncio.AbstractEventLoop) -> None:
    """Makes an idle loop run the handler of a signal that has arrived just before the loop began to wait."""
    loop.call_later(IDLE_SECONDS, _wake_regularly, loop)


def serve_loop(worker: Worker, creation: session_pb2.Execute) -> None:
    """Creates an async actor, and runs its calls until the node sends Exit."""

    async def serve() -> None:
        if not made:
            worker.execute(creation)
        if grouped:
            worker.lanes = groups = Groups(worker, loop)
            await groups.serve()
        else:
            worker.lanes = calls = Loop(worker, loop, lanes.limits(worker)[lanes.DEFAULT])
            await _Reader(worker, calls).serve()

    grouped = bool(worker.work.templates[creation.template].options.concurrency_groups)
    if grouped:
        shared_locks.install()
    loop = _new_loop(grouped=grouped)
    asyncio.set_event_loop(loop)
    _wake_regularly(loop)
    worker.is_async = True
    made = is_coroutine(worker.entry(creation.template).function.__init__)  # type: ignore[misc]
    if made:
        worker.execute(creation)  # this runs the loop until the constructor returns
    serving = loop.create_task(serve())
    serving.add_done_callback(lambda _: loop.stop())
    while not serving.done():
        loop.run_forever()  # returns when serving is done, or when a method stops the loop
    serving.result()
