"""The methods of a dataset that write to Iceberg, Delta Lake and Lance."""

from __future__ import annotations

import warnings
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Unpack, cast

from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count, check_known, column_names
from mobula.data._blocks.schema import Schema
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._io.paths import Path
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.delta_writing import DeltaTransaction
from mobula.data._io.table_formats.iceberg_files import Removal
from mobula.data._io.table_formats.iceberg_reading import load_table
from mobula.data._io.table_formats.iceberg_writing import Change, IcebergTransaction, upsert_keys
from mobula.data._io.table_formats.lance_writing import LanceTransaction
from mobula.data._io.table_formats.libraries import location, require
from mobula.data._io.table_formats.sink import Runner, SampleSchema, TableSink, checked_mode
from mobula.data._io.write_nodes import Rewrite
from mobula.data._lazy import pa
from mobula.data._provenance import Provenance
from mobula.data._writing import Writing
from mobula.data.expressions import Expr

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

    from mobula.data._dataset import Dataset


class TableWriting(Writing):
    """The methods of a dataset that write to a table. Each commits once, after all of its tasks have succeeded."""

    def _write_table(self, sink: TableSink[Any], options: ComputeOptions) -> None:
        self._write(SampleSchema(self._plan, sink.begin), sink, options)

    def _runner(self, compute: Compute) -> Runner:
        return lambda work: self._collect(Rewrite(work, compute))

    @ray_keywords(refused={"catalog": None})
    def write_iceberg(
        self,
        table_identifier: str,
        catalog_kwargs: Mapping[str, object] | None = None,
        *,
        snapshot_properties: Mapping[str, str] | None = None,
        mode: SaveMode | Literal["append", "overwrite", "upsert"] = SaveMode.APPEND,
        overwrite_filter: Expr | None = None,
        upsert_kwargs: Mapping[str, object] | None = None,
        overwrite_kwargs: Mapping[str, object] | None = None,
        **options: Unpack[ComputeOptions],
    ) -> None:
        """Runs the plan, and writes to an existing Iceberg table. The table gets the columns that it lacks.

        This method needs the extra ``iceberg``. [The guide](../libraries/data-tables.md#iceberg) has an example.

        Args:
            table_identifier: the namespace and the name of the table, such as "shop.sales".
            catalog_kwargs: the arguments of PyIceberg's ``load_catalog``, such as ``{"name": "lake"}``.
            snapshot_properties: entries for the summary of the new snapshot.
            mode: "append", which is the default, "overwrite" or "upsert". An upsert replaces the rows that have the
                keys of the new rows, and adds the others.
            overwrite_filter: an overwrite removes only the rows for which this expression is true. By default it
                removes all rows.
            upsert_kwargs: a dict with "join_cols", "keep_missing_columns", "case_sensitive" and "branch". The default
                of "join_cols" is the table's identifier fields. If "keep_missing_columns" is true, a replaced row
                keeps its values in the columns that the dataset lacks. Otherwise they become null, with a warning
                unless you give False.
            overwrite_kwargs: a dict with "branch" and "case_sensitive". With a filter, "case_sensitive" cannot be
                false.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.
        """
        require("write_iceberg", "pyiceberg", "iceberg")
        chosen = checked_mode("write_iceberg", mode, [SaveMode.APPEND, SaveMode.OVERWRITE, SaveMode.UPSERT])
        for name, is_given, needed in [
            ("overwrite_filter", overwrite_filter is not None, SaveMode.OVERWRITE),
            ("overwrite_kwargs", overwrite_kwargs, SaveMode.OVERWRITE),
            ("upsert_kwargs", upsert_kwargs, SaveMode.UPSERT),
        ]:
            if is_given and chosen != needed:
                raise ValueError(f'{name} needs mode="{needed}", but the mode is "{chosen}"')
        check_known(
            "upsert_kwargs", upsert_kwargs or {}, ["join_cols", "keep_missing_columns", "case_sensitive", "branch"]
        )
        check_known("overwrite_kwargs", overwrite_kwargs or {}, ["case_sensitive", "branch"])
        further: Mapping[str, Any] = upsert_kwargs or overwrite_kwargs or {}
        is_case_sensitive = further.get("case_sensitive", True)
        keeps = further.get("keep_missing_columns")
        if keeps is not None and not isinstance(keeps, bool):
            raise TypeError(f"keep_missing_columns must be True or False, not {keeps!r}")
        removal = None if overwrite_filter is None else _removal(overwrite_filter, is_case_sensitive)
        compute = Compute.of("WriteIceberg", options, writes=True)
        table = existing_iceberg_table("write_iceberg", table_identifier, catalog_kwargs)
        keys = upsert_keys(table, further.get("join_cols"), is_case_sensitive) if chosen == SaveMode.UPSERT else ()
        branch = further.get("branch") or "main"
        change = Change(chosen, branch, snapshot_properties or {}, removal, keys, warns=bool(keys) and keeps is None)
        transaction = IcebergTransaction(table, change, self._runner(compute), Provenance.of(self._plan).reads)
        rows = self
        if keeps and self.context.checkpoint_config is None:  # The write refuses a checkpoint before any work.
            from mobula.data._upserts import completed

            rows = completed(cast("Dataset", self), table, branch, keys, compute)
        rows._write_table(TableSink("Iceberg", chosen, transaction), options)

    @ray_keywords(refused={"catalog": None})
    def write_delta(
        self,
        path: Path,
        *,
        mode: SaveMode | Literal["append", "overwrite"] = SaveMode.APPEND,
        partition_by: Sequence[str] | None = None,
        storage_options: Mapping[str, str] | None = None,
        schema_mode: Literal["merge", "error"] = "merge",
        filesystem: FileSystem | None = None,
        name: str | None = None,
        description: str | None = None,
        **options: Unpack[ComputeOptions],
    ) -> None:
        """Runs the plan, and creates or changes a Delta Lake table.

        This method needs the extra ``delta``. [The guide](../libraries/data-tables.md#delta-lake) has an example.

        Args:
            path: the table's folder or URI.
            mode: "append", which is the default, or "overwrite", which replaces the rows and the schema.
            partition_by: the columns by which a new table is partitioned. By default there are none.
            storage_options: the settings with which the package deltalake opens the table, such as credentials.
            schema_mode: with "merge", the default, an append adds the columns that the table lacks. With "error", such
                a column fails the write.
            filesystem: if it is given, the tasks open the data files through it instead.
            name: the name of a new table.
            description: the description of a new table.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.
        """
        require("write_delta", "deltalake", "delta")
        chosen = checked_mode("write_delta", mode, [SaveMode.APPEND, SaveMode.OVERWRITE])
        if "partition_cols" in options:
            raise TypeError("write_delta has no option 'partition_cols'; give the columns as partition_by")
        if schema_mode not in ("merge", "error"):
            raise ValueError(f'schema_mode must be "merge" or "error", not {schema_mode!r}')
        if schema_mode == "error" and chosen == SaveMode.OVERWRITE:
            warnings.warn(
                'schema_mode="error" guards only appends: an overwrite replaces the schema of the table', stacklevel=3
            )
        transaction = DeltaTransaction(
            DeltaFolder.of(location(path), storage_options, filesystem),
            chosen,
            column_names("partition_by", partition_by or ()),
            schema_mode == "merge",
            {"name": name, "description": description},
            Provenance.of(self._plan).reads,
        )
        self._write_table(TableSink("Delta", chosen, transaction), options)

    @ray_keywords(refused={"table_id": None, "namespace_impl": None, "namespace_properties": None})
    def write_lance(
        self,
        path: Path,
        *,
        schema: pa.Schema | None = None,
        mode: SaveMode | Literal["create", "append", "overwrite"] = SaveMode.CREATE,
        min_rows_per_file: int = 1 << 20,
        max_rows_per_file: int = 64 << 20,
        data_storage_version: str | None = None,
        storage_options: Mapping[str, str] | None = None,
        **options: Unpack[ComputeOptions],
    ) -> None:
        """Runs the plan, and creates or changes a Lance dataset.

        This method needs the extra ``lance``. [The guide](../libraries/data-tables.md#lance) has an example.

        Args:
            path: the dataset's folder or URI.
            schema: the dataset gets exactly these columns and types. By default they come from the first rows.
            mode: "create", which is the default and fails if the dataset exists, "append" or "overwrite".
            min_rows_per_file: each task but the last gets at least this number of rows, or ``max_rows_per_file`` if
                that is less. The default is 1,048,576.
            max_rows_per_file: the greatest number of rows in a file. The default is 67,108,864.
            data_storage_version: the version of Lance's file format. By default, Lance chooses it.
            storage_options: the settings with which Lance opens the storage, such as credentials.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.
        """
        require("write_lance", "lance", "lance")
        chosen = checked_mode("write_lance", mode, [SaveMode.CREATE, SaveMode.APPEND, SaveMode.OVERWRITE])
        check_count("min_rows_per_file", min_rows_per_file)
        check_count("max_rows_per_file", max_rows_per_file)
        given = schema.base_schema if isinstance(schema, Schema) else schema
        if given is not None and not isinstance(given, pa.Schema):
            raise TypeError(f"schema must be a pyarrow.Schema, not {type(given).__name__}")
        arguments = {
            "max_rows_per_file": max_rows_per_file,
            "data_storage_version": data_storage_version,
            "storage_options": None if storage_options is None else dict(storage_options),
        }
        run = self._runner(Compute.of("WriteLance", options, writes=True))
        transaction = LanceTransaction(location(path), chosen, given, arguments, run, Provenance.of(self._plan).reads)
        self._write_table(TableSink("Lance", chosen, transaction, min(min_rows_per_file, max_rows_per_file)), options)


def existing_iceberg_table(writer: str, identifier: str, catalog_options: Mapping[str, object] | None) -> Any:
    """Loads the table of a writer. If it is missing, the error says how to create it."""
    from pyiceberg.exceptions import NoSuchTableError

    try:
        return load_table(identifier, catalog_options)
    except NoSuchTableError as error:
        raise NoSuchTableError(
            f"{writer} needs an existing table, and the catalog has no table {identifier!r}. Create it first "
            f"with PyIceberg, as in catalog.create_table({identifier!r}, dataset.schema().base_schema)"
        ) from error


def _removal(overwrite_filter: Expr, is_case_sensitive: bool) -> Removal:
    if not isinstance(overwrite_filter, Expr):
        raise TypeError(f'overwrite_filter must be an expression such as col("day") == 3, not {overwrite_filter!r}')
    if not is_case_sensitive:
        raise ValueError("the names in overwrite_filter must be those of the table, so case_sensitive cannot be false")
    return Removal(overwrite_filter.evaluate, overwrite_filter._shape.if_true)
