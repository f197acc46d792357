"""One schema for all the files of a format that does not store its types, such as CSV or JSON.

A first pass over the files collects findings about their values, and the findings give the schema. The second pass
converts every chunk to that schema. Merging findings is associative, so the schema does not depend on where files and
chunks begin.
"""

from __future__ import annotations

import copy
import math
import warnings
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial, reduce
from itertools import pairwise
from operator import methodcaller
from typing import Generic, Protocol, Self, TypeVar

from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine import bad_rows
from mobula.data._engine.compute import Compute
from mobula.data._engine.conditions import Condition, all_of
from mobula.data._engine.parts import Work
from mobula.data._engine.run import Run
from mobula.data._engine.source import Definition, Source
from mobula.data._engine.stage import run_stage
from mobula.data._io import bad_lines
from mobula.data._io.files import Files, Opener, reading
from mobula.data._io.paths import File
from mobula.data._io.skipping import path_may_match
from mobula.data._lazy import pa
from mobula.data._progress.tracker import Total

_SAMPLE_BYTES = 32 << 10
_LOCAL_BYTES_MAX = 4 << 20
_LOCAL_FILES_MAX = 16
"""Up to these sizes, the driver makes the first pass itself, which is faster than a task."""


class Findings(Protocol):
    """The evidence that some rows give about the types of their columns."""

    def merged(self, later: Self) -> Self:
        """Returns the findings for these rows and the later rows together."""
        ...

    def doubts(self) -> list[str]:
        """Returns a warning for each type that is a guess."""
        ...

    def schema(self) -> pa.Schema:
        """Returns the narrowest schema that holds all the rows."""
        ...


F = TypeVar("F", bound=Findings)


class Chunk(bad_lines.Rows, Protocol[F]):
    """Whole rows of a file, as text."""

    def examine(self, known: F) -> F:
        """Returns the findings for the rows. It may skip checks that cannot change the ``known`` findings."""
        ...

    def parse(self, findings: F, names: Collection[str] | None) -> Block:
        """Returns the rows with the schema of the findings. If there are ``names``, it may leave out other columns."""
        ...


class Format(Protocol[F]):
    """A format, with the options of the program."""

    def no_findings(self) -> F:
        """Returns the initial findings, before any row is examined."""
        ...

    def chunks(self, open_file: Opener, *, is_first_pass: bool, warns: bool) -> Iterator[Chunk[F]]:
        """Yields the chunks of a file.

        The first pass leaves out the chunks whose types are all declared. ``warns`` enables warnings about guesses.
        """
        ...


@dataclass(frozen=True, slots=True)
class Inferred(Generic[F]):
    """The result of the first pass.

    ``is_complete`` is false if the pass has not seen all rows. ``rows`` is an estimate, or 0.
    """

    findings: F
    is_complete: bool = True
    rows: int = 0

    def merged(self, later: Inferred[F]) -> Inferred[F]:
        """Returns the combined result for the files of both results."""
        return Inferred(
            self.findings.merged(later.findings), self.is_complete and later.is_complete, self.rows + later.rows
        )


def infer(
    file_format: Format[F], files: Sequence[Opener], bytes_max: float = math.inf, skips_rows: bool = False
) -> Inferred[F]:
    """Makes the first pass over files, and stops after ``bytes_max`` bytes.

    Bad files are not reported here. The second pass reports them when it reaches them. With ``skips_rows``, the same
    applies to bad lines.
    """
    ignore = bad_lines.ignore if skips_rows else None
    findings = file_format.no_findings()
    is_complete = True
    rows = 0
    for open_file in files:
        try:
            for chunk in file_format.chunks(open_file, is_first_pass=True, warns=True):
                if bytes_max <= 0:
                    return Inferred(findings, False)
                for found in bad_lines.results(chunk, methodcaller("examine", findings), ignore):
                    findings = findings.merged(found)
                bytes_max -= len(chunk.data)
                rows += _estimate_rows(chunk.data)
        except (ValueError, OSError, EOFError, pa.ArrowException):
            is_complete = False
    return Inferred(findings, is_complete, rows)


