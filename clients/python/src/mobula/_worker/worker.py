"""A worker process: takes tasks from its node, one after another or side by side, and gives back what became of them.

The main thread reads the session. Tasks, and the methods of a plain actor, run on it, so that they can be interrupted; the methods of
an actor with ``max_concurrency`` or concurrency groups run on threads, those of an actor with async methods in an event loop on the
main thread (`mobula._worker.lanes`).

Cancellation. The node tells of a cancelled task by a frame and a signal; the session's handler reads the frame in the main thread, in
the middle of user code, and calls `Worker._control`. For a task that runs on the main thread this raises KeyboardInterrupt there:
only while `_interruptible` names that task, which is set right around the call of the user's function. A method is told by a flag, an
async one by the cancellation of its asyncio task. A call that waits for its turn is given back: whoever takes it out of the queue in which
it stands has its outcome to give, so no call has two. Where calls run side by side nothing keeps the main thread from taking messages in
the order in which they came; so it does, and a cancellation finds its call in a queue, at work, or done.
"""

from __future__ import annotations

import _thread
import os
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

from mobula import _values
from mobula._calls.call import ACTOR, FUNCTION, METHOD, is_coroutine
from mobula._gen import session_pb2, task_pb2
from mobula._session.process import Task, current, process, short_name
from mobula._worker import assigned, checkpoint, run, stdio, threads
from mobula._worker.run import ActorExit, Entry

