"""Reading from and writing to a database, by Python's DB-API."""

from __future__ import annotations

import pickle
import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Protocol

from mobula.data._blocks import columns, formats, tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._io.csv_layout import distinct
from mobula.data._lazy import is_instance, pa, pc
from mobula.data.datasource import BlockMetadata, Datasink, Datasource, ReadTask, TaskContext

_FETCH_ROWS = 4096
_HELD_IN_MEMORY_BYTES = 16 << 20
_NAMED_PLACEHOLDER = re.compile(r"""'[^']*'|"[^"]*"|--.*|/\*[\s\S]*?\*/|(?<![:@$\w])[:@$]([^\W\d]\w*)|%\(([^)]+)\)s""")
"""Matches :name, @name, $name and %(name)s in its groups.

It also matches texts and comments, so that it finds no placeholder in them.
"""


class Connection(Protocol):
    """What is used of a connection."""

    def cursor(self) -> Any: ...
    def commit(self) -> object: ...
    def close(self) -> object: ...


@dataclass(frozen=True)
class SQLDatasource(Datasource):
    """The rows of a query, which one task fetches."""

    sql: str
    connect: Callable[[], Connection]
    parameters: Sequence[object] | Mapping[str, object] | None

    def get_read_tasks(self, parallelism: int) -> list[ReadTask]:
        return [ReadTask(self._fetch, BlockMetadata())]

    def _fetch(self) -> Iterator[Block]:
        with closing(self.connect()) as connection:
            cursor = connection.cursor()
            cursor.execute(self.sql, *([] if self.parameters is None else [self.parameters]))
            yield from _with_one_schema(_batches(cursor), types_vary=is_instance(connection, "sqlite3", "Connection"))


def _batches(cursor: Any) -> Iterator[Block]:
    while rows := cursor.fetchmany(_FETCH_ROWS):
        yield formats.from_batch(
            dict(zip(distinct([column[0] for column in cursor.description]), zip(*rows, strict=True), strict=True))
        )


def _with_one_schema(blocks: Iterator[Block], *, types_vary: bool) -> Iterator[Block]:
    """Holds blocks back, on disk if they are large, until the type of every column is known.

    In most databases the first value of a column shows its type. In SQLite the types vary from value to value, so all
    rows are needed.
    """
    types = _ColumnTypes()
    held = 0
    with tempfile.SpooledTemporaryFile(_HELD_IN_MEMORY_BYTES) as spool:
        for block in blocks:
            types.add(block)
            pickle.dump(block, spool)
            held += 1
            if not types_vary and types.are_known():
                break
        spool.seek(0)
        for _ in range(held):
            yield types.apply(pickle.load(spool))
    for block in blocks:
        types.add(block)
        yield types.apply(block)


class _ColumnTypes:
    """The types that hold the values of the blocks so far. None stands for a column of Python objects."""

    def __init__(self) -> None:
        self._types: dict[str, pa.DataType | None] = {}
        self._has_long_integers: set[str] = set()

    def add(self, block: Block) -> None:
        """Takes the values of a block into account."""
        for name, values in zip(block.column_names, block.columns, strict=True):
            if pa.types.is_integer(values.type) and any(
                abs(each.as_py() or 0) > unify.FLOAT_EXACT_MAX for each in pc.min_max(values).values()
            ):
                self._has_long_integers.add(name)
            self._types[name] = self._widened(name, values.type)

    def _widened(self, name: str, kind: pa.DataType) -> pa.DataType | None:
        known = self._types.get(name, pa.null())
        if known is None or columns.special(kind):
            return None
        try:
            wide = unify.common_type(name, known, kind)
        except ValueError:
            return None
        return None if pa.types.is_floating(wide) and name in self._has_long_integers else wide

    def are_known(self) -> bool:
        """Reports whether every column has had a value."""
        return not any(kind is not None and pa.types.is_null(kind) for kind in self._types.values())

    def apply(self, block: Block) -> Block:
        """Returns a block with these types."""
        return tables.table({name: self._converted(name, block[name], kind) for name, kind in self._types.items()})

    @staticmethod
    def _converted(name: str, values: columns.Column, kind: pa.DataType | None) -> columns.Column:
        if kind is not None:
            return unify.convert(name, values, kind)
        return values if columns.special(values.type) else columns.pickled(columns.to_list(values))


@dataclass(frozen=True)
class SQLDatasink(Datasink[None]):
    """Executes a statement for each row, in one transaction for each task.

    All blocks must have the same columns in the same order.
    """

    sql: str
    connect: Callable[[], Connection]

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> None:
        named = {name for match in _NAMED_PLACEHOLDER.findall(self.sql) for name in match if name}
        with closing(self.connect()) as connection:
            for block in blocks:
                rows = formats.to_rows(block)
                if named & set(block.column_names):
                    tables.check_columns(block.column_names, sorted(named))
                    connection.cursor().executemany(self.sql, [{name: row[name] for name in named} for row in rows])
                else:
                    connection.cursor().executemany(self.sql, [tuple(row.values()) for row in rows])
            connection.commit()
