"""Reads and writes the frames of a session, and closes it. The package docstring describes the threading rules."""

from __future__ import annotations

import os
import signal
import socket
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import TypeVar

from google.protobuf.message import DecodeError

from mobula._gen import session_pb2, value_pb2
from mobula._session import watchdog
from mobula._session.batching import Batching
from mobula._session.objects import Objects
from mobula._session.payloads import Payloads
from mobula._session.queries import Queries
from mobula._session.registry import Registry
from mobula._session.shared_types import Waiter, error_value
from mobula._session.threads import Flusher, Reader
from mobula._session.work import Work
from mobula._wire import frames
from mobula._wire.conn import Conn
from mobula._wire.frames import Broken, ProtocolError, frame, interrupts
from mobula._wire.hot import Core
from mobula._wire.locks import Lock

T = TypeVar("T")

_RELEASE_SECONDS = 0.01
_FLUSH_SECONDS = 0.001
_BACKLOG_MIN = 3
_GATHER_SECONDS = 0.005
"""While at least this many calls are about to start in an event loop, their results are written at most once in this
time.
"""
_RESTART_HINT = "the node's log says why it stopped; start a node and run the program again"
_RECONNECT_HINT = (
    "the node's log says why it stopped; new calls work once this program has reconnected, "
    "but the refs of this session are lost"
)
_LOOK_SECONDS = 1.0
"""How often a follower checks that there is a leader. An interrupt during a change of leader can lose a wake-up."""


