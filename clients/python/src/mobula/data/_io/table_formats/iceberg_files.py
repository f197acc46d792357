"""The work that the tasks of a write do on the data files of an Iceberg table."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import mobula
from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison, Condition, Operator, all_of
from mobula.data._engine.task import TaskContext
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.iceberg_nulls import keep_null_collections
from mobula.data._io.table_formats.iceberg_reading import FileReader
from mobula.data._io.table_formats.iceberg_schemas import arrow_schema
from mobula.data._lazy import np, pa, pc

_FILE_BYTES = 128 << 20
"""A task buffers about this many bytes of rows before it writes their files."""
_RANGE: tuple[Operator, Operator] = (">=", "<=")


class Removal(NamedTuple):
    """The rows to remove: ``matches`` gives true for each of them, and they all meet ``condition``."""

    matches: Callable[[Block], Column]
    condition: Condition | None


class Written(NamedTuple):
    """The data files of a task, the columns that its blocks had, and for an upsert the keys of their rows."""

    files: list[Any]
    names: set[str]
    keys: list[Block]


class Replacement(NamedTuple):
    """The files with the rows that stay of another file, and the columns in which its removed rows had values."""

    files: list[Any]
    filled: frozenset[str]


@dataclass(frozen=True, slots=True)
class FileWriter:
    """Writes data files with the table's partitions and statistics."""

    metadata: Any
    io: Any
    keys: Sequence[str] = ()

    def __call__(self, blocks: Iterable[Block], context: TaskContext | None = None) -> Written:
        # PyIceberg has no public function that writes files without committing them.
        from pyiceberg.io.pyarrow import _dataframe_to_data_files

        keep_null_collections()
        schema = arrow_schema(self.metadata.schema())
        written = Written([], set(), [])

        def fitted(block: Block) -> Block:
            written.names.update(block.column_names)
            return tables.detached(schemas.fitted(block, schema))

        for block in tables.by_bytes(map(fitted, blocks), _FILE_BYTES):
            written.files.extend(_dataframe_to_data_files(self.metadata, block.cast(schema), self.io))
            if self.keys:
                written.keys.append(tables.detached(_keys(block, self.keys)))
        return written


def rewritten(read: FileReader, write: FileWriter, file: Any) -> list[Any]:
    """Writes the rows of an uncommitted file again, for another schema or other partitions."""
    from pyiceberg.table import FileScanTask

    file.spec_id = read.metadata.default_spec_id  # Otherwise only a manifest gives a file this number.
    return write(read([FileScanTask(file)])).files


def replacement(read: FileReader, write: FileWriter, removal: Removal, task: Any) -> Replacement | None:
    """Writes the rows that stay of a file, unless all of them stay."""
    removed, kept = _divided(read, removal, task)
    if not len(removed):
        return None
    filled = frozenset(name for name in removed.column_names if removed[name].null_count < len(removed))
    return Replacement(write([kept]).files if len(kept) else [], filled)


def digest(read: FileReader, removal: Removal, task: Any) -> int:
    """Returns a hash of the rows to remove from a file. A sum of hashes does not depend on how rows form files."""
    removed, _ = _divided(read, removal, task)
    rows = (row for batch in removed.to_batches(1024) for row in batch.to_pylist())
    return sum(int.from_bytes(hashlib.sha256(ascii(row).encode()).digest()) for row in rows)


def _divided(read: FileReader, removal: Removal, task: Any) -> tuple[Block, Block]:
    """Returns the rows to remove from a file, and its other rows."""
    schema = arrow_schema(read.projection)
    block = tables.concat([tables.empty(schema), *(unify.conform(each, schema) for each in read([task]))])
    is_removed = removal.matches(block).cast(pa.bool_()).fill_null(False)
    return block.filter(is_removed), block.filter(pc.invert(is_removed)) if pc.any(is_removed).as_py() else block


def _keys(block: Block, names: Sequence[str]) -> Block:
    """Returns the key columns, with types that Arrow can join."""
    return tables.table(
        {name: block[name].cast(getattr(block[name].type, "storage_type", block[name].type)) for name in names}
    )


def removal_of_keys(written: Sequence[Written]) -> Removal:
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
