"""A worker process.

It receives tasks from its node, runs them sequentially or concurrently, and returns their outcomes.

The main thread reads the session. Tasks and the methods of a plain actor run on the main thread, so that they can be
interrupted. The methods of an actor with ``max_concurrency`` or concurrency groups run on threads. The methods of an
async actor run in event loops (`mobula._worker.lanes` and `loops`).

# Cancellation

The node cancels a task with a frame and a signal. The session's signal handler reads the frame on the main thread, in
the middle of user code, and calls `Worker._control`.

* A task on the main thread gets KeyboardInterrupt, but only while `_interruptible` names it. That field is set just
  around the user's function. If a finalizer discards the interrupt, the cancellation is repeated.
* A running method sees a flag. For an async method, its asyncio task is cancelled. A generator is closed at its next
  item.
* A queued call fails without running. The thread that removes a call from its queue sends the outcome, so no call has
  two outcomes.

If calls run concurrently, one thread is free to handle messages in order of arrival. A cancellation then finds its call
queued, running or finished.
"""

from __future__ import annotations

import _thread
import os
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

from mobula import _values
from mobula._calls.call import ACTOR, FUNCTION, INLINE_MAX, METHOD, is_coroutine
from mobula._gen import session_pb2, task_pb2
from mobula._session.polling import new_poller
from mobula._session.process import Task, current, process, short_name
from mobula._worker import assigned, checkpoint, heap, run, stdio, threads
from mobula._worker.definitions import LoadedDefinitions
from mobula._worker.ending import Ending
from mobula._worker.interrupter import Interrupter
from mobula._worker.run import ActorExit, Entry, Results

if TYPE_CHECKING:
    from mobula._calls.handle import ActorHandle
    from mobula._debug.hooks import Hooks
    from mobula._session.session import Session
    from mobula._session.shared_types import Message
    from mobula._worker.lanes import Lanes


