"""Finds the exception because of which a driver closes its session, so that its job is listed as failed."""

from __future__ import annotations

import sys

from mobula._program import exit_status

_MESSAGE_MAX = 800

_noted: list[str] = []


def note_uncaught(error: BaseException) -> None:
    """Notes the exception that has terminated a program.

    It is for a launcher that catches the exception before the interpreter does.
    """
    _noted[:] = [_describe(error)]


def current_failure() -> str | None:
    """Describes the exception that this thread is handling, or else the one that has terminated the program.

    Returns "" if there is none, and None if the program exits with a status that cannot be seen.
    """
    error = sys.exception() or _uncaught()
    if error is not None or _noted:
        return _describe(error) or "".join(_noted)
    status = exit_status.current()
    return None if status is None else _describe(SystemExit(status))


def _uncaught() -> BaseException | None:
    """Returns the exception that has terminated the main module, or None."""
    # Prompts, notebooks and pytest set these attributes too, and then continue. Of those, only a prompt catches in the
    # outermost frame.
    error: BaseException | None = getattr(sys, "last_value", None)
    trace = getattr(sys, "last_traceback", None)
    return error if trace is not None and trace.tb_frame.f_back is None and not hasattr(sys, "ps1") else None


def _describe(error: BaseException | None) -> str:
    """Returns the cause of a job that closes its session because of an exception, or "" if that is no failure."""
    if error is None or isinstance(error, GeneratorExit):
        return ""
    if isinstance(error, SystemExit):
        if error.code is None or error.code == 0:
            return ""
        return f"the driver exited with status {error.code if isinstance(error.code, int) else 1}"
    return f"the driver raised {_headline(error)}"[:_MESSAGE_MAX].encode(errors="replace").decode()


def _headline(error: BaseException) -> str:
    """Returns the type and the message of an exception in one line.

    For the error of a task, they are those that the task raised.
    """
    from mobula.exceptions import RayTaskError

    try:
        if isinstance(error, RayTaskError) and isinstance(error.cause, BaseException):
            error = error.cause
        message = str(error).strip().partition("\n")[0]
    except Exception:  # a broken __str__ must not keep the session open
        message = ""
    return f"{type(error).__name__}: {message}" if message else type(error).__name__