def _estimate_rows(text: bytes) -> int:
    """Counts the lines in a sample of a chunk, or in JSON the lines that begin an object."""
    start = max(0, (len(text) - _SAMPLE_BYTES) // 2)
    sample = text[start : start + _SAMPLE_BYTES]
    is_json = text[:64].lstrip().startswith((b"{", b"["))
    return round(sample.count(b"\n{" if is_json else b"\n") * len(text) / max(1, len(sample)))


def read(
    file_format: Format[F],
    inferred: Inferred[F],
    open_file: Opener,
    names: Collection[str] | None = None,
    skip: bad_lines.Handler | None = None,
) -> Iterator[Block]:
    """Makes the second pass over a file. If ``names`` is given, other columns may be left out.

    Raises ValueError for rows that the first pass has not seen and that need another schema. ``skip`` receives the rows
    that cannot be parsed. Without ``skip``, they are an error too.
    """
    findings = inferred.findings
    schema = inferred.findings.schema()
    for chunk in file_format.chunks(open_file, is_first_pass=False, warns=not inferred.is_complete):
        if not inferred.is_complete:
            ignore = None if skip is None else bad_lines.ignore
            for found in bad_lines.results(chunk, methodcaller("examine", findings), ignore):
                findings = findings.merged(found)
            _check_unchanged(schema, findings.schema())
        yield from bad_lines.results(chunk, methodcaller("parse", findings, names), skip)


def _check_unchanged(schema: pa.Schema, needed: pa.Schema) -> None:
    for field in needed:
        if field.name not in schema.names or schema.field(field.name).type != field.type:
            before = f"is {schema.field(field.name).type}" if field.name in schema.names else "is missing"
            raise ValueError(
                f"column {field.name!r} needs the type {field.type}, but {before} in the rows that gave the schema: "
                "raise infer_bytes, leave it out, or give the type of the column"
            )


@dataclass(slots=True)
class _FirstPass(Generic[F]):
    """The state that a source shares with its pruned and filtered copies. ``schema`` includes the path columns."""

    inferred: Inferred[F] | None = None
    schema: pa.Schema | None = None


class InferredSource(Source, Generic[F]):
    """Files whose schema is inferred in the first run and then kept."""

    def __init__(self, name: str, files: Files, file_format: Format[F], infer_bytes: int | None) -> None:
        self.name = name
        self._files = files
        self._format = file_format
        self._infer_bytes = infer_bytes
        self.varies = files.order_varies
        self._first: _FirstPass[F] = _FirstPass()
        self._names: frozenset[str] | None = None
        self._condition: Condition | None = None

    def prepare(self, run: Run, compute: Compute) -> None:
        # An incomplete pass is repeated, because a file that was bad may have become readable.
        if self._first.inferred is None or not (self._first.inferred.is_complete or self._infer_bytes):
            inferred = self._infer(run, compute)
            for doubt in inferred.findings.doubts():
                warnings.warn(doubt, stacklevel=1)
            self._first.schema = self._files.with_constant_fields(inferred.findings.schema())
            self._first.inferred = inferred

    def _infer(self, run: Run, compute: Compute) -> Inferred[F]:
        files = [self._opener(file) for file in self._files.found]
        limits = self._infer_bytes or math.inf, bool(run.bad_rows.limit)
        if len(files) <= _LOCAL_FILES_MAX and sum(file.size for file in self._files.found) <= _LOCAL_BYTES_MAX:
            inferred = infer(self._format, files, *limits)
            # An incomplete pass may mean that only the workers can open a file.
            if inferred.is_complete or self._infer_bytes:
                return inferred
        bounds = tables.even_bounds(len(files), 1 if self._infer_bytes else min(len(files), 4 * run.widest))
        work = [
            [Work(partial(_infer_task, self._format, files[start:stop], *limits))] for start, stop in pairwise(bounds)
        ]
        parts = run_stage(run, f"{self.name}: infer types", work, (), compute)
        results: list[Inferred[F]] = [columns.to_list(part.load().column(0))[0] for part in parts]
        return reduce(Inferred.merged, results, Inferred(self._format.no_findings(), len(results) == len(work)))

    def _opener(self, file: File) -> Opener:
        return Opener(file, self._files.stream_args)

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        inferred, schema = self._first.inferred, self._first.schema
        assert inferred is not None and schema is not None  # A run calls prepare first.
        narrow = self._narrow(schema)
        files = self._files.in_order()
        if self._condition is not None and inferred.is_complete:
            stored = set(inferred.findings.schema().names)
            files = [f for f in files if path_may_match(self._condition, schema, self._files.constants(f), stored)]
            if not files:
                return [(Work(partial(_no_rows, narrow), 0), 0)]
        read_file = partial(_read_task, self.name, self._format, inferred, narrow)
        return [(Work(partial(read_file, self._opener(f), self._files.constants(f))), f.size) for f in files]

    def _narrow(self, schema: pa.Schema) -> pa.Schema:
        """Returns the columns to read.

        If a name is unknown, it returns all columns, so that the error can list them.
        """
        if self._names is None or not self._names.issubset(schema.names):
            return schema
        return pa.schema([field for field in schema if field.name in self._names] or list(schema)[:1])

    def schema(self) -> pa.Schema | None:
        inferred, schema = self._first.inferred, self._first.schema
        return self._narrow(schema) if inferred and inferred.is_complete and schema else None

    def total(self) -> Total | None:
        inferred = self._first.inferred
        return Total(inferred.rows, True) if inferred and inferred.is_complete and inferred.rows else None

    def pruned(self, names: Sequence[str]) -> Source:
        # This source does not implement `narrowed`, so only the optimizer drops its columns. A checkpoint may take its
        # ids from a column that the program drops.
        narrow = copy.copy(self)
        narrow._names = frozenset(names)
        return narrow

    def filtered(self, condition: Condition) -> Source:
        if not self._files.has_constant_for(condition):
            return self
        filtered = copy.copy(self)
        filtered._condition = all_of(self._condition, condition)
        return filtered

    def definition(self) -> Definition:
        return Definition(self._files, (self._format, self._infer_bytes))

    def paths(self) -> list[str]:
        return [file.path for file in self._files.found]


def _infer_task(file_format: Format[F], files: Sequence[Opener], bytes_max: float, skips_rows: bool) -> Iterator[Block]:
    yield tables.table({"inferred": columns.pickled([infer(file_format, files, bytes_max, skips_rows)])})


def _no_rows(schema: pa.Schema) -> Iterator[Block]:
    yield tables.empty(schema)


def _read_task(
    operator: str,
    file_format: Format[F],
    inferred: Inferred[F],
    schema: pa.Schema,
    open_file: Opener,
    constants: Mapping[str, object],
) -> Iterator[Block]:
    names = set(schema.names)
    skipper = bad_rows.reading.get()
    skip = None if skipper is None else partial(bad_lines.report, skipper, operator, open_file.file.path)
    with reading(open_file.file.path):
        for block in read(file_format, inferred, open_file, names, skip):
            for name, value in constants.items():
                if name in names:
                    block = tables.with_column(block, name, _filled(block, name, value, schema.field(name).type))
            yield unify.conform(block, schema)


def _filled(block: Block, name: str, value: object, kind: pa.DataType) -> columns.Column:
    """Returns a column that a path gives. Where the file has a value in a column of that name, that value is kept."""
    if name == "path" or name not in block.column_names or block[name].null_count == len(block):
        return unify.convert(name, pa.repeat(value, len(block)), kind)
    return (
        block[name].fill_null(unify.convert(name, pa.repeat(value, 1), kind)[0])
        if block[name].null_count
        else block[name]
    )
