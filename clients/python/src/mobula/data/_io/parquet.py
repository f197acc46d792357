"""Reading Parquet, a row group at a time."""

from __future__ import annotations

import copy
import json
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

from mobula._storage.retries import Attempts
from mobula._storage.store import at_once
from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Definition, Source
from mobula.data._io.files import Files, reading, with_constants
from mobula.data._io.paths import File
from mobula.data._lazy import np, pa

_SIZE_NEEDS_A_REQUEST = ("abfs", "gcs", "s3")
"""These file systems of Arrow ask for the size of a file when they open it."""


class _Footer(NamedTuple):
    schema: pa.Schema
    groups: list[tuple[int, int]]  # rows and bytes of each row group


def _read_footer(file: File) -> tuple[pa.Schema, Any]:
    """Returns the schema of a file, and its FileMetaData."""
    import pyarrow.parquet as pq

    def attempt() -> tuple[pa.Schema, Any]:
        if file.store.filesystem.type_name in _SIZE_NEEDS_A_REQUEST:
            from pyarrow.dataset import ParquetFileFormat

            # Only a fragment accepts the size that the listing has returned. The schema must come from the reader that reads the rows.
            metadata = ParquetFileFormat().make_fragment(file.path, file.store.filesystem, file_size=file.size).metadata
            return pq.ParquetFile(pa.BufferReader(b""), metadata=metadata).schema_arrow, metadata
        with file.store.open_once(file.path_here(), seekable=True) as stream:
            reader = pq.ParquetFile(stream)
            return reader.schema_arrow, reader.metadata

    with reading(file.path):
        return file.store.retry(attempt, file.path)


def _footer(file: File) -> _Footer:
    schema, metadata = _read_footer(file)
    groups = [metadata.row_group(at) for at in range(metadata.num_row_groups)]
    # The size in the footer is that of encoded values, which for repeated ones is next to nothing.
    return _Footer(schema, [(g.num_rows, max(g.total_byte_size, 8 * g.num_rows * g.num_columns)) for g in groups])