if TYPE_CHECKING:
    from mobula._calls.handle import ActorHandle
    from mobula._session.parts import Message
    from mobula._session.session import Session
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
        self.tasks: dict[int, Task] = {}  # that run, by handle
        self.cancelled: set[int] = set()  # handles that were cancelled before they began on the main thread
        self.actor: Any = None
        self.actor_id = b""
        self.actor_name = ""
        self.actor_template: task_pb2.Template | None = None  # once there is an actor
        self.actor_task: Task | None = None  # the creation
        self.incarnation = 1
        self.keeper: checkpoint.Keeper | None = None  # of an actor that saves its state
        self.is_async = False
        self.warned = False  # of a get that blocks the loop
        self.lanes: Lanes | None = None  # of an actor whose methods run side by side
        self.actor_repr = ""  # as the class's own __repr__ says
        self._interruptible = 0  # handle of the task whose code runs on the main thread, which KeyboardInterrupt may reach; 0 is none
        self.gpus = assigned.Gpus()
        self.threads = threads.Threads()
        self._ending = False
        self.last_words: list[Callable[[], None]] = []  # of calls that end the actor, said when no other call runs
        session.work.control = self._control

    def interrupt(self, number: int, frame: object) -> None:
        """Handles SIGINT, which nobody but user code or another process sends to a worker: user code on the main thread gets KeyboardInterrupt.

        Whatever else the main thread does goes on: it only waits, for the sake of tasks, of threads or of an event loop.
        """
        if os.getpid() != self.pid or (self._interruptible and self.lanes is None and not self.is_async):
            raise KeyboardInterrupt

    # --- the main thread ------------------------------------------------------------------------------------------------------

    def run(self) -> int:
        """Runs tasks until the node says to end, and returns the exit status of the process."""
        work, execute, end = self.work, session_pb2.Execute, session_pb2.Exit
        while True:
            message = work.next_execute()
            if type(message) is execute:
                if self.lanes is not None:
                    self.lanes.submit(message)
                elif message.template not in self.entries and self._is_async_creation(message):
                    from mobula._worker.lanes import serve_loop

                    return serve_loop(self, message)
                else:
                    self.execute(message)
            elif type(message) is end:
                return 0
            elif message is not None:
                self.control(message)

    def _is_async_creation(self, execute: session_pb2.Execute) -> bool:
        """Reports whether a task makes an actor with async methods, whose constructor runs in the loop too."""
        if self.work.templates[execute.template].kind != ACTOR:
            return False
        try:
            entry = self.entry(execute.template)
        except Exception:  # its code cannot be loaded, which execute reports
            return False
        from mobula._calls.describe import describe

        return describe(entry.function, entry.name).is_async  # type: ignore[arg-type]

    def _control(self, message: Message) -> bool:
        """Looks at a control message as soon as it is known, in the main thread, possibly in the middle of user code; True when it was dealt with."""
        if self.lanes is not None or self.is_async:
            task = self.tasks.get(message.handle) if isinstance(message, session_pb2.CancelTask) else None
            if task is not None:
                task.cancelled = True  # for a method that keeps the loop busy, and looks
            return False  # control gets it in its turn
        if isinstance(message, session_pb2.CancelTask):
            self.cancel(message.handle)
            return True
        if isinstance(message, session_pb2.Exit) and self.tasks:
            leave(0)  # whoever wanted the running task is gone
        return isinstance(message, session_pb2.ActorGone)

    def control(self, message: Message) -> None:
        """Deals with a control message in its turn: every call that it may mean has come before it."""
        if isinstance(message, task_pb2.Template):  # no call of it will come
            self.entries.pop(message.id, None)
            self.work.templates.pop(message.id, None)
        if not isinstance(message, session_pb2.CancelTask):
            return  # ActorGone: the process has one actor, and the node ends it
        if self.lanes is not None:
            self.lanes.cancel(message.handle)
        else:
            self.cancel(message.handle)

    def cancel(self, handle: int) -> None:
        """Tells a task of the main thread that it was cancelled; one that has not begun never does."""
        task = self.tasks.get(handle)
        if task is None:
            self.cancelled.add(handle)
            # Maybe a signal handler runs this, in the middle of anything that holds a lock: the rest is for a thread of its own.
            _thread.start_new_thread(self._drop, (handle,))
        elif not task.cancelled:
            task.cancelled = True
            if not task.actor_id and handle == self._interruptible:
                raise KeyboardInterrupt

    def _drop(self, handle: int) -> None:
        """Gives back a cancelled task that waits for the main thread."""
        execute = self.work.take_back(handle)
        if execute is not None:
            self.give_back(execute)

    def give_back(self, execute: session_pb2.Execute) -> None:
        """Gives the outcome of a cancelled task that will not begin, which the caller has taken out of its queue."""
        task = Task(execute, self.work.templates[execute.template])
        task.cancelled = True
        self.fail(execute, task, None, KeyboardInterrupt(), time.perf_counter_ns())
        self.session.flush()

    def _was_cancelled(self, handle: int) -> bool:
        """Reports whether a task that begins on the main thread was cancelled before, and forgets marks that nothing will look for."""
        marks = list(self.cancelled)
        waiting = {getattr(m, "handle", 0) for m in list(self.work.inbox)}
        for mark in marks:
            if mark not in waiting:
                self.cancelled.discard(mark)
                if mark != handle:
                    self.work.was_done(mark)
        return handle in marks

    # --- one task -------------------------------------------------------------------------------------------------------------

    def entry(self, number: int) -> Entry:
        """Returns what is known of a template, loading its code when it is met first."""
        entry = self.entries.get(number)
        if entry is None:
            template = self.work.templates[number]
            if template.kind != METHOD:
                self.threads.allow(threads.of(template))  # loading its code may import libraries, which look at it once
            if template.contract:
                from mobula._worker import contract

                entry = contract.entry(template)
            else:
                entry = Entry(template, None if template.kind == METHOD else run.load(self.session, template))
            self.entries[number] = entry
        return entry

    def enter(self, execute: session_pb2.Execute) -> Task:
        """Enters a task that is about to run: from now on a cancellation finds it."""
        task = Task(execute, self.work.templates[execute.template])
        self.tasks[task.handle] = task
        return task

    def execute(self, execute: session_pb2.Execute, task: Task | None = None) -> None:
        """Runs one task on the calling thread and gives back its outcome. It was entered already if it is not the main thread's."""
        if task is None:
            task = self.enter(execute)
            if self.cancelled and self._was_cancelled(task.handle):
                task.cancelled = True
        if process.tracer is not None:
            task.span = process.tracer.run(execute, task)
        token = current.set(task)
        self.work.running(execute)
        entry = None
        started = time.perf_counter_ns()
        try:
            entry = self.entry(execute.template)
            packed = self._perform(execute, task, entry)
            self._interruptible = 0
            self.finish(execute, task, entry, packed, started)
        except BaseException as e:  # whatever user code raises is its outcome
            self._interruptible = 0
            self.fail(execute, task, entry, e, started)
        finally:
            stdio.flush()
            del self.tasks[task.handle]
            self.work.running(None)
            current.reset(token)
            if self.last_words:
                self.say_last_words()

    def _perform(self, execute: session_pb2.Execute, task: Task, entry: Entry) -> list[_values.Packed]:
        """Calls the function of a task and packs what it returns. Nothing of the arguments is left when it returns."""
        kind = task.template.kind
        if (entry.with_gpus or self.gpus.assigned) and self.actor is None:  # an actor keeps what it was made with
            self.gpus.show(execute.gpus)
        if entry.threads != self.threads.now and kind != METHOD:
            self.threads.allow(entry.threads)
        if kind == FUNCTION:
            function, process.capture = entry.function, entry.capture
        elif kind == METHOD:
            function = self.method(entry)
        else:
            function = self._construct(execute, task, entry)
        assert function is not None
        args, kwargs = run.arguments(self.session, execute)
        if entry.portable:
            args, kwargs = run.declared(entry.function.__init__ if kind == ACTOR else function, args, kwargs)  # type: ignore[misc]
        self._interruptible = execute.handle
        if task.cancelled:
            raise KeyboardInterrupt
        task.began = True
        value = function(*args, **kwargs)
        del args, kwargs
        packed = run.results(self.session, entry, value, execute)
        self._interruptible = 0
        if task.cancelled and kind == METHOD and not getattr(function, "_keeps_outcome", False):
            raise KeyboardInterrupt  # it was told, and went on to its end: for its caller it was cancelled all the same
        return packed

    def _construct(self, execute: session_pb2.Execute, task: Task, entry: Entry) -> Callable[..., Any]:
        """Returns what makes the actor of this process."""
        self.actor_id, self.actor_template, self.incarnation = execute.actor_id, task.template, execute.incarnation
        self.actor_name, self.actor_task = task.template.options.name, task
        cls: Any = entry.function
        process.capture = entry.capture

        def construct(*args: Any, **kwargs: Any) -> None:
            if is_coroutine(cls.__init__):
                from mobula._worker.lanes import construct_async

                self.actor = construct_async(cls, args, kwargs)
            else:
                self.actor = cls(*args, **kwargs)
            self.keeper = checkpoint.keeper(self.session, self.actor, self.actor_id, task.template.options.max_restarts)
            if self.keeper is not None:
                self.keeper.restore(execute)
            if cls.__repr__ is not object.__repr__:
                try:
                    self.actor_repr = repr(self.actor)
                except Exception:  # of the user's __repr__, which only says how the actor is shown
                    self.actor_repr = ""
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
            raise ValueError(f"{entry.name} was called in the concurrency group {entry.group!r}; the actor has {groups}")
        actor: Any = self.actor
        function = getattr(actor, name, None)
        if name in getattr(actor, "__dict__", ()) and hasattr(type(actor), name):
            import inspect

            function = inspect.getattr_static(type(actor), name).__get__(actor, type(actor))  # the class's own, whatever the instance hides it with
        if function is None:
            if name == "__ray_ready__":
                return lambda: True
            if name == "__ray_terminate__":
                return self.exit_actor
            if name == "__ray_call__":
                return lambda f, /, *args, **kwargs: f(self.actor, *args, **kwargs)
            raise AttributeError(f"{type(self.actor).__name__!r} object has no attribute {name!r}")
        return function  # type: ignore[no-any-return]

    def finish(self, execute: session_pb2.Execute, task: Task, entry: Entry, packed: list[_values.Packed], started: int) -> None:
        """Gives back the results of a task."""
        if os.getpid() != self.pid:
            _leave_fork(None)
        if self.keeper is not None and task.template.kind == METHOD:
            self.keeper.save()
        entry.runs += 1
        if task.span is not None:
            task.span.end()
        self.work.done(
            execute,
            packed,
            max(1, time.perf_counter_ns() - started),
            exit_actor=task.exits,
            exit_worker=0 < entry.max_calls <= entry.runs,
        )

    def fail(self, execute: session_pb2.Execute, task: Task, entry: Entry | None, e: BaseException, started: int) -> None:
        """Gives back the error of a task, or ends the process if that is what the task asks for."""
        if os.getpid() != self.pid:
            _leave_fork(e)
        if task.span is not None:
            task.span.end(None if isinstance(e, ActorExit) else e)
        if entry is None:  # its code could not be loaded
            entry = Entry(task.template, None)
        run_ns = max(1, time.perf_counter_ns() - started)
        if isinstance(e, SystemExit) and not task.cancelled:
            if isinstance(e, ActorExit) or (task.actor_id and self.actor is not None and e.code == 0 and type(e.code) is int):
                self._exited(execute, entry, e, run_ns)
                return
            self._system_exit(e)
        if task.exits:  # exit_actor in an async method raises an ordinary exception
            self._exited(execute, entry, e, run_ns)
            return
        if self.keeper is not None and task.began and task.template.kind == METHOD:
            self.keeper.save()
        from mobula._values import errors

        error = run.pack_error(e, entry, execute, task, self.actor_repr)
        entry.runs += 1
        try:
            self.work.done(
                execute,
                [],
                run_ns,
                error=error,
                error_names=errors.exception_names(e),
                exit_worker=0 < entry.max_calls <= entry.runs,
            )
        finally:
            _drop_frames(e)

    def _exited(self, execute: session_pb2.Execute, entry: Entry, e: BaseException, run_ns: int) -> None:
        """Ends the actor: this call, and all that have not begun, see its death. Those that run with it are waited for: their results count."""
        from mobula._gen import value_pb2

        how = "exit_actor() is called." if not isinstance(e, SystemExit) or isinstance(e, ActorExit) else f"sys.exit({e.code!r}) is called."
        death = value_pb2.ErrorValue(
            kind=value_pb2.ERROR_KIND_ACTOR_DIED,
            message=f"The actor exited because its method {entry.short} ended it: {how}",
            execution=value_pb2.EXECUTION_FAILED,
            function=entry.name,
            task_id=execute.task_id,
            pid=self.pid,
        )
        error = death.SerializeToString()

        def end() -> None:
            self.work.done(execute, [], run_ns, error=error, exit_actor=True)
            self.session.flush()

        if self.lanes is None:
            end()
        else:
            self.lanes.close()
            self.last_words.append(end)

    def say_last_words(self) -> None:
        """Has the node end the actor, if a call asked for it and no call runs any more."""
        while self.last_words and not self.tasks:
            try:
                end = self.last_words.pop(0)
            except IndexError:  # another thread was quicker
                return
            end()

    def _system_exit(self, e: SystemExit) -> NoReturn:
        """Ends the process as the task asked: the node sees it, and what it ran may run again elsewhere."""
        code = e.code
        if code is None:
            code = 0
        elif not isinstance(code, int):
            print(code, file=sys.stderr)
            code = 1
        leave(code & 0xFF)

    def exit_actor(self) -> NoReturn:
        """Ends the actor with the running call."""
        task = current.get()
        if task is not None:
            task.exits = True
        if self.is_async:
            from mobula.exceptions import AsyncioActorExit

            raise AsyncioActorExit()
        raise ActorExit(0)

    def end_actor(self) -> None:
        """Calls ``__ray_shutdown__`` of an actor that has it, once."""
        actor, self._ending = None if self._ending else self.actor, True
        shut_down = getattr(type(actor), "__ray_shutdown__", None)
        if shut_down is not None:
            shut_down(actor)

    def drop_actor(self) -> None:
        """Lets go of the actor, so that its ``__del__`` runs."""
        if self.actor is not None:
            import gc

            self.actor = None
            gc.collect()

    # --- what user code asks --------------------------------------------------------------------------------------------------

    def sole_task(self) -> Task | None:
        """Returns the task that runs, when there is one and no other."""
        if len(self.tasks) == 1:
            try:
                return next(iter(self.tasks.values()))
            except (StopIteration, RuntimeError):  # it has just ended
                return None
        return None

    def source(self) -> tuple[str, bytes]:
        """Returns who writes what the process prints: the actor, or the running function, and the id of the task."""
        task = current.get() or self.sole_task()
        task_id = b"" if task is None else task.task_id
        if self.actor_template is not None:
            return self.actor_repr or short_name(self.actor_template.name), task_id
        if task is None:
            return "", b""
        return task.template.options.name or short_name(task.template.name), task_id

    def own_handle(self) -> ActorHandle[Any]:
        """Returns a handle of the actor of this process, which does not keep it alive."""
        from mobula._calls.handle import handle_of_template

        assert self.actor_template is not None
        return handle_of_template(self.actor_id, self.actor_template, None)

    def assigned_resources(self) -> dict[str, float]:
        """Returns the resources that the running task, or else the actor, has."""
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
        """Returns the GPUs of the running task or actor, by the names that CUDA_VISIBLE_DEVICES has for them."""
        return self.gpus.ids()


