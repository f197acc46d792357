"""Reading Parquet, a row group at a time."""

from __future__ import annotations

import contextlib
import copy
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Condition, all_of, restricted
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Definition, Source
from mobula.data._io import arrow_filters
from mobula.data._io.files import Files, reading, with_constants
from mobula.data._io.parquet_batches import RowGroups
from mobula.data._io.parquet_footers import (
    Footer,
    Footers,
    Group,
    read_metadata,
    widened,
    with_object_types,
    with_tensors,
)
from mobula.data._io.parquet_skipping import Skipper
from mobula.data._io.parquet_statistics import matching_groups
from mobula.data._io.paths import File
from mobula.data._lazy import np, pa
from mobula.data._progress.tracker import Total


@dataclass(frozen=True, slots=True)
class _Reader:
    """Reads the rows of any one file, with the columns of all files.

    Stored checkpoints have a digest of this class's name and fields, so those must not change.
    """

    schema: pa.Schema
    names: Sequence[str]
    condition: Any  # An Expression of Arrow, or None.

    def needed(self) -> Sequence[str]:
        """Returns the columns that must be read."""
        if self.condition is None:
            return self.names
        used = arrow_filters.analyze(self.condition).columns
        return [name for name in self.schema.names if used is None or name in used or name in self.names]

    def read(self, groups: RowGroups, constants: Mapping[str, object]) -> Iterator[Block]:
        schema = pa.schema(map(self.schema.field, self.needed()))
        constants = {name: value for name, value in constants.items() if name in schema.names}
        with reading(groups.file.path):
            for batch in groups.batches(schema.names):
                block = with_constants(with_tensors(pa.Table.from_batches([batch])), constants)
                yield self._filtered(unify.conform(block, _with_dictionaries(schema, block, groups.encoded)))

    def no_rows(self) -> Iterator[Block]:
        """Yields an empty block, so that later operators know the columns when all rows are skipped."""
        yield self._filtered(tables.empty(pa.schema(map(self.schema.field, self.needed()))))

    def _filtered(self, block: Block) -> Block:
        if self.condition is None:
            return block
        return tables.where(block, arrow_filters.fitted(self.condition, block.schema)).select(self.names)


def _with_dictionaries(schema: pa.Schema, block: Block, encoded: Sequence[str]) -> pa.Schema:
    """Returns the schema with dictionary types for the ``encoded`` columns that are dictionaries in the block."""
    for field in map(schema.field, set(encoded).intersection(schema.names, block.column_names)):
        if (kind := block[field.name].type) == pa.dictionary(pa.int32(), field.type):
            schema = schema.set(schema.get_field_index(field.name), field.with_type(kind))
    return schema


@dataclass(frozen=True, slots=True)
class _WholeFileReader:
    """Reads a file whose footer the driver has not seen.

    If there is a ``sample``, ``reader`` knows only the columns and types of the sampled files.
    """

    reader: _Reader
    sample: Sequence[File]
    has_all_columns: bool
    block_bytes: int
    int96_unit: str | None
    condition: Condition | None
    loads_pickles: bool

    def read(self, file: File, constants: Mapping[str, object]) -> Iterator[Block]:
        reader = self.reader
        (schema, metadata) = read_metadata(file, self.int96_unit)
        if self.loads_pickles:
            schema = with_object_types(schema)
        if self.sample:
            wider = widened(reader.schema, self.sample, file, schema, constants)
            reader = replace(reader, schema=wider, names=wider.names if self.has_all_columns else reader.names)
        groups = Footer.of(schema, metadata).groups
        if self.condition is not None:
            groups = [groups[at] for at in matching_groups(self.condition, reader.schema, constants, schema, metadata)]
            if not groups:
                yield from reader.no_rows()
        for some in _runs(groups, self.block_bytes):
            chosen = _row_groups(file, some, self.block_bytes, self.int96_unit)
            yield from reader.read(chosen._replace(metadata=metadata), constants)


def _size(groups: Sequence[Group]) -> int:
    return sum(group.size for group in groups)


def _runs(groups: Sequence[Group], size: float) -> list[Sequence[Group]]:
    """Divides row groups into consecutive runs of about ``size`` bytes."""
    step = math.ceil(len(groups) * size / max(1, _size(groups))) or 1
    return [groups[start : start + step] for start in range(0, len(groups), step)]