class Worker:
    """The tasks and the actor of this process."""

    def __init__(self, session: Session, worker_id: bytes = b"", settings: dict[str, str] | None = None) -> None:
        self.session = session
        self.work = session.work
        self.worker_id = worker_id
        self.settings = settings or {}
        self.pid = os.getpid()
        self.entries: dict[int, Entry] = {}
        self.definitions = LoadedDefinitions(session)
        self.tasks: dict[int, Task] = {}  # the running tasks, by handle
        self.cancelled: set[int] = set()  # handles that were cancelled before they started on the main thread
        self.actor: Any = None
        self.actor_id = b""
        self.actor_name = ""
        self.actor_template: task_pb2.Template | None = None  # set if this process has an actor
        self.actor_task: Task | None = None  # the task that created the actor
        self.incarnation = 1
        self.checkpointer: checkpoint.Checkpointer | None = None  # set if the actor saves its state
        self.debug: Hooks | None = None  # set by the first breakpoint, or if failed tasks are saved or debugged
        self.is_async = False
        self.warned = False  # the warning about a blocking get was shown
        self.lanes: Lanes | None = None  # set if the actor's methods run concurrently
        self.actor_repr = ""  # the result of the class's own __repr__
        self._interruptible = 0  # the handle of the main thread's task while it may get KeyboardInterrupt, or 0
        # replaces that KeyboardInterrupt while a task runs an event loop
        self.on_cancel: Callable[[], None] | None = None
        self._interrupter = Interrupter(self.tasks, self.work.cancel_again)
        self.devices = assigned.Devices()
        self.threads = threads.Threads()
        self._spent = False  # the node was told that this process runs no further task, as after max_calls
        self.ending = Ending(session, self.tasks)
        session.work.control = self._control

    def interrupt(self, number: int, frame: object) -> None:
        """Handles SIGINT by raising KeyboardInterrupt in user code on the main thread.

        Only user code or another process sends this signal.

        If the main thread is not running user code, it ignores the signal, because it is only waiting for tasks,
        threads or an event loop.
        """
        if os.getpid() != self.pid or (self._interruptible and self.lanes is None and not self.is_async):
            raise KeyboardInterrupt

    # --- the main thread ----------------------------------------------------------------------------------------------

    def run(self) -> int:
        """Runs tasks until the node sends Exit, and returns the exit status of the process."""
        work = self.work
        execute = session_pb2.Execute
        end = session_pb2.Exit
        while True:
            message = work.next_execute()
            if type(message) is execute:
                if self._spent:
                    self.session.flush()
                    return 0  # the node runs the queued tasks elsewhere
                if message.needs_permit:
                    work.permit.acquire()
                if self.lanes is not None:
                    self.lanes.submit(message)
                elif message.template not in self.entries and self._is_async_creation(message):
                    from mobula._worker.loops import serve_loop

                    serve_loop(self, message)
                    return 0
                elif not self.ending.closed:  # otherwise the node fails the call
                    self.execute(message)
            elif type(message) is end:
                return 0
            elif message is not None:
                self.control(message)

    def _is_async_creation(self, execute: session_pb2.Execute) -> bool:
        """Reports whether a task creates an async actor, whose constructor also runs in the event loop."""
        if self.work.templates[execute.template].kind != ACTOR:
            return False
        try:
            entry = self.entry(execute.template)
        except Exception:  # its code cannot be loaded; `execute` reports that
            return False
        from mobula._calls.describe import describe

        return describe(entry.function, entry.name).is_async  # type: ignore[arg-type]

    def _control(self, message: Message) -> bool:
        """Handles a control message on arrival, on the main thread and possibly in the middle of user code.

        Returns True if it is fully handled.
        """
        if self.lanes is not None or self.is_async:
            task = self.tasks.get(message.handle) if isinstance(message, session_pb2.CancelTask) else None
            if task is not None:
                task.cancelled = True  # a method that blocks the event loop can still see the flag
            if isinstance(message, session_pb2.Exit):
                self.ending.dismiss()
            return False  # `control` handles it in order of arrival
        if isinstance(message, session_pb2.CancelTask):
            self.cancel(message.handle)
            return True
        if isinstance(message, session_pb2.Exit) and self.tasks:
            self.stop()  # the caller of the running task is gone
        return isinstance(message, session_pb2.ActorGone)

    def control(self, message: Message) -> None:
        """Handles a control message in order of arrival.

        So every call that it may refer to has already been received.
        """
        if isinstance(message, task_pb2.Template):  # the template will not be used again
            self.entries.pop(message.id, None)
            if (template := self.work.templates.pop(message.id, None)) is not None:
                self.definitions.release(template)
        if not isinstance(message, session_pb2.CancelTask):
            return  # ActorGone: the process has only one actor, and the node stops the process
        if self.lanes is not None:
            self.lanes.cancel(message.handle)
        else:
            self.cancel(message.handle)

    def cancel(self, handle: int) -> None:
        """Cancels a task of the main thread. A task that has not started never starts."""
        task = self.tasks.get(handle)
        if task is None:
            self.cancelled.add(handle)
            # This may run in a signal handler while the main thread holds any lock, so a new thread does the rest.
            _thread.start_new_thread(self._drop, (handle,))
        elif not task.cancelled or task.interrupt_lost:
            task.cancelled = True
            if not task.actor_id and handle == self._interruptible:
                self._interrupter.interrupt(task, self.on_cancel)

    def _drop(self, handle: int) -> None:
        """Fails a cancelled task that is queued for the main thread."""
        execute = self.work.take_back(handle)
        if execute is not None:
            self.give_back(execute)

    def give_back(self, execute: session_pb2.Execute) -> None:
        """Sends the outcome of a cancelled task that never started. The caller has removed the task from its queue."""
        task = Task(execute, self.work.templates[execute.template])
        task.cancelled = True
        self.fail(execute, task, None, KeyboardInterrupt(), time.perf_counter_ns())
        self.session.flush()

    def _was_cancelled(self, handle: int) -> bool:
        """Reports whether a task that is starting on the main thread was cancelled earlier.

        Also drops the marks of tasks that are no longer queued.
        """
        marks = list(self.cancelled)
        waiting = {getattr(m, "handle", 0) for m in list(self.work.inbox)}
        for mark in marks:
            if mark not in waiting:
                self.cancelled.discard(mark)
                if mark != handle:
                    self.work.was_done(mark)
        return handle in marks

    # --- one task -----------------------------------------------------------------------------------------------------

    def entry(self, number: int) -> Entry:
        """Returns the entry of a template, and loads its code on first use."""
        entry = self.entries.get(number)
        if entry is None:
            template = self.work.templates[number]
            if template.kind != METHOD:
                # loading the code may import libraries that read the thread limit only once
                self.threads.allow(threads.of(template))
            if template.contract:
                from mobula._worker import contract

                entry = contract.entry(template)
            else:
                entry = Entry(template, None if template.kind == METHOD else self.definitions.load(template))
            self.entries[number] = entry
        return entry

    def enter(self, execute: session_pb2.Execute) -> Task | None:
        """Registers a call that is about to run, so that a cancellation can find it.

        Returns None if the actor is exiting.
        """
        if self.ending.closed:
            return None
        task = Task(execute, self.work.templates[execute.template])
        self.tasks[task.handle] = task
        if self.ending.closed:  # another thread has set it meanwhile, and may not have seen this call
            del self.tasks[task.handle]
            return None
        return task

    def execute(self, execute: session_pb2.Execute, task: Task | None = None) -> None:
        """Runs one task on the calling thread and sends its outcome.

        On any thread but the main thread, the task must already be registered.
        """
        work = self.work
        number = execute.template
        thread = _thread.get_ident()
        if task is None:
            task = Task(execute, work.templates[number])
            self.tasks[task.handle] = task
            if self.cancelled and self._was_cancelled(task.handle):
                task.cancelled = True
        if process.tracer is not None:
            task.span = process.tracer.run(execute, task)
        token = current.set(task)
        work.running[thread] = execute
        entry = self.entries.get(number)
        started = time.perf_counter_ns()
        try:
            entry = entry or self.entry(number)
            packed = self._perform(execute, task, entry)
            self._interruptible = 0
            self.finish(execute, task, entry, packed, started)
        except BaseException as e:  # any exception of user code is the task's outcome
            self._interruptible = 0
            self.fail(execute, task, entry, e, started)
        finally:
            stdio.flush()
            del self.tasks[task.handle], work.running[thread]
            current.reset(token)

    def _perform(self, execute: session_pb2.Execute, task: Task, entry: Entry) -> Results:
        """Calls the function of a task and packs its results. It keeps no reference to the arguments afterwards."""
        kind = entry.kind
        function: Any
        if kind == METHOD:  # an actor keeps the GPUs and the thread limit that it was created with
            function = self.method(entry)
        else:
            if entry.with_gpus or self.devices.shown:
                self.devices.show(execute.gpus)
            if entry.threads != self.threads.now:
                self.threads.allow(entry.threads)
            process.capture = entry.capture
            function = entry.function if kind == FUNCTION else self._construct(execute, task, entry)
        callee = entry.function.__init__ if kind == ACTOR else function  # type: ignore[misc]
        args, kwargs = run.arguments(self.session, execute, entry, callee)
        if entry.limited and execute.report_start:
            self.work.report_start(task.handle)
        self._interruptible = task.handle
        if task.cancelled:
            raise KeyboardInterrupt
        task.began = True
        value = function(*args, **kwargs)
        del args, kwargs
        packed = run.results(self.session, entry, value, execute)
        self._interruptible = 0
        if task.cancelled and kind == METHOD and not getattr(function, "_keeps_outcome", False):
            raise KeyboardInterrupt  # the method ran to its end, but its caller still sees it as cancelled
        return packed

    def _construct(self, execute: session_pb2.Execute, task: Task, entry: Entry) -> Callable[..., Any]:
        """Returns the function that constructs the actor of this process."""
        self.actor_id, self.actor_template, self.incarnation = execute.actor_id, task.template, execute.incarnation
        self.actor_name, self.actor_task = task.template.options.name, task
        self.session.conn.poller = new_poller()  # the workers of tasks do not poll, because they usually fill all cores
        cls: Any = entry.function

        def construct(*args: Any, **kwargs: Any) -> None:
            if is_coroutine(cls.__init__):
                from mobula._worker.loops import construct_async

                self.actor = construct_async(cls, args, kwargs)
            else:
                self.actor = cls(*args, **kwargs)
            self.checkpointer = checkpoint.for_actor(self.session, self.actor, self.actor_id, task.template.options)
            if self.checkpointer is not None:
                self.checkpointer.restore(execute)
            if cls.__repr__ is not object.__repr__:
                try:
                    self.actor_repr = repr(self.actor)
                except Exception:  # from the user's __repr__, which is only used for display
                    self.actor_repr = ""
                self._describe_actor()
            options = task.template.options
            if not self.is_async and (options.max_concurrency > 1 or options.concurrency_groups):
                from mobula._worker.lanes import Threads

                self.lanes = Threads(self)

        return construct

    def method(self, entry: Entry) -> Callable[..., Any]:
        """Returns the method of the actor that a template names."""
        name = entry.short
        if self.actor is None or self.actor_template is None:
            raise RuntimeError(f"the actor of {entry.name} is not in this process")
        if entry.group and entry.group not in self.actor_template.options.concurrency_groups:
            groups = sorted(self.actor_template.options.concurrency_groups)
            raise ValueError(
                f"{entry.name} was called in the concurrency group {entry.group!r}; the actor has {groups}"
            )
        actor: Any = self.actor
        function = getattr(actor, name, None)
        if name in getattr(actor, "__dict__", ()) and hasattr(type(actor), name):
            import inspect

            # Use the class's method even if an instance attribute hides it.
            function = inspect.getattr_static(type(actor), name).__get__(actor, type(actor))
        if function is None:
            if name == "__ray_ready__":
                return lambda: True
            if name == "__ray_terminate__":
                return self.exit_actor
            if name == "__ray_call__":
                return lambda f, /, *args, **kwargs: f(self.actor, *args, **kwargs)
            raise AttributeError(f"{type(self.actor).__name__!r} object has no attribute {name!r}")
        return function  # type: ignore[no-any-return]

    def finish(self, execute: session_pb2.Execute, task: Task, entry: Entry, packed: Results, started: int) -> None:
        """Sends the results of a task."""
        if os.getpid() != self.pid:
            _leave_fork(None)
        if task.exits and task.handle in self.ending.callers:  # the method has caught the exception
            self.fail(execute, task, entry, ActorExit(0), started)
            return
        if self.debug is not None:
            self.debug.finished(task)
        if self.checkpointer is not None and task.template.kind == METHOD:
            self.checkpointer.save()
        entry.runs += 1
        if task.span is not None:
            task.span.end()
        run_ns = time.perf_counter_ns() - started
        if isinstance(packed, bytes):
            if not task.exits and not entry.max_calls and task.span is None and not task.cancelled:
                self.work.done_scalar(task.handle, packed, run_ns)
                return
            packed = [_values.Packed(_values.MSGPACK, packed, [], [], len(packed))]
        elif not task.actor_id and packed and packed[0].size > INLINE_MAX:
            heap.keep_freed_memory()  # not for actors, of which a node may have thousands
        spent = 0 < entry.max_calls <= entry.runs or self._interrupter.broke_import
        exits = task.exits and self.ending.exit_with_outcome()
        self.work.done(
            execute,
            packed,
            run_ns,
            exit_actor=exits,
            exit_worker=spent,
            waited_ns=task.span.waited_ns if task.span else 0,
        )
        self._spent |= spent

    def fail(
        self, execute: session_pb2.Execute, task: Task, entry: Entry | None, e: BaseException, started: int
    ) -> None:
        """Sends the error of a task, or exits the process if the task requested that."""
        if os.getpid() != self.pid:
            _leave_fork(e)
        if task.span is not None:
            task.span.end(None if isinstance(e, ActorExit) else e)
        if entry is None:  # its code could not be loaded
            entry = Entry(task.template, None)
        run_ns = max(1, time.perf_counter_ns() - started)
        if isinstance(e, SystemExit) and not task.cancelled:
            if isinstance(e, ActorExit) or (
                task.actor_id and self.actor is not None and e.code == 0 and type(e.code) is int
            ):
                if isinstance(e, ActorExit) or task.exits or not self.keeps_state():
                    self._exited(execute, entry, e, run_ns)
                else:
                    self._undo_exit(execute, entry, e, run_ns)
                return
            self.system_exit(e)
        if task.exits:  # exit_actor in an async method raises an ordinary exception
            self._exited(execute, entry, e, run_ns)
            return
        if self.checkpointer is not None and task.began and task.template.kind == METHOD:
            self.checkpointer.save()
        from mobula._values import errors

        parts = run.Parts()
        error = run.pack_error(e, entry, execute, task, self.actor_repr, parts)
        if self.debug is not None:
            error = self.debug.failed(task, entry, e, error)
        entry.runs += 1
        spent = 0 < entry.max_calls <= entry.runs or self._interrupter.broke_import
        try:
            self.work.done(
                execute,
                [],
                run_ns,
                error=error,
                error_names=errors.exception_names(e),
                exit_worker=spent,
                waited_ns=task.span.waited_ns if task.span else 0,
            )
            self._spent |= spent
        finally:
            _drop_frames(e)

    def keeps_state(self) -> bool:
        """Reports whether the actor has a state that only ``exit_actor`` may end, and not ``sys.exit(0)``."""
        return self.checkpointer is not None and self.checkpointer.ends_only_on_request

    def _undo_exit(self, execute: session_pb2.Execute, entry: Entry, e: BaseException, run_ns: int) -> None:
        """Fails a call that has called ``sys.exit(0)``. The node restarts the actor from its committed state."""
        assert self.checkpointer is not None
        self.checkpointer.report_exit(entry.short)
        self.work.done(execute, [], run_ns, error=run.exit_error(e, entry, execute))

    def _exited(self, execute: session_pb2.Execute, entry: Entry, e: BaseException, run_ns: int) -> None:
        """Exits the actor.

        This call fails at once. Concurrent calls finish and deliver their results, and all other calls fail.
        """
        self.work.done(
            execute, [], run_ns, error=run.exit_error(e, entry, execute), exit_actor=self.ending.exit_with_outcome()
        )
        self.session.flush()

    def system_exit(self, e: SystemExit) -> NoReturn:
        """Exits the process as the task requested. The node detects the exit, and may retry the process's tasks."""
        code = e.code
        if code is None:
            code = 0
        elif not isinstance(code, int):
            print(code, file=sys.stderr)
            code = 1
        leave(code & 0xFF)

    def exit_actor(self) -> NoReturn:
        """Exits the actor from a running call, or from a thread or an asyncio task of user code."""
        task = current.get()
        if task is not None and task.handle in self.tasks:
            task.exits = True
            if self._runs_own_code(task):
                self.ending.callers.add(task.handle)
        self.ending.exit()
        if self.is_async:
            from mobula.exceptions import AsyncioActorExit

            raise AsyncioActorExit()
        raise ActorExit(0)

    def _runs_own_code(self, task: Task) -> bool:
        """Reports whether the caller is the method of a call.

        A thread or an asyncio task that has inherited its context is not.
        """
        if not self.is_async or self.lanes is None:
            return self.work.running.get(_thread.get_ident()) is task.execute and not self.is_async
        thread, coroutine = self.lanes.coroutines().get(task.handle, (0, None))
        return thread == _thread.get_ident() and bool(coroutine.cr_running)

    def terminate(self) -> None:
        """Handles SIGTERM. An actor whose calls run concurrently first lets them finish."""
        if self.lanes is None or not self.ending.drain():
            self.stop()

    def stop(self) -> None:
        """Exits the process from a signal handler, unless it is already exiting.

        The node sends both Exit and SIGTERM, and the later request must not interrupt the actor's shutdown or the exit
        handlers.
        """
        if not self.ending.leaving:
            leave(0)

    def end_actor(self) -> None:
        """Calls the actor's ``__ray_shutdown__`` once, if it has one."""
        actor, self.ending.leaving = None if self.ending.leaving else self.actor, True
        shut_down = getattr(type(actor), "__ray_shutdown__", None)
        if shut_down is not None:
            shut_down(actor)

    def drop_actor(self) -> None:
        """Drops the reference to the actor, so that its ``__del__`` runs."""
        if self.actor is not None:
            import gc

            self.actor = None
            gc.collect()

    # --- what user code asks ------------------------------------------------------------------------------------------

    def sole_task(self) -> Task | None:
        """Returns the running task if there is exactly one, or None."""
        if len(self.tasks) == 1:
            try:
                return next(iter(self.tasks.values()))
            except (StopIteration, RuntimeError):  # it has just finished
                return None
        return None

    def _describe_actor(self) -> None:
        """Tells the node the actor's own name, for listings. An earlier node's error is not read."""
        from mobula._gen.session_pb2 import Query, StateCall

        text = self.actor_repr[:1024].encode(errors="replace")
        self.session.queries.tell(Query(state=StateCall(method="DescribeActor", request=text)))

    def source(self) -> tuple[str, bytes]:
        """Returns the label for the process's output, and the id of the task.

        The label names the actor or the running function.
        """
        task = current.get() or self.sole_task()
        task_id = b"" if task is None else task.task_id
        if self.actor_template is not None:
            return self.actor_repr or short_name(self.actor_template.name), task_id
        if task is None:
            return "", b""
        return task.display_name or short_name(task.template.name), task_id

    def own_handle(self) -> ActorHandle[Any]:
        """Returns a handle of the actor of this process, which does not keep it alive."""
        from mobula._calls.handle import handle_of_template

        assert self.actor_template is not None
        return handle_of_template(self.actor_id, self.actor_template, None)

    def assigned_resources(self) -> dict[str, float]:
        """Returns the resources of the actor, or of the running task if there is no actor."""
        task = self.actor_task or current.get() or self.sole_task()
        return {} if task is None else assigned.resources(task)

    def runtime_env(self) -> dict[str, Any]:
        """Returns the runtime environment of the running task or actor."""
        task = self.actor_task or current.get() or self.sole_task()
        if task is None:
            return {}
        from mobula import _runtime_env

        text = task.template.options.runtime_env
        return _runtime_env.shown(text) if text else _runtime_env.inherited()

    def gpu_ids(self) -> list[int | str]:
        """Returns the GPUs of the running task or actor, as CUDA_VISIBLE_DEVICES names them."""
        return self.devices.gpu_ids()

    def accelerator_ids(self) -> dict[str, list[str]]:
        """Returns the devices of this process, by resource."""
        return self.devices.ids()

    def device_variables(self) -> dict[str, str]:
        """Returns the variables with which the node has given this process its devices."""
        return self.devices.variables

    def gpu_variable(self) -> str:
        """Returns the name of the variable that lists the visible GPUs, which depends on their vendor."""
        return self.devices.gpu_variable


