"""Writing a Delta Lake table.

Usually the tasks write the table's Parquet files, and the driver adds them to the log. This method cannot check
constraints, compute generated columns, or change the schema in the same commit as an append. In those cases the tasks'
files are temporary, and the driver passes their rows to deltalake's writer.

The table may change while the tasks run, so each attempt of the commit loads it again, and chooses the method again.
"""

from __future__ import annotations

import contextlib
import time
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from mobula._library_api.storage import redact
from mobula.data._blocks import tables
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import delta_versions, schemas
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.delta_parquet import FileWriter, WrittenFile, partition_value
from mobula.data._io.table_formats.delta_versions import DeltaState
from mobula.data._io.table_formats.numbered import AppendNumber
from mobula.data._io.table_formats.sink import Writer
from mobula.data._io.table_formats.versions import READ_AGAIN, TableRead, attempts, deleted_file, reads_of
from mobula.data._lazy import pa, pc

_PLAIN_FEATURES = frozenset({"appendOnly", "invariants", "timestampNtz", "deletionVectors"})
"""The table features that need no support from a writer that only adds files, unless the schema has invariants."""
_STAGED = "staged-"
"""The prefix of temporary files. vacuum would never delete a file whose name begins with an underscore."""
_WRITE_ID = "mobulaWriteId"
"""The entry of a commit by which a write recognizes it, if the commit has succeeded but reported an error."""


