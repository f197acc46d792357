"""The driver of random programs, in this process or on a separate host."""

from __future__ import annotations

import gc
import os
import pickle
import signal
import subprocess
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import mobula

from .remote import RemoteRun, Violation
from .steps import NODE_LOST, Step

VARIABLES = {"MOBULA_IGNORE_UNHANDLED_ERRORS": "1", "MOBULA_PRELOAD": ""}
"""The environment of a driver. Programs drop failed refs on purpose."""


class Hang(Violation):
    """A step has not finished in time."""


class Driver:
    """Runs one program after the other. They belong to one job until ``shutdown``."""

    def begin(self, node: Path, steps: list[Step], directory: Path, patience: float) -> None:
        """Begins a program whose tasks share a directory.

        A step that takes more than ``patience`` seconds raises Hang.
        """
        self._run = RemoteRun(steps, directory, (directory / NODE_LOST).exists)
        self._patience = patience
        if not mobula.is_initialized():
            mobula.init(address=str(node), namespace="random", log_to_driver=False)

    def perform(self, step: Step) -> None:
        """Runs one step."""
        with _limit(self._patience):
            self._run.perform(step)

    def values(self) -> list[str]:
        """Returns the names of the values that the program still holds."""
        return self._run.values()

    def awaited(self) -> str:
        """Returns the id of the object for which the program last waited."""
        return self._run.awaited

    def finish(self) -> Counter[str]:
        """Releases all that the program holds, and returns how its values turned out."""
        with _limit(self._patience):
            self._run.release()
        gc.collect()
        return self._run.outcomes

    def shutdown(self) -> None:
        """Ends the job."""
        mobula.shutdown()


@contextmanager
def _limit(seconds: float) -> Iterator[None]:
    def expire(*_: object) -> None:
        raise Hang(f"it hangs: it has not finished within {seconds:g} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


class DriverProcess:
    """Passes the calls of a ``Driver`` to a process that it starts with a prefix."""

    def __init__(self, prefix: list[str]) -> None:
        root = Path(__file__).resolve().parents[__name__.count(".")]
        program = f"import sys; sys.path.insert(0, {str(root)!r}); import {__name__} as driver; driver.serve()"
        self._process = subprocess.Popen(
            [*prefix, "python", "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def __getattr__(self, method: str) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            pickle.dump((method, arguments), self._process.stdin)
            self._process.stdin.flush()
            result = pickle.load(self._process.stdout)
            if isinstance(result, Violation):
                raise result
            return result

        return call

    def close(self) -> None:
        """Ends the process."""
        self._process.communicate(timeout=60)


def serve() -> None:
    """Answers a ``DriverProcess`` until it is closed."""
    driver = Driver()
    with os.fdopen(os.dup(1), "wb") as answers, suppress(EOFError):
        os.dup2(2, 1)  # Other output must not mix with the answers.
        while True:
            method, arguments = pickle.load(sys.stdin.buffer)
            try:
                result = getattr(driver, method)(*arguments)
            except Exception as error:
                result = (
                    error
                    if isinstance(error, Violation)
                    else Violation("".join(traceback.format_exception_only(error)).strip())
                )
            pickle.dump(result, answers)
            answers.flush()
