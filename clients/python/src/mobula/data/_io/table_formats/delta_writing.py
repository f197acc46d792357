"""Writing a Delta Lake table.

Usually the tasks write the table's Parquet files, and the driver adds them to the log. This method cannot check
constraints, compute generated columns, or change the schema in the same commit as an append. In those cases the tasks'
files are temporary, and the driver passes their rows to deltalake's writer.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import math
import time
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple
from urllib.parse import quote

from mobula._library_api.storage import redact
from mobula.data._blocks import tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._engine.task import TaskContext
from mobula.data._io.paths import NULL_FOLDER
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.sink import Writer
from mobula.data._lazy import pa, pc

_FILE_BYTES = 128 << 20
"""A task buffers about this many bytes of rows before it writes their files."""
_COLUMNS_WITH_STATISTICS = 32
_TEXT_BOUND_MAX = 64
_PLAIN_FEATURES = frozenset({"appendOnly", "invariants", "timestampNtz", "deletionVectors"})
"""The table features that need no support from a writer that only adds files, unless the schema has invariants."""


class WrittenFile(NamedTuple):
    """A Parquet file, with its path within the table, and its partition values and statistics as the log has them."""

    path: str
    size: int
    partition: dict[str, str | None]
    statistics: str


class DeltaTransaction:
    """Creates a table, replaces its rows, or adds rows to it. ``labels`` name and describe a new table."""

    def __init__(
        self,
        folder: DeltaFolder,
        mode: SaveMode,
        partition_by: Sequence[str] | None,
        adds_columns: bool,
        labels: Mapping[str, Any],
    ) -> None:
        from deltalake import DeltaTable

        self._folder = folder
        self._mode = mode
        self._adds_columns = adds_columns
        self._labels = labels
        self._table: Any = folder.table() if DeltaTable.is_deltatable(folder.uri, folder.storage_options) else None
        self._partition_by = list(self._table.metadata().partition_columns if self._table else partition_by or ())
        if partition_by and list(partition_by) != self._partition_by:
            raise ValueError(
                f"the table at {redact(folder.uri)} is partitioned by {self._partition_by}, "
                f"which a write cannot change to {list(partition_by)}"
            )
        self._schema = pa.schema([])
        self._is_direct = True

    def begin(self, schema: pa.Schema) -> Writer[list[WrittenFile]]:
        """Chooses the schema of the table, and whether the tasks' files are added directly or copied."""
        import deltalake

        old = pa.schema(self._table.schema().to_arrow() if self._table else [])
        given = schemas.in_common_types(schema)
        if self._mode == SaveMode.APPEND or not given:
            wanted = schemas.extended(old, given)
        else:  # A column without values keeps its type.
            wanted = pa.schema(old.field(f.name) if f.type == pa.null() and f.name in old.names else f for f in given)
        if not wanted:
            raise ValueError("the dataset has no rows and no columns, so it cannot create a table")
        if self._table and self._mode == SaveMode.APPEND and wanted != old and not self._adds_columns:
            changed = [field.name for field in wanted if field not in list(old)]
            raise ValueError(f'the table lacks columns or fields of {changed}: give schema_mode="merge" to add them')
        schemas.check_typed(wanted)
        tables.check_columns(given.names or wanted.names, self._partition_by)
        if len(self._partition_by) == len(wanted):
            raise ValueError("a table needs a column by which it is not partitioned")
        self._schema = pa.schema(deltalake.Schema.from_arrow(wanted).to_arrow())
        self._is_direct = self._table is None or self._takes_files(self._table, old)
        if self._is_direct:
            return _FileWriter(self._folder, self._schema, self._partition_by, "")
        if self._mode == SaveMode.APPEND and given:  # deltalake computes the generated columns that the rows lack.
            self._schema = pa.schema(f for f in self._schema if f.name in given.names or not _is_generated(f))
        return _FileWriter(self._folder, self._schema, [], f"_staged-{uuid.uuid4()}/")

    def _takes_files(self, table: Any, old: pa.Schema) -> bool:
        """Reports whether it is enough to add files with the chosen schema to the log of an existing table."""
        protocol = table.protocol()
        features = set(protocol.writer_features or ())
        if protocol.min_writer_version not in (1, 2, 7) or not features <= _PLAIN_FEATURES:
            return False
        if "delta.invariants" in table.schema().to_json():
            return False
        if self._mode == SaveMode.APPEND:
            return bool(self._schema == old)
        return "timestampNtz" in features or not any(map(_has_naive_times, self._schema.types))

    def commit(self, written: list[list[WrittenFile]]) -> None:
        """Commits the rows as one version."""
        files = [file for each in written for file in each]
        if self._table and self._mode == SaveMode.APPEND and not files:
            return
        if self._is_direct:
            self._add(files)
            return
        try:
            self._copy(files)
        finally:
            for file in files:
                with contextlib.suppress(OSError):
                    self._folder.delete(file.path)

    def _retries(self) -> Any:
        """Returns the commit's properties.

        An overwrite is not retried, as it would keep rows that others have added.
        """
        from deltalake import CommitProperties

        return CommitProperties(max_commit_retries=0) if self._mode == SaveMode.OVERWRITE else None

    def _add(self, files: Sequence[WrittenFile]) -> None:
        import deltalake
        from deltalake.transaction import AddAction, create_table_with_add_actions

        now = time.time_ns() // 1_000_000
        actions = [AddAction(file.path, file.size, file.partition, now, True, file.statistics) for file in files]
        if self._table:
            schema = self._table.schema() if self._mode == SaveMode.APPEND else self._schema
            self._table.create_write_transaction(
                actions, self._mode.value, schema, self._partition_by, commit_properties=self._retries()
            )
        else:
            create_table_with_add_actions(
                self._folder.uri,
                deltalake.Schema.from_arrow(self._schema),
                actions,
                partition_by=self._partition_by,
                storage_options=self._folder.storage_options,
                **self._labels,
            )

    def _copy(self, files: Sequence[WrittenFile]) -> None:
        import pyarrow.parquet as pq
        from deltalake import write_deltalake

        def batches() -> Iterator[pa.RecordBatch]:
            for file in files:
                with self._folder.open(file.path) as stream:
                    for batch in pq.ParquetFile(stream, pre_buffer=False).iter_batches(use_threads=False):
                        yield batch.cast(self._schema)

        rows = pa.RecordBatchReader.from_batches(self._schema, batches())
        if self._mode == SaveMode.OVERWRITE:
            write_deltalake(
                self._table, rows, mode="overwrite", schema_mode="overwrite", commit_properties=self._retries()
            )
        else:
            old = list(pa.schema(self._table.schema().to_arrow()))
            grows = any(field not in old for field in self._schema)
            write_deltalake(self._table, rows, mode="append", schema_mode="merge" if grows else None)


