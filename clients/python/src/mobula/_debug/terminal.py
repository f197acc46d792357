"""Lists the paused tasks of a cluster, and connects this process's terminal to one of them."""

from __future__ import annotations

import contextlib
import signal
import sys
import time
from typing import Any, NamedTuple

from mobula._calls.api import get
from mobula._calls.handle import get_actor, list_named_actors
from mobula._debug.mailbox import FINISHED, NAMESPACE, PAUSED, POLL_SECONDS, REPLACED
from mobula.exceptions import GetTimeoutError, RayActorError, RayError

_CALL_SECONDS = 60.0
_LIST_SECONDS = 20.0
_DETACH_SECONDS = 5.0


class Paused(NamedTuple):
    """A paused task."""

    task: str
    function: str
    node: str
    location: str
    mailbox: Any


def list_paused() -> list[Paused]:
    """Returns the paused tasks of all jobs, including jobs that have ended but have detached actors."""
    asked = []
    found = []
    for name in sorted(a["name"] for a in list_named_actors(all_namespaces=True) if a["namespace"] == NAMESPACE):
        with contextlib.suppress(ValueError):  # the task has just continued
            mailbox = get_actor(name, NAMESPACE)
            asked.append((name, mailbox, _submit(mailbox, "place")))
    deadline = time.monotonic() + _LIST_SECONDS
    for name, mailbox, ref in asked:
        try:
            if place := get(ref, timeout=max(0, deadline - time.monotonic())):
                found.append(Paused(place["task"], place["function"], place["node"], place["location"], mailbox))
        except RayActorError:
            continue
        except GetTimeoutError:
            print(f"mobula: the list may be incomplete, because the actor {name} does not answer", file=sys.stderr)
    return found


def _submit(mailbox: Any, method: str, *args: object) -> Any:
    return getattr(mailbox, method).options(enable_task_events=False).remote(*args)


class _Resumed(Exception):
    """The task no longer waits for this terminal's command."""


class Terminal:
    """A connection to a paused task. Only the main thread may use it."""

    def __init__(self, mailbox: Any) -> None:
        self._mailbox = mailbox
        self._number = get(_submit(mailbox, "attach"), timeout=_CALL_SECONDS)

    def run(self) -> None:
        """Passes commands and output until the task finishes or the user detaches.

        Raises ConnectionError and RayError.
        """
        try:
            self._relay()
        except (EOFError, KeyboardInterrupt):
            print("\nDetached. If the task is paused, it stays paused.")
        except RayActorError:
            raise ConnectionError("the task's worker has exited, or its job has ended") from None
        finally:
            with contextlib.suppress(RayError):
                get(_submit(self._mailbox, "detach", self._number), timeout=_DETACH_SECONDS)

    def _relay(self) -> None:
        command = None
        while True:
            state, output = self._exchange(command)
            if state == REPLACED:
                raise ConnectionError("another terminal has attached to the task")
            lines, newline, prompt = output.rpartition("\n")
            print(lines, end=newline, flush=True)
            if state == FINISHED:
                return
            command = self._read(prompt) if state == PAUSED else None

    def _exchange(self, command: str | None) -> tuple[str, str]:
        state, output = get(_submit(self._mailbox, "exchange", self._number, command), timeout=_CALL_SECONDS)
        return state, output.encode(errors="backslashreplace").decode()

    def _read(self, prompt: str) -> str | None:
        """Reads a command, or returns None if the task stops waiting.

        Heartbeats come from a signal handler, which can interrupt `input`.
        """

        def heartbeat(number: int, frame: object) -> None:
            if self._exchange(None)[0] != PAUSED:
                raise _Resumed
            signal.setitimer(signal.ITIMER_REAL, POLL_SECONDS)

        signal.signal(signal.SIGALRM, heartbeat)
        try:
            try:
                signal.setitimer(signal.ITIMER_REAL, POLL_SECONDS)
                return input(prompt)
            finally:
                signal.signal(signal.SIGALRM, lambda number, frame: None)
                signal.setitimer(signal.ITIMER_REAL, 0)
        except _Resumed:
            print()
            return None
