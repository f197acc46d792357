"""Prepares a run that leaves out the rows that fail, and writes those rows with their errors."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import time
from collections.abc import Iterable, Iterator, Sequence

from mobula._library_api import whole_files
from mobula._library_api.storage import Store
from mobula.data._blocks import formats, tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.bad_rows import BadRow, losing_rows
from mobula.data._engine.plan import Limit, Map, Node
from mobula.data._engine.run import Run
from mobula.data._io.json_writing import to_lines
from mobula.data._io.paths import Places
from mobula.data.context import DataContext

logger = logging.getLogger("mobula.data")

_FILE_BYTES = 16 << 20
_FILE_AGE_S = 60.0
_ENDING = ".jsonl"


def with_late_limits(plan: Node) -> Node:
    """Returns the plan in which no limit is applied before an operator that may leave out bad rows."""
    if isinstance(plan, Limit):
        return plan.rebuilt(with_late_limits)
    plan = plan.with_inputs(list(map(with_late_limits, plan.inputs)))
    if not isinstance(plan, Map):
        return plan
    return Map(plan.inputs[0], list(map(losing_rows, plan.steps)), plan.compute, whole=plan.whole)


class ErrorFolder:
    """The folder ``errored_rows_path``. Without that setting, its methods do nothing."""

    def __init__(self, context: DataContext) -> None:
        path = context.errored_rows_path
        if path is not None and not context.max_errored_rows:
            raise ValueError("errored_rows_path needs max_errored_rows, which says how many rows may be skipped")
        self.place = None if path is None else Places(None, context.retried_io_errors).resolve(path)

    def check_outside(self, destination: str) -> None:
        """Raises ValueError if the folder is within that of a write, which may delete other files."""
        if self.place is not None and f"{self.place[1]}/".startswith(f"{destination}/"):
            raise ValueError(f"errored_rows_path must be outside the destination {destination}")

    def examples(self) -> list[tuple[Store, str]]:
        """Returns a path like those of its files, or nothing without the setting."""
        return [] if self.place is None else [(self.place[0], f"{self.place[1]}/rows{_ENDING}")]

    def create(self) -> None:
        """Creates the folder, so that a wrong path fails before any work is done."""
        if self.place is not None and self.place[0].service not in ("s3", "gcs"):
            self.place[0].make_folder(self.place[1])

    def write(self, name: str, lines: Iterable[bytes]) -> None:
        """Creates or replaces a file."""
        if self.place is not None:
            whole_files.write(self.place[0], f"{self.place[1]}/{name}{_ENDING}", b"".join(lines))

    def keep_only(self, prefix: str, names: Iterable[str]) -> None:
        """Deletes the other files whose names have a prefix."""
        if self.place is not None:
            store, folder = self.place
            kept = {name + _ENDING for name in names}
            for info in store.listing(folder):
                if info.base_name.startswith(prefix) and info.base_name not in kept:
                    whole_files.delete(store, info.path)


def to_line(bad: BadRow) -> bytes:
    """Returns a row with its error as a line of JSON."""
    values = {name: _plain(tables.table({"": bad.row.column(at)})) for at, name in enumerate(bad.row.column_names)}
    return json.dumps({"operator": bad.operator, **bad.failure._asdict(), "row": values}).encode() + b"\n"


def _plain(cell: Block) -> object:
    """Returns a value as ``write_json`` writes it, or else as text. A row may have failed because of that value."""
    with contextlib.suppress(Exception):
        return json.loads(to_lines(cell, True))[""]
    with contextlib.suppress(Exception):
        return repr(next(formats.to_rows(cell))[""])
    return f"<a value of type {cell.schema.types[0]} that Python cannot represent>"


class _Writer:
    """Collects the rows of one run in files of a limited size."""

    def __init__(self, folder: ErrorFolder) -> None:
        self._folder = folder
        self._prefix = f"{time.time_ns():x}{os.urandom(2).hex()}"
        self._files = 0
        self._lines: list[bytes] = []
        self._bytes = 0
        self._due = time.monotonic() + _FILE_AGE_S

    def add(self, rows: Sequence[BadRow]) -> None:
        for line in map(to_line, rows):
            self._lines.append(line)
            self._bytes += len(line)
            if self._bytes >= _FILE_BYTES:
                self.flush()
        if time.monotonic() >= self._due:
            self.flush()

    def flush(self) -> None:
        if self._lines:
            self._folder.write(f"{self._prefix}_{self._files:08}", self._lines)
            self._files += 1
            self._lines, self._bytes = [], 0
            self._due = time.monotonic() + _FILE_AGE_S


@contextlib.contextmanager
def recording(run: Run, context: DataContext) -> Iterator[None]:
    """Writes the bad rows of a run, also if the run fails. At the end, a warning gives their number."""
    folder = ErrorFolder(context)
    folder.create()
    writer = _Writer(folder)
    if folder.place is not None:
        run.bad_rows.store = writer.add
    try:
        yield
    finally:
        writer.flush()
        if run.bad_rows.count:
            where = f"are in {folder.place[1]}" if folder.place else "are kept only if you set errored_rows_path"
            with run.progress.paused():
                logger.warning("%d rows have failed and are left out. Their errors %s", run.bad_rows.count, where)
