"""Reading from and writing to a database, by Python's DB-API."""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any, Protocol

from mobula.data._blocks import formats, tables
from mobula.data._blocks.formats import Row
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Source
from mobula.data._io.csv_layout import distinct
from mobula.data._io.sql_results import ResultSpool
from mobula.data._lazy import is_instance
from mobula.data.datasource import Datasink, TaskContext

_FETCH_ROWS = 4096
_SEND_ROWS = 1000
_SEND_BYTES = 512 << 10
"""The most data that one call sends.

MySQL's driver joins the rows of one call into one statement, and older servers accept only 4 MiB. A character takes up
to four bytes in the statement, and escapes can double the size of binary values.
"""
_NAMED_PLACEHOLDER = re.compile(r"""'[^']*'|"[^"]*"|--.*|/\*[\s\S]*?\*/|(?<![:@$\w])[:@$]([^\W\d]\w*)|%\(([^)]+)\)s""")
"""Matches :name, @name, $name and %(name)s, and captures the name.

It also matches string literals and comments, so that placeholders inside them are ignored.
"""


class Connection(Protocol):
    """The methods of a database connection that this module uses."""

    def cursor(self) -> Any: ...
    def commit(self) -> object: ...
    def close(self) -> object: ...


def _check_factory(connect: object) -> None:
    # A connection of SQLite is callable too.
    if not callable(connect) or is_instance(connect, "sqlite3", "Connection"):
        raise TypeError(
            "connection_factory must be a function that opens a connection, such as "
            f'lambda: sqlite3.connect("shop.db"), not a {type(connect).__name__}'
        )


@dataclass(frozen=True)
class SQLSource(Source):
    """The rows of a query, which one task fetches. ``rows_wanted`` is the most rows that the plan needs.

    The task closes its connection before it gives the first block. This is because a task pauses while later stages are
    busy, and MySQL drops a client that leaves a result unread for a minute.
    """

    sql: str
    connect: Callable[[], Connection]
    parameters: Sequence[object] | Mapping[str, object] | None
    rows_wanted: int | None = None

    name = "ReadSQL"
    repeatable = False

    def __post_init__(self) -> None:
        _check_factory(self.connect)

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        return [(Work(self._blocks), block_bytes)]

    def shortened(self, rows: int) -> Source:
        return replace(self, rows_wanted=rows)

    def _blocks(self) -> Iterator[Block]:
        with closing(ResultSpool()) as spool:
            with closing(self.connect()) as connection:
                self._fetch(connection, spool)
            yield from spool.blocks()

    def _fetch(self, connection: Connection, spool: ResultSpool) -> None:
        # In SQLite the types vary from value to value, so they are known only after the last row.
        wanted = None if is_instance(connection, "sqlite3", "Connection") else self.rows_wanted
        cursor = connection.cursor()
        cursor.execute(self.sql, *([] if self.parameters is None else [self.parameters]))
        while rows := cursor.fetchmany(_FETCH_ROWS):
            spool.add(_columns(cursor.description, rows))
            if wanted is not None and spool.rows >= wanted and spool.has_all_types():
                return
        if not spool.rows and cursor.description:
            spool.add(_columns(cursor.description, []))


def _columns(description: Sequence[Sequence[Any]], rows: Sequence[Any]) -> dict[str, Sequence[Any]]:
    """Returns the values of each column. Raises an error if the rows do not have exactly one value for each."""
    names = [column[0] for column in description]
    if not rows:
        return dict.fromkeys(distinct(names), ())
    first = rows[0]
    if isinstance(first, str | bytes) or not isinstance(first, Sized) or not hasattr(first, "__getitem__"):
        raise TypeError(
            f"read_sql needs each row as a tuple or a dict, not as {type(first).__name__}: "
            "remove the row factory of the connection"
        )
    if len(first) != len(names):
        raise ValueError(
            f"the query has the columns {names}, but the number of values in a row is {len(first)}. "
            "If the connection gives dicts, give each column its own name with AS"
        )
    if isinstance(first, Mapping):
        # A driver may rename keys, as PyMySQL does with a repeated name.
        keys = names if set(names) == set(first) else list(first)
        rows = [[row[key] for key in keys] for row in rows]
    return dict(zip(distinct(names), zip(*rows, strict=True), strict=True))


@dataclass(frozen=True)
class SQLDatasink(Datasink[None]):
    """Executes a statement for each row, in one transaction for each task.

    All blocks must have the same columns in the same order.
    """

    sql: str
    connect: Callable[[], Connection]

    def __post_init__(self) -> None:
        _check_factory(self.connect)

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> None:
        named = {name for match in _NAMED_PLACEHOLDER.findall(self.sql) for name in match if name}
        with closing(self.connect()) as connection:
            if type(connection).__module__ == "sqlite3":
                # A pickled sqlite3.connect imports only the extension, which lacks the adapters of dates and times.
                importlib.import_module("sqlite3")
            cursor = connection.cursor()
            for block in blocks:
                if by_name := bool(named & set(block.column_names)):
                    block = tables.select(block, sorted(named))
                for rows in _in_calls(formats.to_rows(block)):
                    cursor.executemany(self.sql, rows if by_name else [tuple(row.values()) for row in rows])
            connection.commit()


def _in_calls(rows: Iterable[Row]) -> Iterator[list[Row]]:
    """Yields the rows for each call of the driver. A row that exceeds the limit of bytes gets a call of its own."""
    held: list[Row] = []
    held_bytes = 0
    for row in rows:
        size = sum(len(value if isinstance(value, str | bytes) else str(value)) for value in row.values())
        if held and (len(held) == _SEND_ROWS or held_bytes + size > _SEND_BYTES):
            yield held
            held, held_bytes = [], 0
        held.append(row)
        held_bytes += size
    if held:
        yield held
