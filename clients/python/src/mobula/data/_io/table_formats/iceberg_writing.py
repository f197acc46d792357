"""Writing an Iceberg table.

An overwrite or an upsert removes rows by replacing their files: tasks read each file that may have such rows, and write
its other rows again. One snapshot then has all changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, TypeAlias

import mobula
from mobula.data._arguments import column_names
from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison, Condition, Operator, all_of, restricted
from mobula.data._engine.parts import Work
from mobula.data._engine.task import TaskContext
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.filters import is_portable
from mobula.data._io.table_formats.iceberg_nulls import keep_null_collections
from mobula.data._io.table_formats.iceberg_reading import (
    FileReader,
    arrow_schema,
    is_stable,
    planned_files,
    without_history,
)
from mobula.data._io.table_formats.sink import Writer
from mobula.data._lazy import np, pa, pc

_FILE_BYTES = 128 << 20
"""A task buffers about this many bytes of rows before it writes their files."""
_RANGE: tuple[Operator, Operator] = (">=", "<=")

Runner: TypeAlias = Callable[[list[Work]], Block]
"""Runs work in tasks, and returns all its rows."""


class Removal(NamedTuple):
    """The rows to remove: ``matches`` gives true for each of them, and they all meet ``condition``."""

    matches: Callable[[Block], Column]
    condition: Condition | None


class Written(NamedTuple):
    """The data files of a task, and for an upsert the keys of their rows."""

    files: list[Any]
    keys: list[Block]


@dataclass(frozen=True, slots=True)
class Change:
    """What a write does to a table. An overwrite without a ``removal`` removes all rows. An upsert has ``keys``."""

    mode: SaveMode
    branch: str
    properties: Mapping[str, str]
    removal: Removal | None = None
    keys: Sequence[str] = ()


def upsert_keys(table: Any, names: str | Sequence[str] | None, is_case_sensitive: bool) -> list[str]:
    """Returns the key columns of an upsert as the table names them. By default they are its identifier fields."""
    schema = table.schema()
    if names:
        return [schema.find_field(name, is_case_sensitive).name for name in column_names("join_cols", names)]
    if not schema.identifier_field_ids:
        raise ValueError('the table has no identifier fields, so an upsert needs upsert_kwargs={"join_cols": [...]}')
    return [schema.find_column_name(each) for each in schema.identifier_field_ids]


class IcebergTransaction:
    """Changes an existing table in one commit, which also adds the new columns of the rows."""

    def __init__(self, table: Any, change: Change, run: Runner) -> None:
        self._table = table
        self._change = change
        self._run = run
        self._transaction = table.transaction()
        reference = table.metadata.refs.get(change.branch)
        if change.branch != "main" and (reference is None or reference.snapshot_ref_type != "branch"):
            raise ValueError(f"the table has no branch {change.branch!r}")
        if change.removal is not None:
            kind = change.removal.matches(tables.empty(arrow_schema(table.schema()))).type
            if kind not in (pa.bool_(), pa.null()):
                raise TypeError(f"overwrite_filter must give booleans, not {kind}")

    def begin(self, schema: pa.Schema) -> Writer[Written]:
        """Adds the new columns of the rows to the transaction."""
        old = arrow_schema(self._table.schema())
        tables.check_columns(schema.names or old.names, self._change.keys)
        wanted = schemas.extended(old, schemas.in_common_types(schema))
        if changed := pa.schema(field for field in wanted if field not in list(old)):
            schemas.check_typed(changed)
            with self._transaction.update_schema() as update:
                update.union_by_name(changed)
        return self._writer(self._change.keys)

    def _writer(self, keys: Sequence[str]) -> _FileWriter:
        return _FileWriter(without_history(self._transaction.table_metadata), self._table.io, keys)

    def commit(self, written: list[Written]) -> None:
        """Commits one snapshot."""
        from pyiceberg.expressions import AlwaysTrue

        change = self._change
        added = [file for each in written for file in each.files]
        removed: list[Any] = []
        if change.mode == SaveMode.OVERWRITE and change.removal is None:
            removed = [task.file for task in self._tasks(None)]
        elif removal := change.removal or (_of_keys(written) if change.keys and added else None):
            for old, new in self._replacements(removal):
                removed.append(old)
                added.extend(new)
        if not added and not removed:
            return
        update = self._transaction.update_snapshot(dict(change.properties), change.branch)
        with update.fast_append() if change.mode == SaveMode.APPEND else update.overwrite() as snapshot:
            if change.mode != SaveMode.APPEND:
                # This deletes nothing. It makes any concurrent change of the rows a conflict.
                snapshot.delete_by_predicate(AlwaysTrue())
            for file in removed:
                snapshot.delete_data_file(file)
            for file in added:
                snapshot.append_data_file(file)
        self._transaction.commit_transaction()

    def _tasks(self, condition: Condition | None) -> list[Any]:
        """Returns the files of the branch that may have rows that meet a condition."""
        snapshot = self._table.snapshot_by_name(self._change.branch)
        if snapshot is None:
            return []
        schema = self._table.schema()
        types = {field.name: field.type for field in arrow_schema(schema)}

        def is_usable(each: Comparison) -> bool:
            name = each.column
            return name in types and is_portable(each, types[name]) and is_stable(self._table.metadata, schema, name)

        scan = self._table.scan(snapshot_id=snapshot.snapshot_id)
        return planned_files(scan, condition and restricted(condition, is_usable))

    def _replacements(self, removal: Removal) -> list[tuple[Any, list[Any]]]:
        """Returns each file that has rows to remove, with the new files that have its other rows."""
        from pyiceberg.expressions import AlwaysTrue

        tasks = self._tasks(removal.condition)
        if not tasks:
            return []
        write = self._writer(())
        read = FileReader(write.metadata, write.io, write.metadata.schema(), AlwaysTrue())
        results = self._run([Work(partial(_replace, read, write, removal.matches, task)) for task in tasks])
        if len(results) < len(tasks):  # Results are missing if the program allows the run to leave out failed tasks.
            raise RuntimeError("the write has changed nothing, because it could not rewrite all files of the table")
        return [each for each in columns.to_list(results["replacement"]) if each is not None]


@dataclass(frozen=True, slots=True)
class _FileWriter:
    """Writes data files with the table's partitions and statistics."""

    metadata: Any
    io: Any
    keys: Sequence[str]

    def __call__(self, blocks: Iterable[Block], context: TaskContext | None) -> Written:
        # PyIceberg has no public function that writes files without committing them.
        from pyiceberg.io.pyarrow import _dataframe_to_data_files

        keep_null_collections()
        schema = arrow_schema(self.metadata.schema())
        written = Written([], [])
        for block in tables.by_bytes((tables.detached(schemas.fitted(b, schema)) for b in blocks), _FILE_BYTES):
            written.files.extend(_dataframe_to_data_files(self.metadata, block.cast(schema), self.io))
            if self.keys:
                written.keys.append(tables.detached(_keys(block, self.keys)))
        return written


