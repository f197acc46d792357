"""Runs the function of a trial in a thread, so that its process can answer the driver between two reports.

The driver asks for results again and again, and each request says "go on" to the report that waits. A report that the
driver cannot object to, and that follows another closely, does not wait: it goes with the next batch. That keeps a loop
of fast iterations from paying a round trip for each.
"""

from __future__ import annotations

import contextlib
import contextvars
import inspect
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from mobula._library_api.signatures import read_signature
from mobula.air import Checkpoint, _session, report
from mobula.air._checkpoint import checkpoint_at
from mobula.air._location import Location
from mobula.air._metrics import Metrics
from mobula.air._replace import replace
from mobula.tune._assignment import Assignment, next_checkpoint, plain
from mobula.tune._progress import Progress

_CLOSELY_S = 0.02
"""Reports within this time of one that waited need not wait. A process that is killed loses at most those."""
_FIRST = 3
"""So many reports always wait: a trial that dies early shows how far it came."""
_LOOK_S = 0.1
"""How long a report that did not wait lies at most, when no other follows."""
_SCALARS = frozenset({float, int, str, bool, type(None)})


class _Stopped(SystemExit):
    """Ends the function at a report. ``except Exception`` lets it pass, and ``finally`` runs."""


def second_argument(function: Callable[..., object]) -> str | None:
    """Returns what a function of an older form takes after its configuration: "reporter" or "checkpoint_dir".

    Raises ValueError for other forms.
    """
    signature = read_signature(function)
    if "checkpoint_dir" in list(signature.parameters)[1:] and signature.parameters["checkpoint_dir"].default in (
        None,
        signature.empty,
    ):
        return "checkpoint_dir"
    if any("report" in p.name and p.default is p.empty for p in list(signature.parameters.values())[1:2]):
        return "reporter"
    try:
        signature.bind({})
    except TypeError:
        raise ValueError(
            f"a function to tune takes one argument, its configuration, not {signature}: "
            "pass other arguments with with_parameters"
        ) from None
    return None