class Connection(Objects):
    """Sends and receives the frames of a session, and calls their handlers.

    Its components (`registry`, `queries`, `payloads`, `work`) have their own state. They use only the public members of
    this class and `Objects`.
    """

    def __init__(
        self,
        conn: Conn,
        lock: Lock,
        role: int,
        welcome: session_pb2.Welcome,
        notice: Callable[[session_pb2.Notice], None] | None,
        unhandled: Callable[[bytes], None] | None,
    ) -> None:
        super().__init__(conn, lock, unhandled)
        self.role = role
        self.node_pid = welcome.node_pid
        self.portable = welcome.portable
        self.reconnects = False  # whether the driver replaces this session if it is lost
        self.drain = 0  # the last step of a drain that the node has announced, a Notice.Drain
        # called without the lock after such a step, and at the end of the session
        self.on_change: Callable[[], None] | None = None
        self.in_loop = False  # True if an event loop on the main thread reads and runs the callbacks
        self.backlog = 0  # how many calls that event loop has scheduled and not started
        self._gather_until = 0.0
        self._pid = os.getpid()
        self._main = threading.main_thread().ident
        self._root = welcome.id_root
        self._grant(welcome.credit_bytes, welcome.credit_count)
        self._notice = notice
        self._notices: deque[session_pb2.Notice] = deque()
        self._leader = None
        self._followers: dict[Waiter, None] = {}  # guarded by lock
        self._closing = False  # guarded by lock
        self._burst = 0
        self._last = 0.0
        self._armed = False
        self._bell = None
        self._flusher = Flusher(self)
        self._reader = Reader(self)
        self._batching = Batching()
        self._signal_pending = False  # the node's signal arrived while it could not be handled
        self._fail_later = ""  # why the session ended, if a signal handler detected it
        self._stopped: bytes | None = None  # the encoded error that says who has stopped the job
        self.handlers: dict[int, Callable[[bytes], None]] = {  # by frame kind; called with the lock held
            frames.RESULT: self._on_result,
            frames.CREDIT: self._on_credit,
            frames.NOTICE: self._on_notice,
            frames.GOODBYE: self._on_goodbye,
        }
        self.registry = Registry(self)
        self.queries = Queries(self)
        self.payloads = Payloads(self, welcome.limits)
        self.work = Work(self, self.payloads, welcome.item_credit_bytes)
        self._inbox = self.work.inbox

    # for the components
    kick = Core._kick
    lead_for_work = Core._lead_for_work

    @property
    def peer(self) -> str:
        """Names the other end of the session in messages."""
        return f"the node manager (pid {self.node_pid})"

    # --- writing ------------------------------------------------------------------------------------------------------
    def post(self, kind: int, payload: bytes) -> None:
        """Queues a frame that no other state depends on, to be written soon. Does nothing if the session has ended."""
        data = frame(kind, payload)
        with self._lock:
            if self._ended is not None:
                return
            self.append(data)
        self._kick()

    def kick_result(self) -> None:
        """Like `kick`, for a result or an item.

        While the event loop has a backlog, they are gathered, because each write wakes two processes.

        The last calls of the backlog write them. They are also written in time if a call blocks the loop before that.
        """
        if self.backlog < _BACKLOG_MIN:
            self._kick()
        elif (now := time.monotonic()) >= self._gather_until:
            self._gather_until = now + _GATHER_SECONDS
            self.flush()
        else:
            self.flush_within(self._gather_until - now)

    def end_burst(self) -> None:
        """Has the next frames written immediately.

        Results of calls that come one at a time gain nothing from being deferred.
        """
        self._burst = 0

    def _flush(self) -> None:
        try:
            if not self._conn.flush():
                self._arm()
        except Broken as e:
            # frames that the node sent earlier can still be read, and the reader then sees the end
            self._shut(socket.SHUT_WR)
            if self._leader is None and not self._reader.eager:
                if self.role == session_pb2.ROLE_DRIVER:
                    self.read_ready()  # the node may have said why it closed the session
                self._fail(str(e))

    def _shut(self, how: int) -> None:
        """Shuts down one or both directions of the socket, unless it is already closed."""
        try:
            self._conn.sock.shutdown(how)
        except OSError as e:
            if interrupts(e):
                raise

    def arm(self) -> None:
        """Wakes the flusher to handle pending work. It never blocks on a lock, so finalizers may call it."""
        if self._armed:
            return
        try:
            self._armed = True
            # Otherwise there is nothing to send, and a new thread might never run.
            if not self._flusher.started and self._ended is None and not sys.is_finalizing():
                self._start_flusher()
            self._flusher.ring()
        except BaseException:  # an interrupt; the next call must wake the flusher
            self._armed = False
            raise

    _arm = arm

    def _start_flusher(self) -> None:
        try:
            self._flusher.start()
        finally:
            if self._flusher.started:
                self._bell = self._flusher.bell

    def pause(self) -> float:
        """Returns how many seconds the flusher waits for more work to accumulate."""
        return _FLUSH_SECONDS if self._conn.out or self._signal_pending else _RELEASE_SECONDS

    def tend(self) -> bool:
        """Runs one round of the flusher's work. Returns True if more work has arrived in the meantime."""
        if self._signal_pending:
            signal.pthread_kill(self._main or 0, signal.SIGURG)
        if self._fail_later:
            self._fail(self._fail_later)
        self._after_dispatch()
        if self._conn.fresh:
            self.read_ready()
        self.payloads.tend()
        self.registry.give_back()
        self.flush()
        self._armed = False
        if not (
            self._released
            or self._conn.out
            or self._signal_pending
            or self._closed_streams
            or self._unpinned
            or self._has_news()
        ):
            return False
        self._armed = True
        return True

    def _has_news(self) -> bool:
        """Reports whether a signal handler has left work for `_after_dispatch`.

        It may have done so since the flusher last called it.
        """
        return bool(self.work.news or self._fired or self._notices or self._fail_later)

    # --- waiting ------------------------------------------------------------------------------------------------------
    def wait_for(self, waiter: Waiter, deadline: float | None, *, release_cpu: bool = True) -> bool:
        """Waits until the waiter is satisfied, as the leader if there is none.

        Returns False if the deadline passes first.
        """
        try:
            if release_cpu and self.role == session_pb2.ROLE_WORKER:
                self.work.release_cpu(waiter)
            self.flush()
            return self._lead_or_follow(waiter, deadline)
        finally:
            # reset before any call: after an interrupt there, no thread could become the leader
            if self._leader is waiter:
                self._leader = None
                self._pass_on()
            if waiter.blocked_task is not None:
                self.work.reclaim_cpu(waiter.blocked_task)

    def _lead_or_follow(self, waiter: Waiter, deadline: float | None) -> bool:
        """Waits like `wait_for`, and may leave the waiter as the leader."""
        while waiter.need > 0:
            with self._lock:
                if waiter.need <= 0:
                    return True
                lead = self._leader is None
                if lead:
                    self._leader = waiter
                else:
                    waiter.parked = True
                    self._followers[waiter] = None
                    self._batching.interrupt()
            if not (self._lead(waiter, deadline) if lead else self._follow(waiter, deadline)):
                return waiter.need <= 0
        return True

    def _follow(self, waiter: Waiter, deadline: float | None) -> bool:
        """Parks until the waiter is woken or it is time to check for a leader.

        Returns False if the deadline passes first.
        """
        woken = False
        try:
            left = _LOOK_SECONDS if deadline is None else deadline - time.monotonic()
            woken = waiter.lock.acquire(timeout=max(0.0, min(left, _LOOK_SECONDS)))
            return woken or left > _LOOK_SECONDS or deadline is None
        finally:
            with self._lock:
                self._followers.pop(waiter, None)
                if not woken and not waiter.parked:
                    waiter.lock.acquire(blocking=False)  # the wake-up came after the timeout
                waiter.parked = False
                if self._leader is None and (not woken or waiter.need <= 0):
                    self._hand_on()  # this thread may have been woken to become the leader, but it is leaving

    def _lead(self, waiter: Waiter, deadline: float | None) -> bool:
        """Reads until the waiter is satisfied. Returns False if the deadline passes first."""
        while waiter.need > 0:
            if waiter.pause is not None and not (self._followers or self._callbacks) and (seconds := waiter.pause()):
                self._batching.pause(self._conn, seconds)
            timeout = None
            if deadline is not None:
                timeout = deadline - time.monotonic()
                if timeout <= 0:
                    return False
                timeout = min(timeout, watchdog.SECONDS)
            if waiter.pause is None:
                self._read(timeout)
            else:
                self._read_without_polling(timeout)
        return True

    def _read_without_polling(self, timeout: float | None) -> None:
        """Reads for a driver that has several unfinished calls. Their workers may need every core."""
        poller = self._conn.poller
        try:
            self._conn.poller = None
            self._read(timeout)
        finally:
            self._conn.poller = poller

    def _pass_on(self) -> None:
        """Wakes a follower to become the leader, unless there is a leader already."""
        with self._lock:
            if self._leader is None and (self._followers or self._callbacks or self._conn.fresh):
                self._hand_on()

    def _hand_on(self) -> None:
        """Clears the leader, and wakes a follower if there is one. Needs the lock."""
        self._leader = None
        if self._conn.fresh:
            self._arm()  # an interrupt left frames unhandled, and the socket may not become readable again
        for follower in self._followers:
            if follower.parked:  # a follower that is not parked was already woken or interrupted
                follower.wake()
                return
        if self._callbacks:
            self._reader.ring()

    # --- reading ------------------------------------------------------------------------------------------------------
    def fileno(self) -> int:
        """Returns the socket's descriptor, for an event loop to watch."""
        return self._conn.sock.fileno()

    @property
    def led(self) -> bool:
        """Whether a thread is currently reading."""
        return self._leader is not None

    def read_ready(self) -> bool:
        """Handles the frames that have arrived, without waiting.

        Returns False if another thread is reading or the session has ended.
        """
        token = object()
        try:
            with self._lock:
                if self._leader is not None or self._ended is not None:
                    self._batching.interrupt()
                    return False
                self._leader = token
            self._read(0)
        finally:
            if self._leader is token:
                self._leader = None
                self._pass_on()
        return True

    def watch(self) -> None:
        """Starts or wakes the reader thread.

        That thread reads while callbacks or notices are expected and there is no leader.
        """
        was_eager, self._reader.eager = self._reader.eager, True
        if not self._reader.started:
            self._reader.start()
        elif self._leader is None or not was_eager:
            self._reader.ring()
        self._batching.interrupt()

    def watch_lazily(self) -> None:
        """Makes the session read the node's requests for memory within a second, even while user code runs for long."""
        if not self._reader.started and self._ended is None and not sys.is_finalizing():
            self._reader.start()

    def nothing_came(self) -> None:
        """Is called by the reader thread when the node has sent nothing for watchdog.SECONDS."""
        if self._callbacks and self._leader is None:
            self._on_silence()

    def _on_silence(self) -> None:
        if self.role == session_pb2.ROLE_DRIVER:
            self.queries.on_silence()

    def _read(self, timeout: float | None) -> None:
        """Reads once and handles the frames that arrived. Only the leader calls it."""
        try:
            came = self._conn.fresh or self._conn.receive(timeout)
            if came:
                with self._lock:
                    self._dispatch()
        except ProtocolError as e:
            self._fail(str(e))
            return
        if came:
            self._after_dispatch()
        elif timeout is None or timeout >= watchdog.SECONDS:
            self._on_silence()

    def _handle(self, kind: int, payload: bytes) -> None:
        handler = self.handlers.get(kind)
        if handler is None:
            raise ProtocolError(f"a frame of the unknown kind {kind}")
        try:
            handler(payload)
        except DecodeError as e:
            raise ProtocolError(f"a frame of kind {kind}: {e}") from e

    def _on_notice(self, payload: bytes) -> None:
        notice = session_pb2.Notice.FromString(payload)
        self.drain = max(self.drain, notice.drain)
        if notice.kind == notice.KIND_WARNING and notice.source:
            self.failures.note_constructor(notice)
        elif not notice.alias:  # A handle never has an alias, because the creation of a named actor looks the name up.
            self._notices.append(notice)

    def _on_credit(self, payload: bytes) -> None:
        credit = session_pb2.Credit.FromString(payload)
        if credit.count:
            self._overflowing = credit.overflowing
        self._grant(credit.bytes, credit.count)
        self.work.items.grant(credit.item_bytes)

    def _after_dispatch(self) -> None:
        """Does the work that frame handlers deferred because it must run without the lock."""
        if self.urgent:
            self._answer_urgent()
        if self._fired and self._ended is None and not self.in_loop and threading.get_ident() == self._main:
            self._flusher.hurry()  # on this thread, an interrupt could come between taking a callback and calling it
            self._arm()
        else:
            while self._fired and (fired := _next(self._fired)) is not None:
                for callback in fired[1]:
                    self._call(callback, fired[0])
        while self._notices and (notice := _next(self._notices)) is not None:
            if notice.drain:
                self._changed()
            elif self._notice is not None:
                self._call(self._notice, notice)
        if self.work.news:
            self.work.tell()

    def _changed(self) -> None:
        if self.on_change is not None:
            self.on_change()

    def _call(self, callback: Callable[[T], object], argument: T) -> None:
        """Calls a callback and prints its exception.

        The exception does not concern the reading thread, so even SystemExit does not stop the reader.
        """
        try:
            callback(argument)
        except BaseException as e:
            if not isinstance(e, Exception) and not self._reader.is_current():
                raise  # Ctrl-C during the callback
            sys.excepthook(type(e), e, e.__traceback__)

    def _answer_urgent(self) -> None:
        """Flushes the output if it contains an urgent frame."""
        if self.urgent:
            self.urgent = False
            self._flush()

    def _on_signal(self, number: int, at: object) -> None:
        """Handles the node's signal that an urgent frame has arrived.

        It runs at an arbitrary point in the main thread, so it must not wait for a lock that the main thread may hold.
        """
        self._signal_pending = False
        if not self._lock.acquire(blocking=False):
            # the main thread may hold the lock itself, so the flusher repeats the signal later
            self._signal_pending = True
            self._arm()
            return
        lead = self._leader is None and self._ended is None
        if lead:
            try:
                self._leader = self._on_signal
                self._lock.release()
                if self._conn.fresh or self._conn.receive(0):
                    with self._lock:
                        self._dispatch()
            except ProtocolError as e:
                self._fail_later = str(e)
            finally:
                self._leader = None
                self._pass_on()
            self._answer_urgent()
            if self._has_news():
                self._arm()  # callbacks may need a lock that the main thread holds, so the flusher calls them
        else:
            self._lock.release()
        # The urgent frame may still be unread: one read takes a limited amount, and a leader may have made its last
        # read before the frame came.
        if self._ended is None and self._conn.readable():
            self._signal_pending = True
            self._arm()
        self.work.call_control()

    # --- the end ------------------------------------------------------------------------------------------------------
    def _on_goodbye(self, payload: bytes) -> None:
        goodbye = session_pb2.Goodbye.FromString(payload)
        if goodbye.HasField("error"):
            self._stopped = goodbye.error.SerializeToString()
        raise Broken("the node ended the session: " + goodbye.reason)

    def _fail(self, reason: str) -> None:
        """Ends the session. Every pending result becomes an error that gives the reason."""
        with self._lock:
            if self._ended is not None:
                return
            if self._closing:
                self._ended = error_value(
                    value_pb2.ERROR_KIND_SESSION_CLOSED,
                    "the session was closed by this program before the result arrived",
                    "get the results that you need before you shut down",
                    value_pb2.EXECUTION_MAY_HAVE_EXECUTED,
                )
            elif self._stopped is not None:
                self._ended = self._stopped
            else:
                self._ended = error_value(
                    value_pb2.ERROR_KIND_NODE_LOST,
                    f"the connection to {self.peer} ended: {reason}",
                    _RECONNECT_HINT if self.reconnects else _RESTART_HINT,
                    value_pb2.EXECUTION_MAY_HAVE_EXECUTED,
                )
            self._lose()
            self.queries.end()
            self.work.end()
            self.payloads.end()
            for follower in self._followers:
                follower.wake()
        self._flusher.ring()
        self._reader.ring()
        self._after_dispatch()
        self._changed()


def _next(queue: deque[T]) -> T | None:
    """Takes the next item from a queue that other threads also take from. Returns None if the queue is empty."""
    try:
        return queue.popleft()
    except IndexError as e:  # another thread took the last item
        if interrupts(e):
            raise
        return None
