"""Reading Parquet, a row group at a time."""

from __future__ import annotations

import contextlib
import copy
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from mobula._library_api.storage import Attempts
from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Definition, Source
from mobula.data._io.files import Files, reading, with_constants
from mobula.data._io.parquet_footers import Footer, Footers, read_metadata, widened, with_tensors
from mobula.data._io.paths import File
from mobula.data._lazy import np, pa
from mobula.data._progress.tracker import Total


def _batches(
    file: File, groups: list[int], batch_rows: int, needed: Sequence[str], metadata: Any = None
) -> Iterator[pa.RecordBatch]:
    """Yields the rows of some row groups.

    After a transient error it reads them again, and skips the rows that it has yielded.
    """
    import pyarrow.parquet as pq

    attempts = Attempts(file.path, file.store.retried)
    yielded = 0
    while True:
        try:
            with file.store.open_once(file.path_here(), seekable=True) as stream:
                reader = pq.ParquetFile(
                    stream, metadata=metadata, buffer_size=1 << 20, pre_buffer=not file.store.is_local
                )
                present = reader.schema_arrow.names
                seen = 0
                for batch in reader.iter_batches(
                    batch_rows, groups, [name for name in present if name in needed] or present[:1], use_threads=False
                ):
                    if (seen := seen + len(batch)) > yielded:
                        yield batch.slice(len(batch) - (seen - yielded))
                        attempts.failures = 0
                        yielded = seen
            return
        except Exception as error:  # A file system that is written in Python raises the errors of its own client.
            if not attempts.pause(error):
                raise


@dataclass(frozen=True, slots=True)
class _Reader:
    """Gives the rows of any of the files with the columns of all."""

    schema: pa.Schema
    names: Sequence[str]
    condition: Any  # an Expression of Arrow, or None

    def read(
        self, file: File, constants: Mapping[str, object], groups: list[int], batch_rows: int, metadata: Any = None
    ) -> Iterator[Block]:
        needed = self.names if self.condition is None else self.schema.names
        schema = pa.schema(map(self.schema.field, needed))
        with reading(file.path):
            for batch in _batches(file, groups, batch_rows, needed, metadata):
                block = with_constants(with_tensors(pa.Table.from_batches([batch])), constants)
                block = unify.conform(block, schema)
                yield block if self.condition is None else block.filter(self.condition).select(self.names)


@dataclass(frozen=True, slots=True)
class _WholeFileReader:
    """Reads a file whose footer the driver has not seen.

    If there is a ``sample``, the reader has only the columns and types of those files.
    """

    reader: _Reader
    sample: Sequence[File]
    has_all_columns: bool
    block_bytes: int

    def read(self, file: File, constants: Mapping[str, object]) -> Iterator[Block]:
        reader = self.reader
        (schema, metadata) = read_metadata(file)
        if self.sample:
            wider = widened(reader.schema, self.sample, file, schema, constants)
            reader = replace(reader, schema=wider, names=wider.names if self.has_all_columns else reader.names)
        if groups := Footer.of(schema, metadata).groups:
            yield from reader.read(
                file, constants, list(range(len(groups))), _batch_rows(groups, self.block_bytes), metadata
            )


def _batch_rows(groups: Sequence[tuple[int, int]], block_bytes: int) -> int:
    rows = sum(rows for rows, _ in groups)
    size = sum(size for _, size in groups)
    return max(1, math.ceil(rows / max(1, round(size / block_bytes))))


def tensors_from_bytes(layouts: Mapping[str, tuple[Any, tuple[int, ...]]], block: Block) -> Block:
    """Converts columns whose values are the bytes of arrays. ``layouts`` has the type and the shape for each."""
    for name, (kind, shape) in layouts.items():
        dtype = kind.to_pandas_dtype() if isinstance(kind, pa.DataType) else kind
        arrays = [
            None if raw is None else np.frombuffer(raw, dtype).reshape(shape) for raw in columns.to_list(block[name])
        ]
        block = tables.with_column(block, name, columns.to_arrow(arrays))
    return block