def _drop_frames(e: BaseException | None) -> None:
    """Drops the tracebacks of an exception, which keep the task's arguments alive."""
    seen: set[int] = set()
    while e is not None and id(e) not in seen:
        seen.add(id(e))
        BaseException.with_traceback(e, None)  # a class such as a frozen dataclass may reject an assignment
        e = e.__cause__ or e.__context__


def _leave_fork(e: BaseException | None) -> NoReturn:
    """Exits a child that user code forked and that has returned from the task. Only the parent sends the outcome."""
    status = 0
    if isinstance(e, SystemExit):
        status = e.code & 0xFF if isinstance(e.code, int) else int(e.code is not None)
    elif e is not None:
        sys.excepthook(type(e), e, e.__traceback__)
        status = 1
    stdio.flush()
    os._exit(status)


def leave(status: int) -> NoReturn:
    """Exits the process.

    First runs the actor's ``__ray_shutdown__``, the exit handlers and the actor's ``__del__``, in this order.

    It flushes the output, but does not wait for threads that user code started.
    """
    import atexit

    worker = process.worker
    for step in (
        (atexit._run_exitfuncs,) if worker is None else (worker.end_actor, atexit._run_exitfuncs, worker.drop_actor)
    ):
        try:
            step()
        except BaseException as e:  # from user code; the process still exits
            sys.excepthook(type(e), e, e.__traceback__)
    stdio.flush()
    os._exit(status)