def _batches(file: File, groups: list[int], batch_rows: int, needed: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Yields the rows of some row groups. After a transient error it reads them again, and skips the rows that it has yielded."""
    import pyarrow.parquet as pq

    attempts, yielded = Attempts(file.path, file.store.retried), 0
    while True:
        try:
            with file.store.open_once(file.path_here(), seekable=True) as stream:
                reader = pq.ParquetFile(stream, buffer_size=1 << 20, pre_buffer=not file.store.is_local)
                present, seen = reader.schema_arrow.names, 0
                for batch in reader.iter_batches(batch_rows, groups, [name for name in present if name in needed] or present[:1], use_threads=False):
                    if (seen := seen + len(batch)) > yielded:
                        yield batch.slice(len(batch) - (seen - yielded))
                        attempts.failures, yielded = 0, seen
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

    def read(self, file: File, constants: Mapping[str, object], groups: list[int], batch_rows: int) -> Iterator[Block]:
        needed = self.names if self.condition is None else self.schema.names
        schema = pa.schema(map(self.schema.field, needed))
        with reading(file.path):
            for batch in _batches(file, groups, batch_rows, needed):
                block = with_constants(_with_tensors(pa.Table.from_batches([batch])), constants)
                block = unify.conform(block, schema)
                yield block if self.condition is None else block.filter(self.condition).select(self.names)


def _with_tensors(block: Block) -> Block:
    """Gives their shape back to tensors that Ray wrote, which Arrow reads as flat lists."""
    for at, field in enumerate(block.schema):
        metadata = field.metadata or {}
        shape = metadata.get(b"ARROW:extension:metadata", b"")
        if metadata.get(b"ARROW:extension:name", b"").startswith(b"ray.data.arrow_tensor") and shape.startswith(b"["):
            kind = pa.fixed_shape_tensor(field.type.value_type, json.loads(shape))
            block = block.set_column(at, field.name, kind.wrap_array(columns.whole(block.column(at)).cast(kind.storage_type)))
    return block


def tensors_from_bytes(layouts: Mapping[str, tuple[Any, tuple[int, ...]]], block: Block) -> Block:
    """Converts columns whose values are the bytes of arrays. ``layouts`` has the type and the shape for each."""
    for name, (kind, shape) in layouts.items():
        dtype = kind.to_pandas_dtype() if isinstance(kind, pa.DataType) else kind
        arrays = [None if raw is None else np.frombuffer(raw, dtype).reshape(shape) for raw in columns.to_list(block[name])]
        block = tables.with_column(block, name, columns.to_arrow(arrays))
    return block


class ParquetSource(Source):
    """Parquet files. Their footers are read at once."""

    name = "ReadParquet"

    def __init__(self, files: Files, names: Sequence[str] | None, condition: object, schema: pa.Schema | None) -> None:
        import mobula.data._blocks.extensions  # noqa: F401  # for Arrow to know ragged tensors

        self._files, self.varies = files, files.order_varies
        footers = dict(zip(self.paths(), at_once(_footer, files.found), strict=True))
        self._groups = {path: footer.groups for path, footer in footers.items()}
        common = self._common_schema({path: schema or footer.schema for path, footer in footers.items()})
        tables.check_columns(common.names, names or ())
        if names and "path" in files.constants(files.found[0]) and "path" not in names:
            names = [*names, "path"]
        self._reader = _Reader(common, names or common.names, condition)

    def _common_schema(self, schemas: Mapping[str, pa.Schema]) -> pa.Schema:
        found: dict[str, list[tuple[File, pa.DataType]]] = {}
        for file in self._files.found:
            for field in with_constants(_with_tensors(pa.Table.from_batches([], schemas[file.path])), self._files.constants(file)).schema:
                found.setdefault(field.name, []).append((file, field.type))
        types = {}
        for name, kinds in found.items():
            try:
                types[name] = _common_type(name, kinds)
            except ValueError:  # The type of a column without values is a guess of its writer.
                types[name] = _common_type(name, [each for each in kinds if _has_values(each[0], name)] or kinds[:1])
        return pa.schema(types)

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        total = sum(size for groups in self._groups.values() for _, size in groups)
        pieces = []
        for file in self._files.in_order():
            groups, constants = self._groups[file.path], self._files.constants(file)
            # Small row groups are read together, since each piece reads the footer again.
            step = math.ceil(len(groups) * min(block_bytes, total / tasks) / max(1, sum(size for _, size in groups))) or 1
            for start in range(0, len(groups), step):
                some = groups[start : start + step]
                rows, size = (sum(each) for each in zip(*some, strict=True))
                batch_rows = max(1, math.ceil(rows / max(1, round(size / block_bytes))))
                read = partial(self._reader.read, file, constants, list(range(start, start + len(some))), batch_rows)
                pieces.append((Work(read, rows if self._reader.condition is None else None), size))
        return pieces

    def rows(self) -> int | None:
        return sum(rows for path in self.paths() for rows, _ in self._groups[path]) if self._reader.condition is None else None

    def schema(self) -> pa.Schema:
        return pa.schema(map(self._reader.schema.field, self._reader.names))

    def narrowed(self, names: Sequence[str]) -> Source:
        tables.check_columns(self._reader.names, names)
        narrow = copy.copy(self)
        narrow._reader = replace(self._reader, names=list(dict.fromkeys(names)) or self._reader.names[:1])
        return narrow

    def definition(self) -> Definition:
        return Definition(self._files, self._reader)

    def paths(self) -> list[str]:
        return [file.path for file in self._files.found]


def _has_values(file: File, name: str) -> bool:
    """Reports whether a column of a file may have a value, by the statistics in its footer."""
    _, footer = _read_footer(file)
    leaves = [at for at in range(footer.num_columns) if footer.schema.column(at).path == name]
    chunks = [footer.row_group(group).column(at) for group in range(footer.num_row_groups) for at in leaves]
    return not leaves or any(chunk.num_values and (not chunk.is_stats_set or chunk.statistics.null_count != chunk.num_values) for chunk in chunks)


def _common_type(name: str, kinds: Sequence[tuple[File, pa.DataType]]) -> pa.DataType:
    """Returns the type of a column for its types in files. Raises ValueError, which names a file, if there is none."""
    known = pa.schema([])
    for file, kind in kinds:
        if known.types != [kind]:
            try:
                known = unify.common_schema([known, pa.schema({name: kind})])
            except ValueError:
                raise ValueError(f"column {name!r} is {kind} in {file.path}, but {known.types[0]} in the files before it: give a schema") from None
    return known.types[0]
