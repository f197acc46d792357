"""Reading a Delta Lake table."""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeAlias
from urllib.parse import unquote

from mobula._library_api.storage import redact
from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison, Condition, restricted
from mobula.data._io.files import FileShuffleConfig, reading
from mobula.data._io.parquet_statistics import matching_groups
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.filters import to_sql
from mobula.data._io.table_formats.source import Piece, TableSource, known_rows
from mobula.data._lazy import pa

_BATCH_BYTES = 16 << 20

PartitionFilters: TypeAlias = list[tuple[str, str, Any]] | list[list[tuple[str, str, Any]]]


class _File(NamedTuple):
    path: str
    size: int
    rows: int | None
    partition: Mapping[str, object]


def needs_scan(table: Any) -> bool:
    """Reports whether the rows of a table differ from those of its Parquet files, so that deltalake must read them."""
    features = set(table.protocol().reader_features or ())
    mapping = table.metadata().configuration.get("delta.columnMapping.mode", "none")
    return mapping != "none" or not features <= {"timestampNtz"}


class DeltaSource(TableSource):
    """A table whose files are read in parallel, in the order in which they were written. deltalake chooses them."""

    name = "ReadDelta"

    def __init__(
        self,
        folder: DeltaFolder,
        table: Any,
        columns: Sequence[str] | None,
        partitions: PartitionFilters | None,
        include_paths: bool,
        shuffle: FileShuffleConfig | None,
    ) -> None:
        schema = pa.schema(table.schema().to_arrow())
        if include_paths:
            schema = pa.schema({**dict(zip(schema.names, schema.types, strict=True)), "path": pa.string()})
            columns = None if columns is None else list(dict.fromkeys([*columns, "path"]))
        super().__init__(schema, columns)
        self._folder = folder
        self._table = table
        self._include_paths = include_paths
        self._files = _files(table)
        if partitions is not None:
            self._files = _chosen(table, self._files, _checked(partitions, table.metadata().partition_columns))
        self._shuffle = shuffle
        self._runs = itertools.count()
        self.varies = shuffle is not None and (shuffle.seed is None or shuffle.reseed_after_execution)

    def _can_pass(self, comparison: Comparison) -> bool:
        return not (self._include_paths and comparison.column == "path")

    def _pieces(self) -> list[Piece]:
        files = self._files
        if self._shuffle is not None:
            run = next(self._runs) if self._shuffle.reseed_after_execution else 0
            seed = None if self._shuffle.seed is None else f"{self._shuffle.seed} {run}"
            files = random.Random(seed).sample(files, len(files))
        return self._pieces_of(files)

    def _pieces_of(self, files: Sequence[_File]) -> list[Piece]:
        if self._condition is not None:
            files = _chosen(self._table, files, to_sql(self._condition, '"'))
        read = partial(_read_file, self._folder, self._schema, self._condition)
        return [
            Piece(partial(read, file.path, self._constants(file)), None if self._condition else file.rows, file.size)
            for file in files
        ]

    def _constants(self, file: _File) -> Mapping[str, object]:
        return {**file.partition, "path": self._full_path(file)} if self._include_paths else file.partition

    def _full_path(self, file: _File) -> str:
        return f"{redact(self._folder.uri).rstrip('/')}/{file.path}"

    def rows(self) -> int | None:
        return known_rows(self._pieces_of(self._files))

    def paths(self) -> list[str]:
        return list(map(self._full_path, self._files))


def _checked(filters: PartitionFilters, partition_columns: Sequence[str]) -> PartitionFilters:
    """Raises ValueError unless the filters name only partition columns.

    For other columns, deltalake would also keep rows that do not match.
    """
    groups: Any = filters if all(isinstance(each, list) for each in filters) else [filters]
    for group in groups or [[]]:
        if not group or not all(isinstance(each, tuple) and len(each) == 3 for each in group):
            raise ValueError(
                f"partition_filters must be a list of (column, operator, value), or a list of those, not {filters!r}"
            )
        if others := [name for name, _, _ in group if name not in partition_columns]:
            raise ValueError(f"{others[0]!r} is not one of the partition columns {partition_columns}: use filter()")
    return filters