def _replace(read: FileReader, write: _FileWriter, matches: Callable[[Block], Column], task: Any) -> Iterator[Block]:
    schema = arrow_schema(read.projection)
    block = tables.concat([tables.empty(schema), *(unify.conform(each, schema) for each in read([task]))])
    is_removed = matches(block).cast(pa.bool_()).fill_null(False)
    replacement = None
    if pc.any(is_removed).as_py():
        kept = block.filter(pc.invert(is_removed))
        replacement = task.file, write([kept], None).files if len(kept) else []
    yield tables.table({"replacement": columns.pickled([replacement])})


def _keys(block: Block, names: Sequence[str]) -> Block:
    """Returns the key columns, with types that Arrow can join."""
    return tables.table(
        {name: block[name].cast(getattr(block[name].type, "storage_type", block[name].type)) for name in names}
    )


def _of_keys(written: Sequence[Written]) -> Removal:
    """Returns the removal of the rows whose keys an upsert has written. A key with a null equals no other."""
    keys = tables.concat([block for each in written for block in each.keys]).drop_null()
    counts = keys.group_by(keys.column_names).aggregate([([], "count_all")])
    if len(counts) < len(keys):
        repeated = counts.filter(pc.greater(counts["count_all"], 1)).select(keys.column_names).slice(0, 1)
        raise ValueError(f"an upsert needs one row for each key, but several rows have {repeated.to_pylist()[0]}")
    bounds = [
        Comparison(name, operator, value)
        for name in keys.column_names
        if len(keys) and not pa.types.is_floating(keys[name].type)
        for operator, value in zip(_RANGE, pc.min_max(keys[name]).as_py().values(), strict=True)
    ]
    return Removal(partial(_has_key, mobula.put(keys)), all_of(*bounds))


def _has_key(stored_keys: mobula.ObjectRef[Block], block: Block) -> Column:
    keys = mobula.get(stored_keys)
    number = "number of " + " ".join(keys.column_names)
    numbered = _keys(block, keys.column_names).append_column(number, columns.to_arrow(np.arange(len(block))))
    found: Array = np.zeros(len(block), bool)
    found[columns.to_numpy(numbered.join(keys, keys.column_names, join_type="left semi")[number])] = True
    return pa.array(found)
