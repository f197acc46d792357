"""Holds the result of a query, and gives its columns the types that keep all of their values."""

from __future__ import annotations

import datetime
import pickle
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from mobula.data._blocks import columns, tables, unify
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa

_HELD_IN_MEMORY_BYTES = 16 << 20


class ResultSpool:
    """Keeps rows, on disk if they are large, and then gives them as blocks with one schema."""

    def __init__(self) -> None:
        self.rows = 0
        self._count = 0
        self._file = tempfile.SpooledTemporaryFile(_HELD_IN_MEMORY_BYTES)
        self._types: dict[str, pa.DataType | None] = {}  # None stands for a column of Python objects.
        self._has_long_integers: set[str] = set()

    def add(self, values: Mapping[str, Sequence[Any]]) -> None:
        """Adds rows, which are given as the driver's values of each column."""
        block = tables.table({name: _column(each) for name, each in values.items()})
        for name, column in zip(block.column_names, block.columns, strict=True):
            if any(pa.types.is_integer(leaf.type) and not columns.fits_floats(leaf) for leaf in _leaves(column)):
                self._has_long_integers.add(name)
            self._types[name] = self._widened(name, column.type)
        pickle.dump(block, self._file)
        self._count += 1
        self.rows += len(block)

    def _widened(self, name: str, kind: pa.DataType) -> pa.DataType | None:
        known = self._types.get(name, pa.null())
        if known is None or columns.special(kind) or not _have_same_keys(known, kind):
            return None
        try:
            wide = unify.common_type(name, known, kind)
        except ValueError:
            return None
        return None if name in self._has_long_integers and _becomes_float([known, kind], wide) else wide

    def has_all_types(self) -> bool:
        """Reports whether every column has had a value."""
        return not any(kind is not None and pa.types.is_null(kind) for kind in self._types.values())

    def blocks(self) -> Iterator[Block]:
        """Yields all rows."""
        self._file.seek(0)
        for _ in range(self._count):
            block = pickle.load(self._file)
            yield tables.table({name: _converted(name, block[name], kind) for name, kind in self._types.items()})

    def close(self) -> None:
        """Deletes the rows."""
        self._file.close()


def _column(values: Sequence[Any]) -> Column:
    """Returns a column of the type that Arrow infers, or of Python objects if that type would change a value."""
    column = columns.to_arrow(values) if values else pa.nulls(0)
    if pa.types.is_floating(column.type):
        is_exact = bool not in set(map(type, values))
    elif pa.types.is_nested(column.type) or pa.types.is_time(column.type):
        is_exact = all(map(_is_kept, values, column.to_pylist()))
    else:
        is_exact = True
    return column if is_exact else columns.pickled(values)


def _is_kept(given: object, stored: Any) -> bool:
    """Reports whether Arrow has stored a value unchanged.

    Arrow adds the keys of all other dicts to a dict, drops the offset of a time, and turns a bool among floats into a
    number.
    """
    if isinstance(given, dict):
        return (
            isinstance(stored, dict)
            and given.keys() == stored.keys()
            and all(_is_kept(value, stored[key]) for key, value in given.items())
        )
    if isinstance(given, list | tuple):
        return isinstance(stored, list) and all(map(_is_kept, given, stored))
    if isinstance(given, datetime.time):
        return given.tzinfo is None
    if isinstance(given, str):
        return isinstance(stored, str)
    return isinstance(given, bool) == isinstance(stored, bool)


def _leaves(column: Column) -> Iterator[Column]:
    """Yields the plain values within lists and structs, or a plain column itself."""
    if pa.types.is_struct(column.type):
        for field in column.flatten():
            yield from _leaves(field)
    elif columns.is_list(column.type):
        yield from _leaves(columns.whole(column).flatten())
    else:
        yield column


def _have_same_keys(first: pa.DataType, second: pa.DataType) -> bool:
    """Reports whether the structs within two types have the same fields, so that a common type adds none."""
    if pa.types.is_struct(first) and pa.types.is_struct(second):
        others = {field.name: field.type for field in second}
        return {field.name for field in first} == others.keys() and all(
            _have_same_keys(field.type, others[field.name]) for field in first
        )
    if columns.is_list(first) and columns.is_list(second):
        return _have_same_keys(first.value_type, second.value_type)
    return True


def _becomes_float(kinds: Sequence[pa.DataType], wide: pa.DataType) -> bool:
    """Reports whether the common type of some types turns integers into floats, at any depth."""
    kinds = [kind for kind in kinds if not pa.types.is_null(kind)]
    if pa.types.is_struct(wide):
        return any(_becomes_float([kind.field(field.name).type for kind in kinds], field.type) for field in wide)
    if columns.is_list(wide):
        return _becomes_float([kind.value_type for kind in kinds], wide.value_type)
    return bool(pa.types.is_floating(wide)) and any(map(pa.types.is_integer, kinds))


def _converted(name: str, values: Column, kind: pa.DataType | None) -> Column:
    if kind is not None:
        return unify.convert(name, values, kind)
    return values if columns.special(values.type) else columns.pickled(columns.to_list(values))
