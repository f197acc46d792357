"""Runs a worker process, from its takeover to its exit."""

from __future__ import annotations

import os
import signal
import sys
import threading
from typing import TYPE_CHECKING, NoReturn

import mobula._session.store  # noqa: F401  # The signal handler needs it, and must not import: it may have interrupted the same import.
from mobula._session import takeover
from mobula._session.address import cluster_address
from mobula._session.process import process, raise_file_limit
from mobula._worker import children, generators, import_path, stacks, stdio
from mobula._worker.worker import Worker, leave

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType
    from typing import Any

    from mobula._session.session import Session

    Handler = signal.Handlers | Callable[[int, FrameType | None], Any]


def set_up_imports() -> None:
    """Makes imports find what the job's code expects.

    If a zygote has called it, the call in its workers changes nothing.
    """
    import_path.apply()
    if os.environ.get("MOBULA_RAY", "") not in ("", "0"):  # the driver runs a program that was written for Ray
        from mobula.ray import _hook, _subprocesses

        _hook.install()
        _subprocesses.offer()
    if "MOBULA_RUNTIME_ENV" in os.environ:
        from mobula._runtime_env.worker import extend_path

        extend_path()


def _handle_signals(worker: Worker) -> None:
    """Makes SIGTERM run the exit handlers, and SIGINT interrupt the running task.

    User code may install its own handlers.

    A child that user code forks gets the default handlers for both signals.
    """
    # as in an ordinary process
    signals: dict[int, Handler] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}
    forking = threading.local()

    def terminate(number: int, frame: object) -> None:
        if os.getpid() != worker.pid:  # an extension forked without running the fork hooks
            signal.signal(number, signal.SIG_DFL)
            os.kill(os.getpid(), number)
        worker.terminate()

    def fork() -> None:
        # Python discards signals that reach a child before it starts to run, so they are blocked until the child has
        # its own handlers.
        forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, signals)

    def forked() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, forking.mask)

    def forked_child() -> None:
        for number, usual in signals.items():
            if signal.getsignal(number) in (terminate, worker.interrupt):
                signal.signal(number, usual)
        forked()

    signal.signal(signal.SIGTERM, terminate)
    signal.signal(signal.SIGINT, worker.interrupt)
    os.register_at_fork(before=fork, after_in_parent=forked, after_in_child=forked_child)


def _trace(s: Session, worker_id: bytes) -> None:
    """Turns tracing on if the environment variables request it."""
    import atexit

    from mobula._calls import tracing

    if hook := os.environ.get("MOBULA_TRACING_HOOK"):
        try:
            tracing.call_hook(hook)
        except Exception as e:  # from user code; the tasks still run
            sys.excepthook(type(e), e, e.__traceback__)
    process.tracer = tracer = tracing.open_tracer("worker")
    if tracer is not None:
        tracer.set_process(s.node_id, s.job_id, worker_id)
        atexit.register(tracer.close)


def _breakpoint(*, header: str | None = None) -> None:
    """Handles ``breakpoint()``."""
    from mobula._debug import hooks

    if os.environ.get("PYTHONBREAKPOINT") != "0":  # a task may have set it
        hooks.break_at(sys._getframe(1), header)


def _set_up_debugging() -> None:
    """Installs the hook for ``breakpoint()``, and the hooks for failed tasks.

    The latter are installed only if the environment variables request them.
    """
    if not os.environ.get("PYTHONBREAKPOINT") and sys.breakpointhook is sys.__breakpointhook__:
        sys.breakpointhook = _breakpoint
    if "MOBULA_SAVE_FAILED_TASKS" in os.environ or "RAY_DEBUG_POST_MORTEM" in os.environ:
        from mobula._debug import hooks

        hooks.install()


def main(role: takeover.Role) -> NoReturn:
    """Runs the worker for a role: opens the session, runs tasks until the node sends Exit, and exits the process."""
    from mobula._gen import session_pb2
    from mobula._program.logs import Printer
    from mobula._session.opening import connect
    from mobula._session.session import Session
    from mobula._session.shared_types import SessionLost

    try:
        set_up_imports()
        generators.reseed()
        raise_file_limit()
        threading.current_thread().name = "MainThread"
        if "MOBULA_RUNTIME_ENV" in os.environ:
            from mobula import _runtime_env

            _runtime_env.enter()
        if role.socket:
            connection = connect(role.socket)
        else:
            role.ready()
            connection = role.connection
        hello = session_pb2.Hello(
            role=session_pb2.ROLE_WORKER,
            secret=role.secret,
            worker_id=role.worker,
            program=os.path.basename(sys.argv[0] or "python"),
            uses_permits=True,
            reports_starts=True,
        )
        s = Session(connection, hello, unhandled=Printer().error_handler())
        if role.socket:
            role.ready()
    except BaseException as e:  # the takeover failed, so there is nothing to run
        # the node puts the last lines of the output into the error of the task
        sys.excepthook(type(e), e, e.__traceback__)
        takeover.fail(e)
        raise AssertionError("fail returned") from e
    worker = Worker(s, role.worker, role.settings)
    process.session, process.worker = s, worker
    address = cluster_address(s.address)
    process.info.update(
        {"address": address, "gcs_address": address, "node_id": s.node_id.hex(), "namespace": s.namespace}
    )
    _handle_signals(worker)
    stacks.serve(worker)
    _set_up_debugging()
    if any(name.startswith("OTEL_") or name == "MOBULA_TRACING_HOOK" for name in os.environ):
        _trace(s, role.worker)
    children.call_before(stdio.install(worker.source))
    if "MOBULA_LOGGING" in os.environ:
        from mobula._program import logging_config

        logging_config.configure_worker()
    status = 0
    try:
        if "runtime_env" in process.info:
            from mobula import _runtime_env

            _runtime_env.run_hook()
        status = worker.run()
    except SessionLost:  # the session is gone, so this process gets no more work
        stdio.flush()
        # the node is alive: it stops the process group, and must not mistake this exit for a kill
        if not _is_open(s.fileno()):
            print(
                "mobula: user code closed the descriptor of this worker's connection to its node",
                file=sys.stderr,
                flush=True,
            )
            os._exit(1)
        takeover.end_group(0)
    except BaseException as e:  # a failed setup hook or a bug in the worker; the exit status reports it to the node
        sys.excepthook(type(e), e, e.__traceback__)
        status = 1
    leave(status)


def _is_open(descriptor: int) -> bool:
    """Reports whether a descriptor is open."""
    try:
        os.fstat(descriptor)
    except OSError:
        return False
    return True
