"""Leaves out the rows that fail, and counts them.

A task gives each such row to its `Skipper`. The rows travel to the stage with the first block that ends at a resumable
position after them (stream.py). So a row is reported exactly once, however often its task is retried.
"""

from __future__ import annotations

import traceback
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute
from mobula.data._engine.position import Layout, checksum
from mobula.data._engine.task import Step, TaskContext
from mobula.data._errors import MissingColumnError, TooManyErroredRowsError

_TEXT_MAX = 10_000
"""The maximum length of a message or a traceback. Either may quote a whole value."""

reading: ContextVar[Skipper | None] = ContextVar("reading", default=None)
"""The skipper of the task that is reading its input."""


class Failure(NamedTuple):
    """An exception as text, because the exception itself may not survive pickling."""

    error_type: str
    error: str
    traceback: str


class BadRow(NamedTuple):
    """A row that an operator has left out. ``file`` names the file, or the line of one, that could not be read."""

    operator: str
    failure: Failure
    row: Block
    file: str | None = None


def _check_limit(limit: int, count: int, latest: BadRow) -> None:
    if 0 <= limit < count:
        raise TooManyErroredRowsError(
            f"more than {limit:,} rows have failed, which is DataContext.max_errored_rows. "
            f"The latest failed in {latest.operator}:\n{latest.failure.traceback}"
        )


class Skipper:
    """Collects the bad rows of one attempt of a task. Exceptions of the classes in ``retried`` are not skipped."""

    def __init__(self, limit: int, retried: tuple[type[BaseException], ...]) -> None:
        self._limit = limit
        self._retried = retried
        self._count = 0
        self._recent: list[BadRow] = []  # The bad rows of the current segment.
        self._settled: list[BadRow] = []
        self._layouts: list[Layout] = []

    def failure(self, error: Exception) -> Failure:
        """Describes an exception, or raises it again if the task is to be retried, or if no row is at fault."""
        if isinstance(error, (MissingColumnError, *self._retried)):
            raise error
        described = traceback.TracebackException.from_exception(error)
        return Failure(type(error).__name__, str(described)[:_TEXT_MAX], "".join(described.format())[-_TEXT_MAX:])

    def skip(self, operator: str, failure: Failure, rows: Block, file: str | None = None) -> None:
        """Leaves out some rows. Raises TooManyErroredRowsError if this task alone exceeds the limit."""
        if file is not None:  # An attempt that can read the file has different rows at the same positions.
            self._layouts.append(Layout(zlib.crc32(ascii(file).encode())))
        for at in range(len(rows)):
            self._recent.append(bad := BadRow(operator, failure, tables.detached(rows.slice(at, 1)), file))
            self._count += 1
            _check_limit(self._limit, self._count, bad)

    def take_layouts(self) -> list[Layout]:
        """Returns a layout for each file that was left out since the last call."""
        taken, self._layouts = self._layouts, []
        return taken

    def end_segment(self) -> None:
        """Records that the task has reached a resumable position."""
        self._settled += self._recent
        self._recent = []

    def settled_checksum(self) -> int:
        """Returns a checksum of the rows that `take_settled` would return. It does not depend on their order."""
        return sum(checksum(bad.row, 0) for bad in self._settled)

    def take_settled(self) -> list[BadRow]:
        """Returns the rows before the latest resumable position that were not taken before."""
        taken, self._settled = self._settled, []
        return taken


class BadRows:
    """The bad rows of a run.

    Attributes:
        limit: how many rows may fail. It is 0 if no row is skipped, and -1 if all may be.
        count: how many rows have failed.
        files: how many of those rows are files or lines that could not be read.
        store: a function that receives the rows that stages report.
    """

    def __init__(self, limit: int, operators: Sequence[tuple[str, Compute]]) -> None:
        """Raises ValueError if an operator's options contradict the limit."""
        self.limit = limit
        self.count = self.files = 0
        self.store: Callable[[Sequence[BadRow]], None] = lambda rows: None
        for name, compute in operators:
            if limit and compute.options.get("retry_exceptions") is True:
                raise ValueError(
                    f"{name} retries every exception, so max_errored_rows could never skip one of its rows: "
                    "give retry_exceptions a list of the classes to retry"
                )

    def skipper(self, compute: Compute) -> Skipper | None:
        """Returns the skipper for a new task, or None if no row is skipped."""
        return Skipper(self.limit, tuple(compute.options.get("retry_exceptions") or ())) if self.limit else None

    def steps(self, steps: Sequence[Step]) -> Sequence[Step]:
        """Returns the steps as the tasks of this run apply them."""
        return list(map(_tolerant, steps)) if self.limit else steps

    def add(self, rows: Sequence[BadRow]) -> None:
        """Counts some rows. Raises TooManyErroredRowsError if that exceeds the limit."""
        self.count += len(rows)
        self.files += sum(bad.file is not None for bad in rows)
        _check_limit(self.limit, self.count, rows[-1])


def losing_rows(step: Step) -> Step:
    """Returns the step marked as one that may drop rows. A step that runs no user code is returned unchanged."""
    return step if step.light else replace(step, keeps_rows=False)


def _tolerant(step: Step) -> Step:
    """Returns a version of a step that skips bad rows.

    Steps that call user functions are not wrapped. They use the skipper themselves, so that most good rows are computed
    only once.
    """
    return losing_rows(step if step.fails_by is None else replace(step, apply=partial(_isolating, step)))


def _isolating(step: Step, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Applies a step to each block. A block that fails is halved repeatedly until the failing rows are found."""
    skipper = context._skipper
    assert skipper is not None
    for block in blocks:
        try:
            results = list(step.apply([block], context))
        except Exception as error:
            if not len(block):
                raise
            failure = skipper.failure(error)
        else:
            yield from results
            continue
        if len(block) > 1 and step.fails_by == "row":
            yield from _isolating(step, tables.split(block, 2), context)
        else:
            skipper.skip(step.name, failure, block)


def one_row(operator: str, path: str, read: Callable[[], Iterable[Block]]) -> Iterable[Block]:
    """Returns the row of a file that has one row. If the task skips bad rows, a file that fails gives none."""
    if (skipper := reading.get()) is None:
        return read()
    try:
        return list(read())
    except Exception as error:
        skipper.skip(operator, skipper.failure(error), tables.table({"path": columns.to_arrow([path])}), path)
        return []
