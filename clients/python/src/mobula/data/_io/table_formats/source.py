"""Code that the readers of the table formats share."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from mobula.data._blocks import tables, unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison, Condition, all_of, restricted
from mobula.data._engine.parts import Work
from mobula.data._engine.source import Source
from mobula.data._io.table_formats.filters import is_portable
from mobula.data._io.table_formats.versions import TableRead
from mobula.data._lazy import pa

_GROWTH = 3
"""Estimates how many bytes of blocks one stored byte gives."""


class Piece(NamedTuple):
    """The part of a table that one call reads.

    ``rows`` is its exact number of rows, if that is known. ``stored_bytes`` is the stored size of all its columns.
    """

    read: Callable[[], Iterable[Block]]
    rows: int | None
    stored_bytes: int


class TableSource(Source):
    """One version of a table. A subclass defines `_pieces`, which reads the columns of ``_schema``.

    It may leave out any rows that do not meet ``_condition``. The plan's own filter decides about each row.
    """

    reads: Sequence[TableRead] = ()

    def __init__(self, schema: pa.Schema, columns: Sequence[str] | None = None) -> None:
        self._column_count = max(1, len(schema))
        tables.check_columns(schema.names, columns or ())
        if columns is not None and not columns:
            raise ValueError("a table cannot be read without columns: name at least one, or pass None for all")
        self._schema = pa.schema({name: schema.field(name).type for name in columns or schema.names})
        self._condition: Condition | None = None

    def _pieces(self) -> list[Piece]:
        """Returns the pieces in the order of the table."""
        raise NotImplementedError

    def _can_pass(self, comparison: Comparison) -> bool:
        """Reports whether the library may be given a portable comparison."""
        return True

    def pieces(self, tasks: int, block_bytes: int) -> list[tuple[Work, int]]:
        share = _GROWTH * len(self._schema) / self._column_count
        return [
            (Work(partial(_with_schema, piece.read, self._schema), piece.rows), int(piece.stored_bytes * share))
            for piece in self._pieces() or [Piece(list, 0, 0)]
        ]

    def schema(self) -> pa.Schema:
        return self._schema

    def narrowed(self, names: Sequence[str]) -> Source:
        tables.check_columns(self._schema.names, names)
        kept = [field for field in self._schema if field.name in names]
        source = copy.copy(self)
        source._schema = pa.schema(kept or [min(self._schema, key=lambda field: not pa.types.is_primitive(field.type))])
        return source

    def filtered(self, condition: Condition) -> Source:
        def is_usable(each: Comparison) -> bool:
            return (
                each.column in self._schema.names
                and is_portable(each, self._schema.field(each.column).type)
                and self._can_pass(each)
            )

        if (usable := restricted(condition, is_usable)) is None:
            return self
        source = copy.copy(self)
        source._condition = all_of(self._condition, usable)
        return source


def known_rows(pieces: Iterable[Piece]) -> int | None:
    """Returns the number of rows in all pieces, if each of them knows its own."""
    counts = [piece.rows for piece in pieces]
    return None if None in counts else sum(filter(None, counts))


def _with_schema(read: Callable[[], Iterable[Block]], schema: pa.Schema) -> Iterator[Block]:
    """Yields the blocks converted to a schema, or one empty block if there are no rows."""
    is_empty = True
    for block in filter(len, read()):
        is_empty = False
        yield unify.conform(block, schema)
    if is_empty:
        yield tables.empty(schema)
