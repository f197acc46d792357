"""Writing an Iceberg table.

An overwrite or an upsert removes rows by replacing their files: tasks read each file that may have such rows, and write
its other rows again. One snapshot then has all changes.

The table may change while the tasks run, so each attempt of the commit loads it again. If the new files no longer fit
its schema or its partitions, tasks write them again.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from mobula._library_api.storage import at_once, redact
from mobula.data._arguments import column_names
from mobula.data._blocks import tables
from mobula.data._engine.conditions import Comparison, Condition, restricted
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import iceberg_files, iceberg_versions, schemas
from mobula.data._io.table_formats.filters import is_portable
from mobula.data._io.table_formats.iceberg_files import FileWriter, Removal, Replacement, Written
from mobula.data._io.table_formats.iceberg_filters import planned_files, to_predicate
from mobula.data._io.table_formats.iceberg_reading import FileReader, without_history
from mobula.data._io.table_formats.iceberg_schemas import arrow_schema, holds_files, is_stable, with_current_names
from mobula.data._io.table_formats.iceberg_versions import IcebergState, conflict
from mobula.data._io.table_formats.numbered import AppendNumber
from mobula.data._io.table_formats.sink import Runner, Writer, results_of
from mobula.data._io.table_formats.versions import TableRead, attempts, deleted_file
from mobula.data._lazy import pa


@dataclass(frozen=True, slots=True)
class Change:
    """What a write does to a table. An overwrite without a ``removal`` removes all rows. An upsert has ``keys``.

    With ``warns``, an upsert warns if it erases values in columns that its rows lack. An append with a ``number``
    takes effect at most once.
    """

    mode: SaveMode
    branch: str
    properties: Mapping[str, str]
    removal: Removal | None = None
    keys: Sequence[str] = ()
    warns: bool = False
    number: AppendNumber | None = None


def upsert_keys(table: Any, names: str | Sequence[str] | None, is_case_sensitive: bool) -> list[str]:
    """Returns the key columns of an upsert as the table names them. By default they are its identifier fields."""
    schema = table.schema()
    if names:
        return [schema.find_field(name, is_case_sensitive).name for name in column_names("join_cols", names)]
    if not schema.identifier_field_ids:
        raise ValueError('the table has no identifier fields, so an upsert needs upsert_kwargs={"join_cols": [...]}')
    return [schema.find_column_name(each) for each in schema.identifier_field_ids]


class IcebergTransaction:
    """Changes an existing table in one commit, which also adds the new columns of the rows.

    ``reads`` are the tables from which the rows come. The transaction refreshes ``table``.
    """

    def __init__(self, table: Any, change: Change, run: Runner, reads: Sequence[TableRead]) -> None:
        self._table = table
        self._change = change
        self._run = run
        self._first = table.metadata
        self._reads = reads
        self._bases = iceberg_versions.bases(table.metadata, change.branch, reads)
        self._outdated = iceberg_versions.outdated_names(table.metadata, change.branch, reads)
        self._writer = FileWriter(without_history(table.metadata), table.io)
        # The results of tasks, which a later attempt of the commit may use again.
        self._results: dict[Hashable, Any] = {}
        self._check_branch()
        if change.removal is not None:
            kind = change.removal.matches(tables.empty(arrow_schema(table.schema()))).type
            if kind not in (pa.bool_(), pa.null()):
                raise TypeError(f"overwrite_filter must give booleans, not {kind}")
        elif change.mode == SaveMode.OVERWRITE:
            self._check_unchanged(None)

    def _check_branch(self) -> None:
        branch = self._change.branch
        reference = self._table.metadata.refs.get(branch)
        if branch != "main" and (reference is None or reference.snapshot_ref_type != "branch"):
            raise ValueError(f"the table has no branch {branch!r}")

    def begin(self, schema: pa.Schema) -> Writer[Written]:
        """Chooses the schema of the files, which has the new columns of the rows."""
        tables.check_columns(schema.names or arrow_schema(self._table.schema()).names, self._change.keys)
        if self._change.mode != SaveMode.APPEND and (outdated := sorted(self._outdated & set(schema.names))):
            raise conflict(self._table, f"has lost or renamed the columns {outdated} since it was read")
        metadata = without_history(self._extended(schema).table_metadata)
        self._writer = FileWriter(metadata, self._table.io, self._change.keys)
        return self._writer

    def _extended(self, schema: pa.Schema) -> Any:
        """Returns a transaction of PyIceberg that adds the columns and fields that the table lacks."""
        transaction = self._table.transaction()
        old = arrow_schema(self._table.schema())
        wanted = schemas.extended(old, schemas.in_common_types(schema))
        if changed := pa.schema(field for field in wanted if field not in list(old)):
            schemas.check_typed(changed)
            with transaction.update_schema() as update:
                update.union_by_name(changed)
        return transaction

    def commit(self, written: list[Written]) -> None:
        """Commits one snapshot."""
        from pyiceberg.exceptions import CommitFailedException

        change = self._change
        files = [file for each in written for file in each.files]
        if not files and change.mode != SaveMode.OVERWRITE:
            return
        for file, exists in zip(files, at_once(self._exists, files), strict=True):
            if not exists:
                raise deleted_file(redact(file.file_path))
        removal = iceberg_files.removal_of_keys(written) if change.keys else change.removal
        given = {name for each in written for name in each.names}
        snapshot_id = before = None
        for is_last in attempts():
            self._table.refresh()  # It raises ValueError if the table was dropped and created again.
            if snapshot_id is not None and self._table.snapshot_by_id(snapshot_id) is not None:
                break  # A catalog may report a conflict for a commit that has succeeded, if it repeats a request.
            if change.number and not change.number.is_due(change.number.in_iceberg(self._table)):
                break
            before = self._table.metadata
            transaction, snapshot_id = self._prepare(files, removal, given)
            try:
                if snapshot_id is not None:
                    self._send(transaction)
                break
            except CommitFailedException:
                if is_last:
                    raise
        if change.mode == SaveMode.OVERWRITE and snapshot_id is not None:
            iceberg_versions.record_overwrite(before, change.branch, self._reads, snapshot_id)

    def _exists(self, file: Any) -> bool:
        return bool(self._table.io.new_input(file.file_path).exists())

    def _prepare(self, files: list[Any], removal: Removal | None, given: set[str]) -> tuple[Any, int | None]:
        """Returns the transaction for the loaded table, and the id of its snapshot, unless it changes no rows."""
        from pyiceberg.expressions import AlwaysTrue

        change = self._change
        self._check_branch()
        if change.mode != SaveMode.APPEND:
            self._check_unchanged(removal)
        transaction, added = self._fitting(files)
        removed = []
        head = IcebergState.of(self._table.metadata, change.branch).snapshot_id
        if removal is not None:
            replacements = self._replacements(head, removal, without_history(transaction.table_metadata))
            self._warn_of_erased({name for _, each in replacements for name in each.filled} - given)
            removed = [old for old, _ in replacements]
            added = [*added, *(file for _, each in replacements for file in each.files)]
        elif change.mode == SaveMode.OVERWRITE:
            removed = [task.file for task in self._tasks(head, None).values()]
        if not added and not removed:
            return transaction, None
        if change.number:  # If another run commits the number first, it moves the branch, and this commit fails.
            transaction.set_properties({change.number.writer: str(change.number.number)})
        update = transaction.update_snapshot(dict(change.properties), change.branch)
        with update.fast_append() if change.mode == SaveMode.APPEND else update.overwrite() as snapshot:
            if change.mode != SaveMode.APPEND:
                # This deletes nothing. It makes PyIceberg look for the removed files in all manifests.
                snapshot.delete_by_predicate(AlwaysTrue())
            for file in removed:
                snapshot.delete_data_file(file)
            for file in added:
                snapshot.append_data_file(file)
        return transaction, snapshot.snapshot_id

    def _send(self, transaction: Any) -> None:
        """Commits only if the branch, the schema and the partitions are still those of the loaded table.

        The public method would retry by itself. It would then record the files under partitions that they were not
        written for, and let the table's isolation level decide which changes are conflicts.
        """
        from pyiceberg.table import update

        metadata = self._table.metadata
        own = [
            update.AssertTableUUID(uuid=metadata.table_uuid),
            update.AssertCurrentSchemaId(current_schema_id=metadata.current_schema_id),
            update.AssertLastAssignedFieldId(last_assigned_field_id=metadata.last_column_id),
            update.AssertDefaultSpecId(default_spec_id=metadata.default_spec_id),
        ]
        requirements = {type(each): each for each in (*transaction._requirements, *own)}
        self._table._do_commit(transaction._updates, tuple(requirements.values()))

    def _fitting(self, files: list[Any]) -> tuple[Any, list[Any]]:
        """Returns a transaction that adds the new columns to the loaded table, and files that fit its result."""
        written, last_id = self._writer.metadata, self._first.last_column_id
        renamed = with_current_names(written.schema(), last_id, self._table.schema())
        transaction = self._extended(arrow_schema(renamed))
        target = without_history(transaction.table_metadata)
        if target.default_spec_id == written.default_spec_id and holds_files(
            target.schema(), written.schema(), last_id, renamed
        ):
            return transaction, files
        io = self._table.io
        rewrite = partial(iceberg_files.rewritten, FileReader(written, io, renamed), FileWriter(target, io))
        results = self._each("rewritten", target, rewrite, {file.file_path: file for file in files})
        return transaction, [file for each in results for file in each]

    def _check_unchanged(self, removal: Removal | None) -> None:
        """Raises an error unless the rows to remove are those that the write has seen. None stands for all rows."""
        metadata = self._table.metadata
        now = IcebergState.of(metadata, self._change.branch)
        if removal is not None:
            fields = {(each.field_id, each.name) for each in metadata.schema().fields}
            if any((each.field_id, each.name) not in fields for each in self._first.schema().fields):
                raise conflict(self._table, "has lost or renamed a column during the write")
        for known in self._bases:
            if not any(iceberg_versions.is_unchanged(metadata, then, now) for then in known) and (
                removal is None or not any(self._has_same_rows(then, now, removal) for then in known)
            ):
                when = "during the write" if known is self._bases[0] else "since it was read"
                raise conflict(self._table, f"has changed {when}")

    def _has_same_rows(self, then: IcebergState, now: IcebergState, removal: Removal) -> bool:
        """Reports whether two snapshots are known to have the same rows to remove. Only differing files are read."""
        metadata = self._table.metadata
        has_expired = then.snapshot_id is not None and metadata.snapshot_by_id(then.snapshot_id) is None
        if then.table_uuid != now.table_uuid or has_expired:
            return False
        old, new = (self._tasks(each.snapshot_id, removal.condition) for each in (then, now))
        read = FileReader(without_history(metadata), self._table.io, metadata.schema())
        differing = {key: task for key, task in (old | new).items() if (key in old) != (key in new)}
        digests = self._each("digest", metadata, partial(iceberg_files.digest, read, removal), differing)
        return not sum(each if key in old else -each for key, each in zip(differing, digests, strict=True))

    def _tasks(self, snapshot_id: int | None, condition: Condition | None) -> dict[Hashable, Any]:
        """Returns the files of a snapshot that may have rows that meet a condition, by their paths and deletions."""
        if snapshot_id is None:
            return {}
        schema = self._table.schema()
        types = {field.name: field.type for field in arrow_schema(schema)}

        def is_usable(each: Comparison) -> bool:
            name = each.column
            return name in types and is_portable(each, types[name]) and is_stable(self._table.metadata, schema, name)

        predicate = to_predicate(condition and restricted(condition, is_usable))
        return {
            (task.file.file_path, frozenset(each.file_path for each in task.delete_files)): task
            for task in planned_files(self._table.scan(snapshot_id=snapshot_id), predicate)
        }

    def _replacements(self, snapshot_id: int | None, removal: Removal, target: Any) -> list[tuple[Any, Replacement]]:
        """Returns each file that has rows to remove, with the new files that have its other rows."""
        tasks = self._tasks(snapshot_id, removal.condition)
        io = self._table.io
        read = FileReader(target, io, target.schema())
        replace = partial(iceberg_files.replacement, read, FileWriter(target, io), removal)
        results = self._each("replacement", target, replace, tasks)
        return [(task.file, each) for task, each in zip(tasks.values(), results, strict=True) if each is not None]

    def _each(self, kind: str, metadata: Any, function: Callable[[Any], Any], inputs: Mapping[Any, Any]) -> list[Any]:
        """Returns a function's result for each file. Tasks compute those that no earlier attempt has computed."""
        layout = kind, metadata.schema().model_dump_json(), metadata.default_spec_id
        new = [key for key in inputs if (layout, key) not in self._results]
        results = results_of(self._run, [partial(function, inputs[key]) for key in new])
        self._results.update({(layout, key): result for key, result in zip(new, results, strict=True)})
        return [self._results[layout, key] for key in inputs]

    def _warn_of_erased(self, names: set[str]) -> None:
        if names and self._change.warns:
            warnings.warn(
                f"the upsert erases the values of the columns {sorted(names)} in the rows that it replaces, because "
                'the new rows lack those columns. To keep the values, add "keep_missing_columns": True to '
                "upsert_kwargs. To erase them without this warning, give False",
                stacklevel=1,
            )