class FunctionRun:
    """A running function, and its session."""

    def __init__(self, function: Callable[..., Any], assignment: Assignment) -> None:
        self.context = assignment.context
        self.checkpoint = assignment.checkpoint
        self.written: Location | None = None
        """A checkpoint that ``checkpoint_dir`` has made for the next report."""
        self._assignment = assignment
        self._progress = Progress.after(assignment.counts)
        self._thread = threading.Thread(
            target=contextvars.copy_context().run, args=(self._run, function), name="trial", daemon=True
        )
        self._downloads = contextlib.ExitStack()
        self._pid = os.getpid()
        self._reporting = threading.Lock()  # one report at a time, of the function's threads; guards the two times
        self._resumed = self._waited = 0.0
        self._changed = threading.Condition(threading.Lock())  # guards the fields below
        self._results: list[Metrics] = []
        self._waiting = self._stopped = self._ended = False
        self._error: BaseException | None = None

    def advance(self) -> tuple[list[Metrics], bool]:
        """Lets the function go on.

        Returns its next results, and whether it has returned; raises its exception after its last results.
        """
        if self._thread.ident is None:
            self._thread.start()
        with self._changed:
            if not self._results:  # else the report that waits is one that the driver has yet to see
                self._waiting = False
                self._changed.notify_all()
            while not (self._results or self._ended):
                self._changed.wait(_LOOK_S)
            results, self._results = self._results, []
            if self._error is not None and not results:
                raise self._error
            return results, self._ended and self._error is None

    def stop(self) -> None:
        """Ends the function at the report at which it waits, or at its next."""
        with self._changed:
            self._stopped = True
            self._changed.notify_all()
        if self._thread.ident is not None:
            self._thread.join()

    def report(self, metrics: Metrics, checkpoint: Checkpoint | None, checkpoint_dir_name: str | None) -> None:
        """Hands a result to the driver."""
        if os.getpid() != self._pid:
            raise RuntimeError(
                "report was called in a process that the trial has forked: return the metrics to the trial, "
                "and report them there"
            )
        with self._reporting:
            if self._stopped:
                raise _Stopped
            now = time.perf_counter()
            metrics = plain(metrics)
            result = self._assignment.finished(
                self._progress.stamp(metrics, now - self._resumed, str(self.context.trial_id))
            )
            saved, self.written = (
                self.written if checkpoint is None else self._store(checkpoint, checkpoint_dir_name),
                None,
            )
            if saved:
                self.checkpoint = checkpoint_at(saved)
                result["checkpoint_dir_name"] = saved.name
                self._assignment.upload_files(at_checkpoint=True)
            closely = now - self._waited < _CLOSELY_S and self._progress.iterations_since_restore > _FIRST
            # An array could be changed by the function before it is sent.
            constant = _SCALARS.issuperset(map(type, metrics.values()))
            with self._changed:
                self._results.append(result)
                if self._assignment.watched or saved or result["done"] or not (closely and constant):
                    self._wait()
            self._resumed = time.perf_counter()

    def _wait(self) -> None:
        self._waiting = True
        self._changed.notify_all()
        while self._waiting and not self._stopped:
            self._changed.wait()
        if self._stopped:
            raise _Stopped
        self._waited = time.perf_counter()

    def _store(self, checkpoint: Checkpoint, name: str | None) -> Location:
        directory = self._assignment.location
        target = next_checkpoint(directory)
        if name is not None:
            if name != os.path.basename(name) or name in ("", ".", ".."):
                raise ValueError(f"checkpoint_dir_name must be a name, not the path {name!r}")
            target = directory / name
        source = checkpoint._directory()
        if name is None:
            _copy(source, target, target.name)
        elif source != target:
            self._assignment.checkpoint_names.add(name)
            replace(target, lambda place: _copy(source, place, name))
        return target

    def _run(self, function: Callable[..., Any]) -> None:
        error: BaseException | None = None
        try:
            with self._downloads:
                self._call(function)
        except SystemExit as e:
            if e.code:
                error = RuntimeError(f"the trial called sys.exit({e.code!r})").with_traceback(e.__traceback__)
        except BaseException as e:  # whatever the function raises is its outcome
            error = e
        with self._changed:
            self._ended = True
            self._error = error
            self._changed.notify_all()

    def _call(self, function: Callable[..., Any]) -> None:
        config = self._assignment.config
        second = second_argument(function)
        self._resumed = time.perf_counter()
        if second == "checkpoint_dir":
            returned = function(
                config, checkpoint_dir=self.checkpoint and self._downloads.enter_context(self.checkpoint.as_directory())
            )
        else:
            returned = function(config, report) if second else function(config)
        if inspect.iscoroutine(returned):
            import asyncio

            returned = asyncio.run(returned)
        for metrics in returned if isinstance(returned, Iterator) else (returned,):
            if metrics is not None:
                report(metrics)


def _copy(source: Location, place: Location, name: str) -> None:
    """Copies a checkpoint to a place in the trial's directory, where it will have a name."""
    directory = place.parent
    skip = list[str]()
    if not (source.remote or directory.remote) and Path(directory.path).resolve().is_relative_to(
        real := Path(source.path).resolve()
    ):
        # The working directory may be given as the checkpoint, and the trial's checkpoints lie in it.
        own = [n for n, size in directory.entries().items() if size is None and n.startswith("checkpoint_")]
        skip = [str(Path(directory.path).resolve().relative_to(real) / n) for n in (*own, name, place.name)]
    source.copy_to(place, skip)


@contextlib.contextmanager
def checkpoint_dir(step: int) -> Iterator[str]:
    """Provides a directory for a checkpoint, which is sent with the next report.

    It is the older form of ``report(checkpoint=…)``.
    """
    run = _session.current()
    if not isinstance(run, FunctionRun):
        with tempfile.TemporaryDirectory() as directory:
            yield directory
        return
    target = next_checkpoint(run._assignment.location)
    with target.writing() as directory:
        yield directory
    run.written = target
