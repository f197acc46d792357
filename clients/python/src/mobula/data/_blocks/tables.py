"""Blocks as tables: choosing their columns, joining and cutting them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, TypeAlias

from mobula.data._blocks import categories, columns, pandas_metadata, unify
from mobula.data._blocks.columns import Array, Column
from mobula.data._errors import MissingColumnError
from mobula.data._lazy import pa

Block: TypeAlias = Any
"""A Table of Arrow."""


def table(named: dict[str, Column]) -> Block:
    """Returns the block with these columns."""
    return pa.Table.from_arrays(list(named.values()), names=list(named))


def empty(schema: pa.Schema | None) -> Block:
    """Returns a block without rows."""
    return table({field.name: columns.nulls(0, field.type) for field in schema or ()})


def check_columns(present: Sequence[str], wanted: Iterable[str]) -> None:
    """Raises ValueError, which lists the columns that are present, if one that is wanted is not."""
    for name in wanted:
        if name not in present:
            raise MissingColumnError(f"there is no column {name!r}; the columns are {list(present)}")


def column(block: Block, name: str) -> Column:
    """Returns a column by its name."""
    check_columns(block.column_names, [name])
    return block.column(name)


def select(block: Block, names: Sequence[str]) -> Block:
    """Returns the named columns, in that order."""
    check_columns(block.column_names, names)
    return block.select(names)


def take(block: Block, rows: Array | Column) -> Block:
    """Returns the rows with these numbers. A null number gives a row of nulls."""
    try:
        return block.take(columns.to_arrow(rows))
    except pa.ArrowNotImplementedError:
        return pa.Table.from_arrays([columns.take(values, rows) for values in block.columns], schema=block.schema)


def where(block: Block, condition: Any) -> Block:
    """Returns the rows for which a column of booleans or an expression of Arrow is true."""
    plain = pa.schema(field.with_type(columns.without_views(field.type)) for field in block.schema)
    if plain == block.schema:
        return block.filter(condition)
    return block.cast(plain).filter(condition).cast(block.schema)


def null_columns(block: Block) -> tuple[str, ...]:
    """Returns the names of the columns that have no values. Their types may be guesses."""
    return tuple(
        name for name, values in zip(block.column_names, block.columns, strict=True) if values.null_count == len(values)
    )


def with_column(block: Block, name: str, values: Column) -> Block:
    """Returns the block with a column replaced, or added at its end."""
    if len(values) != len(block):
        raise ValueError(f"column {name!r} has {len(values)} values for {len(block)} rows")
    if name in block.column_names:
        return pandas_metadata.updated(block.set_column(block.column_names.index(name), name, values), block.schema)
    return pandas_metadata.without(block.append_column(name, values), [name])


def with_aligned_categories(block: Block) -> Block:
    """Returns a block in which all chunks of a column have the same ordered categories."""
    for name, values in zip(block.column_names, block.columns, strict=True):
        if values.num_chunks > 1 and categories.is_ordered(values.type):
            block = with_column(block, name, categories.aligned(name, [values])[0])
    return block


def concat(blocks: Sequence[Block], *, mixed: bool = False) -> Block:
    """Returns the rows of all blocks.

    A column that some lack is null there, and one of several types gets the widest.
    """
    blocks = [block for block in blocks if len(block)] or blocks[:1]
    if len(blocks) <= 1:
        return blocks[0] if blocks else table({})
    return pa.concat_tables(unify.unified(blocks, mixed=mixed))


def detached(block: Block) -> Block:
    """Returns a copy, which does not keep the block in the object store's memory."""
    if not len(block) or not block.num_columns:
        return block
    return pa.Table.from_arrays([pa.concat_arrays(each.chunks) for each in block.columns], schema=block.schema)


def for_storing(block: Block) -> Any:
    """Returns what is pickled as the block with all its categories.

    The client's own pickling leaves out categories that no row has.
    """
    return _WithCategories(block) if any(map(pa.types.is_dictionary, block.schema.types)) else block


class _WithCategories:
    def __init__(self, block: Block) -> None:
        self._block = block

    def __reduce__(self) -> tuple[Any, ...]:
        def pieces(values: Column) -> Any:
            return (
                [(chunk.indices, chunk.dictionary) for chunk in values.chunks]
                if pa.types.is_dictionary(values.type)
                else values
            )

        return _from_pieces, (self._block.schema, list(map(pieces, self._block.columns)))


def _from_pieces(schema: pa.Schema, pieces: Sequence[Any]) -> Block:
    def joined(kind: pa.DataType, chunks: Sequence[tuple[Column, Column]]) -> Column:
        return pa.chunked_array(
            [pa.DictionaryArray.from_arrays(*chunk, ordered=kind.ordered, safe=False) for chunk in chunks], kind
        )

    values = [
        joined(kind, each) if pa.types.is_dictionary(kind) else each
        for kind, each in zip(schema.types, pieces, strict=True)
    ]
    return pa.Table.from_arrays(values, schema=schema)


def even_bounds(total: int, count: int) -> list[int]:
    """Returns the count + 1 bounds of ranges that cover total and differ by at most one in length."""
    return [i * total // count for i in range(count + 1)]


def split(block: Block, count: int) -> list[Block]:
    """Cuts a block into so many of about one length."""
    return [block.slice(start, stop - start) for start, stop in pairwise(even_bounds(len(block), count))]


def split_bytes(block: Block, size: int) -> list[Block]:
    """Cuts a block into ones of about so many bytes."""
    return split(block, max(1, min(len(block), round(block.nbytes / size))))


def by_rows(blocks: Iterable[Block], size: int | None) -> Iterator[Block]:
    """Yields the rows in blocks of so many, and last the rest. With None, the blocks that are not empty."""
    if size is None:
        yield from filter(len, blocks)
        return
    held: list[Block] = []
    missing = size
    for block in blocks:
        start = 0
        while len(block) - start >= missing:
            yield concat([*held, block.slice(start, missing)])
            held, start, missing = [], start + missing, size
        if start < len(block):
            held.append(detached(block.slice(start, len(block) - start)))
            missing -= len(block) - start
    if held:
        yield concat(held)


def by_bytes(blocks: Iterable[Block], size: int, is_due: Callable[[int], bool] | None = None) -> Iterator[Block]:
    """Yields the rows in blocks of about so many bytes, or in a smaller block if ``is_due`` accepts its bytes."""
    held: list[Block] = []
    held_bytes = 0
    for block in blocks:
        held.append(block)
        held_bytes += block.nbytes
        if held_bytes >= size // 2 or (is_due is not None and is_due(held_bytes)):
            joined, held, held_bytes = compact(held), [], 0
            yield from split_bytes(joined, size)
            del joined
        del block  # or it would stay in memory while the next is made
    if held:
        yield compact(held)


def compact(blocks: list[Block]) -> Block:
    """Joins blocks; by a copy if they are many, since every chunk is pickled by itself.

    The program has not asked for this join, so conflicting types must not make it fail.
    """
    joined = concat(blocks, mixed=True)
    return joined.combine_chunks() if len(blocks) > 4 else joined


def without_pickles(block: Block) -> Block:
    """Returns the block. Raises TypeError if it has a column of pickled objects."""
    for field in block.schema:
        if columns.special(field.type) == columns.OBJECT:
            raise TypeError(
                f"column {field.name!r} has values that fit no type of Arrow, "
                "and enable_fallback_to_arrow_object_ext_type is False"
            )
    return block