def _is_generated(field: pa.Field) -> bool:
    return b"delta.generationExpression" in (field.metadata or {})


def _has_naive_times(kind: pa.DataType) -> bool:
    if pa.types.is_timestamp(kind):
        return kind.tz is None
    return any(_has_naive_times(kind.field(at).type) for at in range(kind.num_fields))


@dataclass(frozen=True, slots=True)
class _FileWriter:
    """Writes the Parquet files of a task. Their paths begin with ``prefix``."""

    folder: DeltaFolder
    schema: pa.Schema
    partition_by: Sequence[str]
    prefix: str

    def __call__(self, blocks: Iterable[Block], context: TaskContext) -> list[WrittenFile]:
        written: list[WrittenFile] = []
        for block in tables.by_bytes((tables.detached(schemas.fitted(b, self.schema)) for b in blocks), _FILE_BYTES):
            for rows in Groups(block, self.partition_by).each(block) if self.partition_by else [block]:
                # A reader sorts the files of one commit by these numbers.
                written.append(
                    self._write(rows, f"part-{context.task_idx:06}-{len(written):06}-{uuid.uuid4()}.parquet")
                )
        return written

    def _write(self, rows: Block, name: str) -> WrittenFile:
        import pyarrow.parquet as pq

        partition = {column: _partition_value(column, rows[column][0].as_py()) for column in self.partition_by}
        folders = "".join(
            f"{quote(column, safe='')}={NULL_FOLDER if value is None else quote(value, safe='')}/"
            for column, value in partition.items()
        )
        path = f"{self.prefix}{folders}{name}"
        rows = rows.drop_columns(list(partition))
        with self.folder.create(path) as stream:
            pq.write_table(rows, stream)
            size = stream.tell()
        return WrittenFile(path, size, partition, _statistics(rows))


def _partition_value(column: str, value: object) -> str | None:
    """Returns a partition value in the form that the log stores."""
    if value == "" or isinstance(value, bytes | float | list | dict):
        raise ValueError(
            f"column {column!r} has the value {value!r}, but a partition needs an integer, a decimal, a boolean, "
            "a date, a time, a text that is not empty, or null"
        )
    if isinstance(value, datetime.datetime):
        return value.replace(tzinfo=None).isoformat(" ", "microseconds")
    if isinstance(value, bool):
        return str(value).lower()
    return None if value is None else format(value, "f" if hasattr(value, "as_tuple") else "")


def _statistics(rows: Block) -> str:
    """Returns the statistics by which readers skip a file."""
    nulls, lowest, highest = {}, {}, {}
    for name in rows.column_names[:_COLUMNS_WITH_STATISTICS]:
        if not pa.types.is_nested(rows[name].type):
            nulls[name] = rows[name].null_count
            if bounds := _bounds(rows[name]):
                lowest[name], highest[name] = bounds
    return json.dumps({"numRecords": len(rows), "minValues": lowest, "maxValues": highest, "nullCount": nulls})


def _bounds(values: Column) -> Sequence[object]:
    """Returns the lowest and the highest value in their JSON form, or nothing if readers could not rely on them."""
    kind = values.type
    if values.null_count == len(values):
        return ()
    if pa.types.is_timestamp(kind) or pa.types.is_date(kind):
        return _time_bounds(values)
    is_float = pa.types.is_floating(kind)
    if not (is_float or pa.types.is_integer(kind) or pa.types.is_string(kind)):
        return ()
    bounds = list(pc.min_max(values).as_py().values())
    if is_float and (pc.any(pc.is_nan(values)).as_py() or not all(map(math.isfinite, bounds))):
        return ()
    return () if any(isinstance(each, str) and len(each) > _TEXT_BOUND_MAX for each in bounds) else bounds


def _time_bounds(values: Column) -> Sequence[str]:
    try:
        low, high = pc.min_max(values).as_py().values()
        if pa.types.is_date(values.type):
            return low.isoformat(), high.isoformat()
        high += datetime.timedelta(microseconds=999)  # The log has milliseconds.
    except (OverflowError, ValueError):
        return ()
    zone = "Z" if values.type.tz else ""
    return [each.replace(tzinfo=None).isoformat("T", "milliseconds") + zone for each in (low, high)]
