"""The sinks that append each batch to a Delta Lake or Iceberg table, in one commit with the batch's id."""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Literal, Unpack

from mobula.data._arguments import check_known, column_names
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._io.paths import Path, Places
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.delta_writing import DeltaTransaction
from mobula.data._io.table_formats.iceberg_writing import Change, IcebergTransaction
from mobula.data._io.table_formats.libraries import location, require
from mobula.data._io.table_formats.numbered import AppendNumber
from mobula.data._io.table_formats.sink import TableSink
from mobula.data._streaming.exactly_once import ExactlyOnceSink
from mobula.data._streaming.sink import BatchInfo
from mobula.data._table_writing import existing_iceberg_table

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

    from mobula.data._dataset import Dataset
    from mobula.data._streaming.new_files import Location

_TASK_BYTES = 64 << 20
"""A batch gets one writing task for so many bytes. Otherwise each of its small blocks would become a file."""


def _number(batch: BatchInfo) -> AppendNumber:
    return AppendNumber(f"mobula.stream.{batch.stream_id}", batch.batch_id, batch.check_owner)


def _task_rows(stored: Dataset) -> int:
    return max(1, stored.count() * _TASK_BYTES // max(_TASK_BYTES, stored.size_bytes()))


class DeltaSink(ExactlyOnceSink):
    """Appends each batch of a stream exactly once to a Delta Lake table. The first rows create a missing table.

    It needs the extra ``delta``. [The guide](../libraries/data-stream-sinks.md#delta-lake) has an example.

    Args:
        path: the table's folder or URI.
        partition_by: the columns by which a new table is partitioned. By default there are none.
        storage_options: the settings with which the package deltalake opens the table, such as credentials.
        schema_mode: with "merge", the default, the table gets the columns that it lacks. With "error", such a column
            fails the stream.
        filesystem: if it is given, the tasks open the data files through it instead.
        **options: the resources and the concurrency of the writing tasks. See `ComputeOptions`.
    """

    def __init__(
        self,
        path: Path,
        *,
        partition_by: Sequence[str] | None = None,
        storage_options: Mapping[str, str] | None = None,
        schema_mode: Literal["merge", "error"] = "merge",
        filesystem: FileSystem | None = None,
        **options: Unpack[ComputeOptions],
    ) -> None:
        require("DeltaSink", "deltalake", "delta")
        check_known("DeltaSink", options, ComputeOptions.__annotations__)
        Compute.of("DeltaSink", options, writes=True)
        if schema_mode not in ("merge", "error"):
            raise ValueError(f'schema_mode must be "merge" or "error", not {schema_mode!r}')
        self._folder = DeltaFolder.of(location(path), storage_options, filesystem)
        self._partition_by = column_names("partition_by", partition_by or ())
        self._adds_columns = schema_mode == "merge"
        self._options = options

    def _example_files(self) -> list[Location]:
        if (store := self._folder.store) is None:
            return [f"{self._folder.uri.rstrip('/')}/batch.parquet"]
        return [(store, f"{self._folder.root}/batch.parquet")]

    def _written_id(self, batch: BatchInfo) -> int | None:
        return _number(batch).in_delta(self._folder.latest())

    def _publish(self, stored: Dataset, batch: BatchInfo) -> None:
        transaction = DeltaTransaction(
            self._folder, SaveMode.APPEND, self._partition_by, self._adds_columns, {}, (), _number(batch)
        )
        stored._write_table(TableSink("Delta", SaveMode.APPEND, transaction, _task_rows(stored)), self._options)


class IcebergSink(ExactlyOnceSink):
    """Appends each batch of a stream exactly once to an existing Iceberg table, which gets the columns that it lacks.

    It needs the extra ``iceberg``. [The guide](../libraries/data-stream-sinks.md#iceberg) has an example.

    Args:
        table_identifier: the namespace and the name of the table, such as "shop.sales".
        catalog_kwargs: the arguments of PyIceberg's ``load_catalog``, such as ``{"name": "lake"}``.
        **options: the resources and the concurrency of the writing tasks. See `ComputeOptions`.
    """

    def __init__(
        self,
        table_identifier: str,
        catalog_kwargs: Mapping[str, object] | None = None,
        **options: Unpack[ComputeOptions],
    ) -> None:
        require("IcebergSink", "pyiceberg", "iceberg")
        check_known("IcebergSink", options, ComputeOptions.__annotations__)
        self._compute = Compute.of("IcebergSink", options, writes=True)
        self._options = options
        self._table = existing_iceberg_table("IcebergSink", table_identifier, catalog_kwargs)
        # Streams in several threads may share the sink, so only copies of these tables are refreshed. If a table is
        # refreshed while a commit is prepared, that commit drops the snapshots in between. The catalog stays open as
        # long as _table exists.
        self._latest = self._table

    def _example_files(self) -> list[Location]:
        provider = self._table.location_provider()
        metadata = map(provider.new_metadata_location, ["batch.metadata.json", "batch.avro"])
        paths = [path.removeprefix("file://") for path in (provider.new_data_location("batch.parquet"), *metadata)]
        return [path if "://" in path else Places(None).resolve(path) for path in paths]

    def _written_id(self, batch: BatchInfo) -> int | None:
        self._latest = table = copy.copy(self._table).refresh()
        return _number(batch).in_iceberg(table)

    def _publish(self, stored: Dataset, batch: BatchInfo) -> None:
        number = _number(batch)
        change = Change(SaveMode.APPEND, "main", {number.writer: str(number.number)}, number=number)
        transaction = IcebergTransaction(copy.copy(self._latest), change, stored._runner(self._compute), ())
        stored._write_table(TableSink("Iceberg", SaveMode.APPEND, transaction, _task_rows(stored)), self._options)