class DeltaTransaction:
    """Creates a table, replaces its rows, or adds rows to it.

    ``labels`` name and describe a new table. ``reads`` are the tables from which the rows come. An append with a
    ``number`` takes effect at most once.
    """

    def __init__(
        self,
        folder: DeltaFolder,
        mode: SaveMode,
        partition_by: Sequence[str],
        adds_columns: bool,
        labels: Mapping[str, Any],
        reads: Iterable[TableRead],
        number: AppendNumber | None = None,
    ) -> None:
        self._number = number
        self._folder = folder
        self._mode = mode
        self._chosen_partitions = list(partition_by)
        self._adds_columns = adds_columns
        self._labels = labels
        self._id = str(uuid.uuid4())
        self._unclear_errors = 0
        self._first: Any = folder.latest()
        self._given = pa.schema([])
        self._writer = FileWriter(folder, self._given, self._partition_by(self._first), "")
        self._reads = reads_of(reads, delta_versions.place(folder)) if mode == SaveMode.OVERWRITE else []
        if self._first is None:
            return
        for read in self._reads:
            self._check_read(read)
        if not _takes_files(self._first) or mode == SaveMode.OVERWRITE:
            self._check_writable(self._first, _schema_of(self._first))

    def _check_read(self, read: TableRead) -> None:
        now = DeltaState.of(self._first)
        # A program may drop the table that it has read, and create an empty one.
        if read.state.table_id != now.table_id and not self._first.file_uris():
            return
        if not any(delta_versions.is_unchanged(self._folder, then, now) for then in read.known_states()):
            raise self._conflict(f"has changed since its version {read.state.version} was read")

    def _record_overwrite(self, version: int) -> None:
        """Allows a later overwrite from the same reads to replace the version that this one has committed."""
        from deltalake.exceptions import DeltaError

        with contextlib.suppress(DeltaError, OSError):  # The write has succeeded, so it must not report an error.
            state = DeltaState.of(self._folder.table(version))
            for read in self._reads:
                read.overwritten["main"] = state

    def _conflict(self, what: str) -> Exception:
        from deltalake.exceptions import CommitFailedError

        error: Exception = CommitFailedError(f"conflict: the table at {redact(self._folder.uri)} {what}. {READ_AGAIN}")
        return error

    def _partition_by(self, table: Any) -> list[str]:
        names = list(table.metadata().partition_columns) if table else self._chosen_partitions
        if self._chosen_partitions not in ([], names):
            raise ValueError(
                f"the table at {redact(self._folder.uri)} is partitioned by {names}, "
                f"which a write cannot change to {self._chosen_partitions}"
            )
        return names

    def _check_writable(self, table: Any, schema: pa.Schema) -> None:
        """Raises the error with which deltalake's writer would refuse the table, whatever the rows are.

        The writer checks the table before it reads the rows. It commits nothing here, because reading them fails.
        """

        def no_rows() -> Iterator[pa.RecordBatch]:
            yield from ()
            raise RuntimeError(self._id)

        try:
            self._write_with_deltalake(table, pa.RecordBatchReader.from_batches(schema, no_rows()))
        except Exception as error:
            if self._id not in str(error):
                error.add_note(f"deltalake cannot make this change to the table at {redact(self._folder.uri)}")
                raise

    def begin(self, schema: pa.Schema) -> Writer[list[WrittenFile]]:
        """Chooses the schema of the files, and whether they are temporary."""
        self._given = schemas.in_common_types(schema)
        wanted = self._wanted(self._first, self._given)
        if self._can_add(self._first, wanted):
            self._writer = FileWriter(self._folder, wanted, self._partition_by(self._first), "")
        else:
            self._check_writable(self._first, wanted)
            self._writer = FileWriter(self._folder, wanted, [], _STAGED)
        return self._writer

    def _wanted(self, table: Any, given: pa.Schema) -> pa.Schema:
        """Returns the schema in which rows are written to a version of the table."""
        import deltalake

        old = _schema_of(table)
        if self._mode == SaveMode.APPEND or not given:
            wanted = schemas.extended(old, given)
        else:  # A column without values keeps its type.
            wanted = pa.schema(old.field(f.name) if f.type == pa.null() and f.name in old.names else f for f in given)
        if not wanted:
            raise ValueError("the dataset has no rows and no columns, so it cannot create a table")
        if table and self._mode == SaveMode.APPEND and wanted != old and not self._adds_columns:
            changed = [field.name for field in wanted if field not in list(old)]
            raise ValueError(f'the table lacks columns or fields of {changed}: give schema_mode="merge" to add them')
        schemas.check_typed(wanted)
        partition_by = self._partition_by(table)
        tables.check_columns(given.names or wanted.names, partition_by)
        if len(partition_by) == len(wanted):
            raise ValueError("a table needs a column by which it is not partitioned")
        wanted = pa.schema(deltalake.Schema.from_arrow(wanted).to_arrow())
        if self._mode == SaveMode.APPEND and given:  # deltalake computes the generated columns that the rows lack.
            return pa.schema(field for field in wanted if field.name in given.names or not _is_generated(field))
        return wanted

    def _can_add(self, table: Any, wanted: pa.Schema) -> bool:
        """Reports whether it is enough to add files with a schema to the log."""
        if table is None or not _takes_files(table):
            return table is None
        if self._mode == SaveMode.APPEND:
            return bool(wanted == _schema_of(table))
        features = table.protocol().writer_features or ()
        return "timestampNtz" in features or not any(map(_has_naive_times, wanted.types))

    def commit(self, written: list[list[WrittenFile]]) -> None:
        """Commits the rows as one version."""
        files = [file for each in written for file in each]
        if missing := self._folder.missing([file.path for file in files]):
            raise deleted_file(missing[0])
        is_copied = bool(self._writer.prefix)
        try:
            for is_last in attempts():
                table = self._folder.latest()
                if table and self._mode == SaveMode.APPEND and not files:
                    return
                if self._number and not self._number.is_due(self._number.in_delta(table)):
                    return
                self._check_concurrent_changes(table)
                fits = self._fits(table, files)
                version = table.version() + 1 if table else 0
                if self._attempt(table, files, fits, is_last):
                    is_copied = not fits
                    if self._reads:
                        self._record_overwrite(version)
                    return
        finally:
            for file in files if is_copied else ():
                with contextlib.suppress(OSError):
                    self._folder.delete(file.path)

    def _check_concurrent_changes(self, table: Any) -> None:
        if table is None and self._first is not None:
            raise self._conflict("was deleted during the write")
        if table is None or self._mode == SaveMode.APPEND:
            return
        if self._first is None:
            raise self._conflict("was created during the write")
        if not delta_versions.is_unchanged(self._folder, DeltaState.of(self._first), DeltaState.of(table)):
            raise self._conflict("has changed during the write")

    def _schema_for(self, table: Any, files: Sequence[WrittenFile]) -> pa.Schema:
        """Returns the schema in which the rows would be written if the write began with this version."""
        if self._mode == SaveMode.OVERWRITE or table is None:
            return self._writer.schema
        # The files also have the columns that only the table had, and it may have lost those.
        used = set(self._given.names).union(*(file.filled for file in files))
        return self._wanted(table, schemas.in_common_types(pa.schema(f for f in self._writer.schema if f.name in used)))

    def _fits(self, table: Any, files: Sequence[WrittenFile]) -> bool:
        """Reports whether the files can be added as they are."""
        wanted, stored = self._schema_for(table, files), list(self._writer.schema)
        return (
            not self._writer.prefix
            and self._writer.partition_by == self._partition_by(table)
            and self._can_add(table, wanted)
            and all(field in list(wanted) for field in stored)
            and all(field.nullable or field in stored for field in wanted)
        )

    def _attempt(self, table: Any, files: Sequence[WrittenFile], fits: bool, is_last: bool) -> bool:
        """Tries to commit after a version, and returns False if another commit has come first."""
        from deltalake.exceptions import CommitFailedError, DeltaError

        before = table.version() if table else -1
        try:
            if fits:
                self._add(table, files)
            else:
                self._copy(table, files)
        except DeltaError as error:
            if (latest := self._folder.latest()) is None or latest.version() <= before:
                raise
            if any(commit.get(_WRITE_ID) == self._id for commit in latest.history(latest.version() - before)):
                return True
            # Some conflicts have no class of their own. Nor has a broken constraint, which would fail again and again.
            self._unclear_errors += not isinstance(error, CommitFailedError)
            if is_last or self._unclear_errors > 1:
                raise
            return False
        return True

    def _properties(self, table: Any) -> Any:
        """Returns the commit's properties.

        deltalake may retry only an append to an existing table, without a number. It would not notice all conflicts of
        other commits.
        """
        from deltalake import CommitProperties, Transaction

        number = self._number
        return CommitProperties(
            custom_metadata={_WRITE_ID: self._id},
            max_commit_retries=None if table and self._mode == SaveMode.APPEND and not number else 0,
            app_transactions=[Transaction(number.writer, number.number)] if number else None,
        )

    def _add(self, table: Any, files: Sequence[WrittenFile]) -> None:
        import deltalake
        from deltalake.transaction import AddAction, create_table_with_add_actions

        now = time.time_ns() // 1_000_000
        actions = [AddAction(file.path, file.size, file.partition, now, True, file.statistics) for file in files]
        partition_by = list(self._writer.partition_by)
        if table:
            schema = table.schema() if self._mode == SaveMode.APPEND else self._writer.schema
            table.create_write_transaction(
                actions, self._mode.value, schema, partition_by, commit_properties=self._properties(table)
            )
        else:
            create_table_with_add_actions(
                self._folder.uri,
                deltalake.Schema.from_arrow(self._writer.schema),
                actions,
                partition_by=partition_by,
                storage_options=self._folder.storage_options,
                commit_properties=self._properties(table),
                **self._labels,
            )

    def _copy(self, table: Any, files: Sequence[WrittenFile]) -> None:
        schema = self._schema_for(table, files)
        texts = [name for name in self._partition_by(table) if name in schema.names]
        texts = [name for name in texts if pa.types.is_string(schema.field(name).type)]
        errors: list[ValueError] = []

        def batches() -> Iterator[pa.RecordBatch]:
            try:
                for block in (block for file in files for block in file.blocks(self._folder)):
                    block = schemas.fitted(block.select([n for n in block.column_names if n in schema.names]), schema)
                    for name in texts:  # deltalake would turn an empty text into null.
                        partition_value(name, pc.min(block[name]).as_py())
                    yield from block.to_batches()
            except ValueError as error:  # deltalake would keep only the text of the exception.
                errors.append(error)
                raise

        try:
            self._write_with_deltalake(table, pa.RecordBatchReader.from_batches(schema, batches()))
        except Exception:
            if errors:
                raise errors[0] from None
            raise

    def _write_with_deltalake(self, table: Any, rows: pa.RecordBatchReader) -> None:
        from deltalake import write_deltalake

        old = list(_schema_of(table))
        merges = "merge" if any(field not in old for field in rows.schema) else None
        options: dict[str, Any] = {
            "mode": self._mode.value,
            "schema_mode": "overwrite" if self._mode == SaveMode.OVERWRITE else merges,
        }
        write_deltalake(table, rows, commit_properties=self._properties(table), **options)


def _schema_of(table: Any) -> pa.Schema:
    return pa.schema(table.schema().to_arrow() if table else [])


def _takes_files(table: Any) -> bool:
    """Reports whether a table has no rule that a writer must apply to the rows."""
    protocol = table.protocol()
    return (
        protocol.min_writer_version in (1, 2, 7)
        and set(protocol.writer_features or ()) <= _PLAIN_FEATURES
        and "delta.invariants" not in table.schema().to_json()
    )


def _is_generated(field: pa.Field) -> bool:
    return b"delta.generationExpression" in (field.metadata or {})


def _has_naive_times(kind: pa.DataType) -> bool:
    if pa.types.is_timestamp(kind):
        return kind.tz is None
    return any(_has_naive_times(kind.field(at).type) for at in range(kind.num_fields))