def _drop_frames(e: BaseException | None) -> None:
    """Lets go of the frames of an exception, and of the arguments that they hold."""
    seen: set[int] = set()
    while e is not None and id(e) not in seen:
        seen.add(id(e))
        BaseException.with_traceback(e, None)  # not by assignment, which a class may refuse, as a frozen dataclass does
        e = e.__cause__ or e.__context__


def _leave_fork(e: BaseException | None) -> NoReturn:
    """Ends a process that user code forked and that came out of the task as its parent does: the outcome is the parent's to give."""
    status = 0
    if isinstance(e, SystemExit):
        status = e.code & 0xFF if isinstance(e.code, int) else int(e.code is not None)
    elif e is not None:
        sys.excepthook(type(e), e, e.__traceback__)
        status = 1
    stdio.flush()
    os._exit(status)


def leave(status: int) -> NoReturn:
    """Ends the process: the actor's ``__ray_shutdown__``, exit handlers and its ``__del__`` run, in this order, and what was printed goes out.

    Threads of user code are not waited for.
    """
    import atexit

    worker = process.worker
    for step in (atexit._run_exitfuncs,) if worker is None else (worker.end_actor, atexit._run_exitfuncs, worker.drop_actor):
        try:
            step()
        except BaseException as e:  # of the user's code: the process ends all the same
            sys.excepthook(type(e), e, e.__traceback__)
    stdio.flush()
    os._exit(status)