def _row_groups(file: File, groups: Sequence[Group], block_bytes: int, int96_unit: str | None) -> RowGroups:
    # The batch length is based on all columns, because the size estimate for a single column can be far too low.
    batch_rows = math.ceil(sum(group.rows for group in groups) / max(1, round(_size(groups) / block_bytes)))
    return RowGroups(file, [group.number for group in groups], max(1, batch_rows), int96_unit)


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
    """Parquet files. ``expression`` is an Arrow filter, or None.

    If there are many remote files and the program has named its columns, a run needs only a sample of the footers.
    Every footer is needed for a run over all columns, for the row count, and for the schema.
    """

    name = "ReadParquet"

    def __init__(
        self,
        files: Files,
        names: Sequence[str] | None,
        expression: Any,
        schema: pa.Schema | None,
        int96_unit: str | None = None,
    ) -> None:
        import mobula.data._blocks.extensions  # noqa: F401  # Registers ragged tensors with Arrow.

        self._files = files
        self.varies = files.order_varies
        self._footers = Footers(files, schema, int96_unit)
        self._expression = expression
        self._implied = None if expression is None else arrow_filters.analyze(expression).condition
        self._skipper: Skipper | None = None  # Only a filtered source has one.
        self._encoded: Sequence[str] = ()
        self._check_columns(names or ())
        if names and "path" in files.constants(files.found[0]) and "path" not in names:
            names = [*names, "path"]
        self._names = names
        self._has_named_columns = bool(names)
        if expression is not None and not self._footers.is_complete:
            try:
                tables.where(pa.Table.from_batches([], self._footers.schema), expression)
            except pa.ArrowException:  # The filter may need a column that only other files have.
                self._footers.complete()

    def _check_columns(self, names: Sequence[str]) -> None:
        if not set(names) <= set(self._footers.schema.names):
            self._footers.complete()
        tables.check_columns(self._footers.schema.names, names)

    def _reader(self) -> _Reader:
        return _Reader(self._footers.schema, self._names or self._footers.schema.names, self._expression)

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        # The choice does not depend on which footers are known, so calling count() does not change a later run's
        # blocks.
        is_sampled = bool(self._footers.sample) and tasks <= len(self._files.found)
        if not is_sampled:
            self._footers.complete()
        elif not self._has_named_columns and not self._footers.given:
            # Every row needs the columns of all files. A file that is corrupt or has a conflicting type fails the run
            # only when it is read, which a run with a limit may never do.
            with contextlib.suppress(ValueError):
                self._footers.complete()
        skipper = self._skipper
        if skipper is None and self._implied is not None:
            skipper = Skipper(self._files, self._footers, self._implied)
        files = skipper.files(self._files.in_order()) if skipper else self._files.in_order()
        if is_sampled:
            pieces = self._whole_files(files, block_bytes, skipper.condition if skipper else None)
        else:
            pieces = self._parts_of_files(files, tasks, block_bytes, skipper)
        return [(Work(self._reader().no_rows, 0), 0)] if skipper and not pieces else pieces

    def _parts_of_files(
        self, files: Sequence[File], tasks: int, block_bytes: int, skipper: Skipper | None
    ) -> list[tuple[Work, int]]:
        reader = self._reader()
        footers = self._footers.of(files)
        kept = skipper.groups(files) if skipper else [footer.groups for footer in footers]
        piece_bytes = min(block_bytes, sum(map(_size, kept)) / tasks)
        pieces = []
        for file, footer, groups in zip(files, footers, kept, strict=True):
            constants = self._files.constants(file)
            share = footer.share(reader.names)
            # Small row groups are read together, since each piece reads the footer again.
            for some in _runs(groups, piece_bytes):
                chosen = _row_groups(file, some, block_bytes, self._footers.int96_unit)
                read = partial(reader.read, chosen._replace(encoded=self._encoded), constants)
                rows = sum(group.rows for group in some) if self._expression is None else None
                pieces.append((Work(read, rows), math.ceil(_size(some) * share)))
        return pieces

    def _whole_files(
        self, files: Sequence[File], block_bytes: int, condition: Condition | None
    ) -> list[tuple[Work, int]]:
        footers = self._footers
        sample = footers.sample
        reader = self._reader()
        size = sum(_size(footer.groups) * footer.share(reader.names) for footer in footers.of(sample))
        growth = size / sum(file.size for file in sample)
        whole = _WholeFileReader(
            reader,
            [] if footers.is_complete or footers.given else sample,
            not self._names,
            block_bytes,
            footers.int96_unit,
            condition,
            footers.loads_pickles,
        )
        return [
            (Work(partial(whole.read, file, self._files.constants(file))), round(file.size * growth)) for file in files
        ]

    def total(self) -> Total | None:
        if self._skipper is not None:
            return None if self._expression is not None else self._skipper.total
        return Total(rows) if self._footers.is_complete and (rows := self.rows()) is not None else None

    def rows(self) -> int | None:
        if self._expression is not None or self._skipper is not None:
            return None
        self._footers.complete()
        return sum(group.rows for footer in self._footers.of(self._files.found) for group in footer.groups)

    def schema(self) -> pa.Schema:
        if not self._footers.given:
            self._footers.complete()
        return pa.schema(map(self._footers.schema.field, self._reader().names))

    def column_names(self) -> Sequence[str]:
        return self._names or self.schema().names

    def narrowed(self, names: Sequence[str]) -> Source:
        narrow = self.pruned(names)
        narrow._has_named_columns = True
        return narrow

    def pruned(self, names: Sequence[str]) -> ParquetSource:
        if self._names:
            tables.check_columns(self._names, names)
        self._check_columns(names)
        narrow = copy.copy(self)
        narrow._names = list(dict.fromkeys(names)) or [self._smallest_column()]
        return narrow

    def _smallest_column(self) -> str:
        (footer,) = self._footers.of(self._files.found[:1])
        return min(self._reader().names, key=lambda name: footer.column_bytes.get(name, 0))

    def encoded(self, names: Sequence[str]) -> Source:
        texts = [field.name for field in self._footers.schema if field.type in (pa.string(), pa.large_string())]
        if self._expression is not None or not set(texts).intersection(names):
            return self
        encoded = copy.copy(self)
        encoded._encoded = [name for name in texts if name in names]
        return encoded

    def filtered(self, condition: Condition) -> Source:
        # A filter on a column that the program has left out must fail, whatever the files hold.
        usable = restricted(condition, lambda each: not self._names or each.column in self._names)
        known = self._skipper.condition if self._skipper else self._implied
        if usable is None or (combined := all_of(known, usable)) is None:
            return self
        filtered = copy.copy(self)
        filtered._skipper = Skipper(self._files, self._footers, combined)
        return filtered

    def definition(self) -> Definition:
        self._footers.complete()
        unit = self._footers.int96_unit
        return Definition(self._files, self._reader() if unit is None else (self._reader(), unit))

    def paths(self) -> list[str]:
        return [file.path for file in self._files.found]