class ParquetSource(Source):
    """Parquet files.

    Of many remote files, a run needs only a sample of the footers if the program has named its columns. A run over all
    columns, the row count and the schema need every footer.
    """

    name = "ReadParquet"

    def __init__(self, files: Files, names: Sequence[str] | None, condition: Any, schema: pa.Schema | None) -> None:
        import mobula.data._blocks.extensions  # noqa: F401  # for Arrow to know ragged tensors

        self._files = files
        self.varies = files.order_varies
        self._footers = Footers(files, schema)
        self._condition = condition
        self._check_columns(names or ())
        if names and "path" in files.constants(files.found[0]) and "path" not in names:
            names = [*names, "path"]
        self._names = names
        if condition is not None and not self._footers.is_complete:
            try:
                pa.Table.from_batches([], self._footers.schema).filter(condition)
            except pa.ArrowException:  # The condition may need a column that only other files have.
                self._footers.complete()

    def _check_columns(self, names: Sequence[str]) -> None:
        if not set(names) <= set(self._footers.schema.names):
            self._footers.complete()
        tables.check_columns(self._footers.schema.names, names)

    def _reader(self) -> _Reader:
        return _Reader(self._footers.schema, self._names or self._footers.schema.names, self._condition)

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        # The choice does not depend on which footers are known, so that count() changes no block of a later run.
        if self._footers.sample and tasks <= len(self._files.found):
            return self._whole_files(block_bytes)
        self._footers.complete()
        reader = self._reader()
        files = self._files.in_order()
        pieces = []
        footers = self._footers.of(files)
        total = sum(size for footer in footers for _, size in footer.groups)
        for file, (_, groups) in zip(files, footers, strict=True):
            constants = self._files.constants(file)
            # Small row groups are read together, since each piece reads the footer again.
            step = (
                math.ceil(len(groups) * min(block_bytes, total / tasks) / max(1, sum(size for _, size in groups))) or 1
            )
            for start in range(0, len(groups), step):
                some = groups[start : start + step]
                rows, size = (sum(each) for each in zip(*some, strict=True))
                read = partial(
                    reader.read, file, constants, list(range(start, start + len(some))), _batch_rows(some, block_bytes)
                )
                pieces.append((Work(read, rows if self._condition is None else None), size))
        return pieces

    def _whole_files(self, block_bytes: int) -> list[tuple[Work, int]]:
        footers = self._footers
        sample = footers.sample
        if not self._names and not footers.given:
            # Every row needs the columns of all files. A file that is corrupt or has a conflicting type fails the run
            # only when it is read, which a run with a limit may never do.
            with contextlib.suppress(ValueError):
                footers.complete()
        growth = sum(size for footer in footers.of(sample) for _, size in footer.groups) / sum(
            file.size for file in sample
        )
        reader = _WholeFileReader(
            self._reader(), [] if footers.is_complete or footers.given else sample, not self._names, block_bytes
        )
        return [
            (Work(partial(reader.read, file, self._files.constants(file))), round(file.size * growth))
            for file in self._files.in_order()
        ]

    def total(self) -> Total | None:
        return Total(rows) if self._footers.is_complete and (rows := self.rows()) is not None else None

    def rows(self) -> int | None:
        if self._condition is not None:
            return None
        self._footers.complete()
        return sum(rows for footer in self._footers.of(self._files.found) for rows, _ in footer.groups)

    def schema(self) -> pa.Schema:
        if not self._footers.given:
            self._footers.complete()
        return pa.schema(map(self._footers.schema.field, self._reader().names))

    def narrowed(self, names: Sequence[str]) -> Source:
        if self._names:
            tables.check_columns(self._names, names)
        self._check_columns(names)
        narrow = copy.copy(self)
        narrow._names = list(dict.fromkeys(names)) or self._reader().names[:1]
        return narrow

    def definition(self) -> Definition:
        self._footers.complete()
        return Definition(self._files, self._reader())

    def paths(self) -> list[str]:
        return [file.path for file in self._files.found]
