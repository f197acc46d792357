"""Receives the tasks and control messages of a worker, and sends the outcomes of the tasks."""

from __future__ import annotations

import signal
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from mobula._gen import session_pb2, task_pb2, value_pb2
from mobula._session.items import Items
from mobula._session.main_thread import MainThreadSignal
from mobula._session.permit import Permit
from mobula._session.private_arguments import separated
from mobula._session.shared_types import FORMAT_MSGPACK, Message, PackedValue, Stored, Waiter, encode_value
from mobula._wire import frames, tags
from mobula._wire.frames import ProtocolError, frame, varint
from mobula._wire.hot import done_frame

if TYPE_CHECKING:
    from mobula._session.connection import Connection
    from mobula._session.payloads import Payloads

_TOGETHER = 512 << 10
"""The most bytes of inline results in one outcome, which is half of a frame."""
_DEFER_SECONDS = 0.004
"""How long a frame may wait for later frames when user code runs next."""


class Work:
    """The tasks of a worker process, from the node's message to the outcome. A driver receives none.

    Attributes:
        inbox: the messages that have arrived and were not taken yet, in order.
        items: sends the items that tasks yield.
        permit: must be acquired before a task with `needs_permit` starts.
        templates: the templates that the node announced, by number.
        control: is called on the main thread with each CancelTask, ActorGone and Exit as soon as it arrives, either
            from a signal handler while a task runs or from inside a get. It returns True if it handled the message.
            Otherwise next_execute returns the message. An exception that it raises interrupts the task.
        running: the running tasks, by thread id. A thread enters its own task, so that it releases that task's CPU
            while it is blocked.
        news: whether `tell` has work to do.
    """

    def __init__(self, connection: Connection, payloads: Payloads, item_credit_bytes: int) -> None:
        self._connection = connection
        self._payloads = payloads
        self.inbox: deque[Message] = deque()
        self.items = Items(connection, payloads, item_credit_bytes)
        self.permit = Permit(connection)
        self.templates: dict[int, task_pb2.Template] = {}
        self.control: Callable[[Message], bool] | None = None
        self.news = False
        self._control_news = False  # the inbox has a message for `control`
        self._callback: Callable[[], None] | None = None
        self._main = threading.main_thread().ident
        self._control_signal = MainThreadSignal(signal.SIGURG, lambda: not self._control_news)
        self.running: dict[int, session_pb2.Execute] = {}
        # Guarded by the connection's lock.
        self._waiters: list[Waiter] = []  # threads that wait for a message
        self._blocked: dict[int, int] = {}  # by task handle: how many threads of the task are waiting
        self._delivered = -1  # the handle of the last task that arrived
        if connection.role == session_pb2.ROLE_WORKER:
            connection.handlers |= {
                frames.TEMPLATE: self._on_template,
                frames.EXECUTE: self._on_execute,
                frames.REVOKE: self._on_revoke,
                frames.CONSUMED: self.items.on_consumed_frame,
                frames.CANCEL_TASK: self._on_cancel,
                frames.ACTOR_GONE: lambda payload: self._on_control(session_pb2.ActorGone.FromString(payload)),
                frames.EXIT: lambda payload: self._on_control(session_pb2.Exit.FromString(payload)),
            }

    # --- taking -------------------------------------------------------------------------------------------------------
    def next_execute(self, block: bool = True, timeout: float | None = None) -> Message | None:
        """Returns the next task or control message in order of arrival, or None if none arrives in time.

        It writes pending output before it waits. Raises SessionLost if the session has ended.
        """
        inbox = self.inbox
        connection = self._connection
        deadline = None if timeout is None else time.monotonic() + timeout
        while True:
            if not inbox and block and deadline is None:
                connection.lead_for_work()
            try:
                message = inbox.popleft()
            except IndexError:
                if not block:
                    return None
            else:
                # the message has arrived after `_end` left the last outcome to this method
                if block and connection.conn.out:
                    connection.flush_within(_DEFER_SECONDS)
                return message
            waiter = Waiter()
            with connection.lock:
                connection.check()
                if inbox:
                    continue
                self._waiters.append(waiter)
            try:
                if not connection.wait_for(waiter, deadline, release_cpu=False) and not inbox:
                    return None
            finally:
                with connection.lock:
                    self._waiters.remove(waiter)

    def on_execute(self, callback: Callable[[], None] | None) -> None:
        """Sets a callback that the reading thread calls.

        It is called when next_execute(block=False) has a message or the session has ended.
        """
        self._callback = callback
        self._connection.in_loop = callback is not None

    def take_back(self, handle: int) -> session_pb2.Execute | None:
        """Removes a cancelled task from the inbox and returns it. Returns None if the task is not in the inbox.

        A function task that must not run twice stays, because its outcome must be written before a later task starts.
        """
        for message in list(self.inbox):
            if isinstance(message, session_pb2.Execute) and message.handle == handle:
                return message if (message.may_run_again or message.actor_id) and self._take(message) else None
        return None

    def _take(self, message: Message) -> bool:
        """Removes a message from the inbox. Returns False if another caller removed it first and therefore owns it."""
        try:
            self.inbox.remove(message)
        except ValueError:
            return False
        return True

    def _take_lane(self, lane: int) -> list[int]:
        """Removes the tasks of a lane that have not started, and returns their handles. Needs the lock."""
        waiting = [m for m in list(self.inbox) if isinstance(m, session_pb2.Execute) and m.lane == lane]
        returned = [message.handle for message in waiting if self._take(message)]
        for handle in returned:
            self.items.forget(handle)
        return returned

    def open_value(self, encoded: bytes, execute: session_pb2.Execute, object_id: bytes = b"") -> Stored:
        """Returns a value from an Execute frame.

        It is the arguments, or the value of a ref argument with the given object id.

        Views of shared memory stay valid after the task, because `done` holds the values that are still in use.
        """
        return separated(self._payloads.open(object_id, encoded, execute.handle))

    def report_start(self, handle: int) -> None:
        """Tells the node that a task's function starts.

        The frame is written now, because the function may never release the GIL.
        """
        with self._connection.lock:
            self._connection.append(
                frame(frames.UNBLOCKED, session_pb2.Unblocked(handle=handle, started=True).SerializeToString())
            )
        self._connection.conn.flush()

    # --- outcomes -----------------------------------------------------------------------------------------------------
    def done(
        self,
        execute: session_pb2.Execute,
        results: Sequence[PackedValue],
        run_ns: int,
        *,
        error: bytes | None = None,
        error_names: Sequence[str] = (),
        exit_actor: bool = False,
        exit_worker: bool = False,
        waited_ns: int = 0,
    ) -> None:
        """Sends the outcome of a task: one value for each result, or an encoded ErrorValue.

        Raises:
            StoreFull: there is no room for a large result. The task is then not finished.
            ValueError: the results together are too large.
        """
        handle = execute.handle
        run_ns = run_ns if run_ns > 0 else 1
        payloads = self._payloads
        if error is None and len(results) == 1 and not exit_actor and not exit_worker and not waited_ns:
            (packed,) = results
            if packed.size <= payloads.inline_max and not packed.buffers and not packed.refs:
                self._end(handle, done_frame(handle, packed.format, packed.meta, run_ns))
                return
        parts = [tags.DONE_HANDLE, varint(handle)]
        if error is not None:
            value = value_pb2.Value(format=value_pb2.VALUE_FORMAT_ERROR, meta=error).SerializeToString()
            parts += (tags.DONE_RESULTS, varint(len(value)), value, tags.DONE_FAILED, tags.TRUE)
            for name in error_names:
                text = name.encode()
                parts += (tags.DONE_ERROR_NAMES, varint(len(text)), text)
        else:
            inline = 0
            for packed in results:
                if packed.size <= payloads.inline_max and inline + packed.size <= _TOGETHER:
                    value = encode_value(packed)
                    inline += len(value)
                else:
                    value = payloads.shared().write(packed)
                parts += (tags.DONE_RESULTS, varint(len(value)), value)
        parts += (tags.DONE_RUN_NS, varint(run_ns))
        if waited_ns:
            parts.append(session_pb2.Done(waited_ns=waited_ns).SerializeToString())
        if exit_actor:
            parts += (tags.DONE_EXIT_ACTOR, tags.TRUE)
        if exit_worker:
            parts += (tags.DONE_EXIT_WORKER, tags.TRUE)
        self._end(handle, frame(frames.DONE, b"".join(parts)))

    def exit_actor(self) -> None:
        """Tells the node that the actor of this process exits, outside of any call."""
        self._connection.post(frames.DONE, tags.DONE_EXIT_ACTOR + tags.TRUE)
        self._connection.flush()

    def done_scalar(self, handle: int, meta: bytes, run_ns: int) -> None:
        """Is `done` for a single result that `encode_scalar` has encoded."""
        self._end(handle, done_frame(handle, FORMAT_MSGPACK, meta, run_ns or 1))

    def _end(self, handle: int, data: bytes) -> None:
        """Sends the outcome of a task, and forgets the task."""
        connection = self._connection
        if self._payloads.store is not None:
            self._payloads.store.keep(handle)
        with connection.lock:
            self.items.forget(handle)
            connection.append(data)
        if self._callback is not None:
            connection.kick_result()
        elif self.inbox or connection.led or threading.get_ident() != self._main:
            connection.kick()  # otherwise next_execute writes it

    def was_done(self, handle: int) -> None:
        """Forgets a cancellation that arrived after its task had finished."""
        with self._connection.lock:
            self.items.forget_cancellation(handle)

    # --- the CPU of a task that waits ---------------------------------------------------------------------------------
    def _waiting_task(self) -> session_pb2.Execute | None:
        """Returns the task that a wait of the calling thread blocks.

        For a thread that user code started, it is any running task.
        """
        own = self.running.get(threading.get_ident())
        return next(iter(list(self.running.values())), None) if own is None else own

    def release_cpu(self, waiter: Waiter) -> None:
        """Tells the node that the calling thread's task is blocked.

        It returns the tasks that are queued behind it in its lane.
        """
        execute = self._waiting_task()
        handle = 0 if execute is None else execute.handle
        with self._connection.lock:
            waiting = self._blocked.get(handle, 0)
            conn = self._connection.conn
            data = b""
            # a second waiting thread releases the CPU unconditionally, because the first thread's result may already be
            # there
            if waiting < 2:
                said = tags.BLOCKED_HANDLE + varint(handle)
                if not waiting and execute is not None:
                    said += waiter.asked
                    if not execute.actor_id and (returned := self._take_lane(execute.lane)):
                        said += session_pb2.Blocked(returned=returned).SerializeToString()
                data = frame(frames.BLOCKED, said)
            self._blocked[handle] = waiting + 1
            waiter.blocked_task = handle
            conn.out.append(data)

    def reclaim_cpu(self, handle: int) -> None:
        """Tells the node that the task is running again, once none of its threads is waiting."""
        with self._connection.lock:
            waiting = self._blocked.pop(handle) - 1
            if waiting:
                self._blocked[handle] = waiting
            elif not self._connection.closed:
                self._connection.append(
                    frame(frames.UNBLOCKED, tags.UNBLOCKED_HANDLE + varint(handle) if handle else b"")
                )
        self._connection.flush_within(_DEFER_SECONDS)

    # --- frames -------------------------------------------------------------------------------------------------------
    def _on_template(self, payload: bytes) -> None:
        template = task_pb2.Template.FromString(payload)
        if template.name:
            self.templates[template.id] = template
        else:
            self._deliver(template)  # the node has unregistered it, so the worker must drop its code

    def _on_execute(self, payload: bytes) -> None:
        execute = session_pb2.Execute.FromString(payload)
        if execute.template not in self.templates:
            raise ProtocolError(f"template {execute.template} was not announced")
        handle = execute.handle
        # otherwise the frame is being handled again after an interrupt, and the call must not run twice
        if handle != self._delivered:
            self.items.add(handle)
            self._delivered = handle
            self.inbox.append(execute)
        if self._waiters or self._callback is not None:
            self._announce()

    def _deliver(self, message: Message) -> None:
        self.inbox.append(message)
        self._announce()

    def _announce(self) -> None:
        if self._callback is not None:
            self.news = True
        for waiter in self._waiters:
            waiter.tell()

    def _on_cancel(self, payload: bytes) -> None:
        message = session_pb2.CancelTask.FromString(payload)
        self.items.cancel(message.handle)
        self._on_control(message)

    def _on_control(self, message: Message) -> None:
        self._control_news = self.news = True
        self._deliver(message)

    def _on_revoke(self, payload: bytes) -> None:
        lane = session_pb2.Revoke.FromString(payload).lane
        answer = session_pb2.Revoked(lane=lane, returned=self._take_lane(lane))
        self._connection.append(frame(frames.REVOKED, answer.SerializeToString()))
        self._connection.urgent = True

    def end(self) -> None:
        """Wakes the threads that wait for tasks, because the session has ended. Needs the lock."""
        for waiter in self._waiters:
            waiter.end()
        self.news = True

    # --- telling ------------------------------------------------------------------------------------------------------
    def tell(self) -> None:
        """Notifies the worker of new messages. The reading thread calls it without the lock."""
        self.news = False
        if self._callback is not None:
            self._callback()
        self.call_control()

    def cancel_again(self, handle: int) -> None:
        """Passes a cancellation to `control` as if the node had sent it again."""
        with self._connection.lock:
            self._on_control(session_pb2.CancelTask(handle=handle))
        self.call_control()

    def call_control(self) -> None:
        """Passes control messages to `control` on the main thread."""
        if not self._control_news:
            return
        if threading.get_ident() != self._main:
            self._control_signal.send()
            return
        self._control_news = False
        control = self.control
        if control is None:
            return
        for message in list(self.inbox):
            if isinstance(message, session_pb2.Execute):
                continue
            try:
                if control(message):
                    self._take(message)  # it may be gone if a signal handler also handled it while control ran
            except BaseException:
                # The message counts as handled. The later messages cannot wait, because they may cancel the task that
                # starts next.
                self._take(message)
                self._control_news = True
                self.call_control()
                raise