def _chosen(table: Any, files: Sequence[_File], predicate: str | PartitionFilters) -> list[_File]:
    """Returns the files that deltalake cannot exclude by their partitions and statistics."""
    kept = set(table.to_pyarrow_dataset(file_pruning_predicate=predicate).files)
    assert kept <= {file.path for file in _files(table)}, "invariant: deltalake names a file in one way"
    return [file for file in files if file.path in kept]


def _files(table: Any) -> list[_File]:
    actions = pa.table(table.get_add_actions())
    wanted = ["path", "size_bytes", "num_records", "modification_time", "partition"]
    rows = actions.select([name for name in wanted if name in actions.column_names]).to_pylist()
    rows.sort(key=lambda row: (row["modification_time"], row["path"].rpartition("/")[2]))
    return [
        _File(unquote(row["path"]), row["size_bytes"], row.get("num_records"), row.get("partition") or {})
        for row in rows
    ]


def _read_file(
    folder: DeltaFolder, schema: pa.Schema, condition: Condition | None, path: str, constants: Mapping[str, object]
) -> Iterator[Block]:
    import pyarrow.parquet as pq

    with reading(f"{redact(folder.uri)}/{path}"), folder.open(path) as stream:
        # Spark stores times as INT96, which can exceed the range of nanoseconds.
        file = pq.ParquetFile(stream, pre_buffer=False, coerce_int96_timestamp_unit="us")
        names = [name for name in file.schema_arrow.names if name in schema.names and name not in constants]
        groups: Sequence[int] = range(file.num_row_groups)
        if condition := condition and restricted(condition, lambda each: each.column in names):
            groups = matching_groups(condition, schema, {}, file.schema_arrow, file.metadata)
        for group in groups:
            stored = file.metadata.row_group(group)
            batch_rows = max(1, stored.num_rows * _BATCH_BYTES // max(_BATCH_BYTES, stored.total_byte_size))
            for batch in file.iter_batches(batch_rows, [group], names, use_threads=False):
                values = dict(zip(batch.schema.names, batch.columns, strict=True))
                for field in schema:
                    if field.name not in values:
                        values[field.name] = pa.repeat(pa.scalar(constants.get(field.name), field.type), len(batch))
                yield tables.table(values)


class DeltaScanSource(TableSource):
    """A table with deletion vectors or mapped columns, which one task reads with the engine of deltalake."""

    name = "ReadDelta"
    repeatable = False

    def __init__(self, folder: DeltaFolder, table: Any, columns: Sequence[str] | None) -> None:
        self._stored = pa.schema(table.schema().to_arrow())
        super().__init__(self._stored, columns)
        self._folder = folder
        self._table = table
        self._version = table.version()
        self._size = sum(pa.table(table.get_add_actions())["size_bytes"].to_pylist())

    def _pieces(self) -> list[Piece]:
        predicate = None
        if self._condition is not None:
            if not self._table.file_uris(file_pruning_predicate=to_sql(self._condition, '"')):
                return []
            passed = restricted(self._condition, self._can_select_rows)
            predicate = None if passed is None else to_sql(passed, '"')
        return [Piece(partial(_scan, self._folder, self._version, self._schema.names, predicate), None, self._size)]

    def _can_select_rows(self, comparison: Comparison) -> bool:
        """Reports whether the engine may apply a portable comparison.

        The engine gives NaN a place among the numbers, so a NaN in a file's statistics could hide the other rows.
        """
        return (
            comparison.value is None
            or not pa.types.is_floating(self._stored.field(comparison.column).type)
            or comparison.column in self._table.metadata().partition_columns
        )

    def paths(self) -> list[str]:
        return [redact(self._folder.uri)]


def _scan(folder: DeltaFolder, version: int, names: list[str], predicate: str | None) -> Iterator[Block]:
    for batch in pa.RecordBatchReader.from_stream(folder.table(version).scan(names, predicate)):
        yield pa.Table.from_batches([batch])
