"""Parts and work, which the nodes of a plan pass to each other."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, cast

import mobula
from mobula.data._blocks import categories, tables, unify
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._engine.position import Layout, Origin
from mobula.data._errors import RecomputationError
from mobula.data._lazy import pa
from mobula.exceptions import ObjectLostError

logger = logging.getLogger("mobula.data")

_NOT_RECONSTRUCTED = (
    "It was a block of a dataset, and could not be computed again. One cause is a function that gives other rows, "
    "or other keys for a sort, a group "
    "or a join, when it runs again. Run the dataset again; if it was materialized, call materialize() again."
)


@dataclass(frozen=True, slots=True)
class Part:
    """A range of rows of a stored block, or the whole block if ``start`` is None.

    Attributes:
        partition: the partition that the rows go to, within an exchange.
        origin: the input from which a task computed the block. If it is set, ``ref`` holds an Output. Otherwise
            ``ref`` holds the block itself.
        stored_rows: how many rows a reconstructed block must have, once the run relies on that number.
        is_converted: the block is stored with another schema, and gets ``schema`` when it is loaded.
        null_columns: the columns without values, whose types do not count when schemas are unified.
        category_lists: the names of ordered columns, each with the categories that it gets when the block is loaded.
    """

    ref: mobula.ObjectRef[Any]
    rows: int
    nbytes: int
    schema: pa.Schema
    start: int | None = None
    partition: int = 0
    origin: Origin | None = None
    stored_rows: int | None = None
    is_converted: bool = False
    null_columns: tuple[str, ...] = ()
    category_lists: tuple[tuple[str, Column], ...] = ()

    @classmethod
    def put(cls, block: Block) -> Part:
        """Stores a block."""
        return cls(
            mobula.put(tables.for_storing(block)),
            len(block),
            block.nbytes,
            block.schema,
            null_columns=tables.null_columns(block),
        )

    @property
    def is_plain(self) -> bool:
        """Whether ``ref`` holds just the rows, as a table."""
        return self.start is None and self.origin is None and not self.is_converted

    @property
    def block_schema(self) -> unify.BlockSchema:
        """What is known of the types of the rows."""
        return unify.BlockSchema(self.schema, self.null_columns)

    def load(self) -> Block:
        """Returns the rows, which stay in the object store's memory as long as they are used."""
        try:
            block = mobula.get(self.ref)
        except ObjectLostError as error:
            if self.origin is not None:  # The runtime does not pass on the error of a task that reconstructs a block.
                error.add_note(_NOT_RECONSTRUCTED)
            raise
        if self.origin is not None:
            # A task that ran again may have returned None in place of this block (speculation.py).
            origin, block = cast(Any, block or (None, None))
            if origin != self.origin or (self.stored_rows is not None and len(block) != self.stored_rows):
                raise RecomputationError(
                    "a block was lost with its node, and a function gave other rows when it ran again, "
                    "or other keys for a sort, a group or a join. "
                    "The run stops, because rows would be lost or repeated. Run the dataset again; "
                    "if it was materialized, call materialize() again"
                )
        if self.start is not None:
            block = block.slice(self.start, self.rows)
        if self.is_converted:
            block = unify.conform(block, self.schema)
        for name, values in self.category_lists:
            block = tables.with_column(block, name, categories.recoded(block[name], values))
        return block

    def with_schema(self, schema: pa.Schema) -> Part:
        """Returns the same rows with another schema, which must be able to represent them."""
        return self if schema == self.schema else replace(self, schema=schema, is_converted=True)

    def counted(self) -> Part:
        """Returns a part that verifies its row count when it is loaded, for a node that relies on that count."""
        return self if self.origin is None or self.stored_rows is not None else replace(self, stored_rows=self.rows)

    def slice(self, start: int, stop: int) -> Part:
        """Returns some of the rows."""
        rows = stop - start
        whole = self.counted()
        return (
            whole
            if rows == self.rows
            else replace(whole, rows=rows, nbytes=self.nbytes * rows // self.rows, start=(self.start or 0) + start)
        )


@dataclass(frozen=True, slots=True)
class Work:
    """A function that a task calls to make blocks.

    ``rows`` is the number of rows that it will make, if that is known. It is best run on the node that stores ``near``.
    If it is not ``repeatable``, a second call may make different rows, so a task that resumes verifies the rows that it
    skips. ``make`` may give a `Layout` before its blocks. ``share`` is its estimated fraction of the stage's whole
    input, or 0 if that is unknown. If ``make`` joins smaller batches into blocks, ``unjoined`` gives those batches.
    """

    make: Callable[[], Iterable[Block]]
    rows: int | None = None
    near: mobula.ObjectRef[Any] | None = None
    repeatable: bool = True
    share: float = 0.0
    unjoined: Callable[[], Iterable[Block]] | None = None


def gather(parts: Sequence[Part]) -> Block:
    """Returns the rows of parts as one block.

    They are copied one by one, so that together they need not fit the object store.
    """
    return parts[0].load() if len(parts) == 1 else tables.concat([tables.detached(part.load()) for part in parts])


def gathered(parts: Sequence[Part]) -> list[Layout | Block]:
    """Calls `gather`, and returns the result in the form that a Work needs.

    The layout is the block's length, because a reconstructed block of another length has different rows at the same
    positions.
    """
    block = gather(parts)
    return [Layout(len(block)), block]


def count_rows(parts: Iterable[Part]) -> int:
    """Returns how many rows parts have together."""
    return sum(part.rows for part in parts)


def _unified(parts: Sequence[Part]) -> pa.Schema | None:
    """Returns the schema that can represent the rows of all parts, or None if their types conflict."""
    parts = [part for part in parts if part.rows] or parts
    if all(part.schema == parts[0].schema for part in parts):
        return parts[0].schema if parts else None
    try:
        return unify.merged([part.block_schema for part in parts]).schema
    except ValueError:
        return None


def common_schema(parts: Sequence[Part]) -> pa.Schema | None:
    """Returns a schema for the rows of all parts, or the first part's schema if their types conflict.

    It returns None if the parts have no columns.
    """
    parts = [part for part in parts if part.rows] or [part for part in parts if len(part.schema)]
    return (_unified(parts) or parts[0].schema) if parts else None


def with_one_schema(parts: Sequence[Part]) -> list[Part]:
    """Returns parts that all have the same schema when they are loaded. Parts whose types conflict stay as they are."""
    schema = _unified(parts)
    return [part.with_schema(schema) for part in parts] if schema else list(parts)


def with_schema_so_far(parts: Iterable[Part]) -> Iterator[Part]:
    """Yields each part with a schema that covers it and all earlier parts, unless their types conflict.

    Warns once if that schema gets wider.
    """
    so_far: unify.BlockSchema | None = None
    has_warned = False
    for part in filter(lambda part: part.rows, parts):
        earlier = so_far or part.block_schema
        try:
            so_far = unify.merged([earlier, part.block_schema])
        except ValueError:
            yield part
            continue
        if not has_warned and so_far.schema != earlier.schema and (change := _widening(earlier, so_far.schema)):
            has_warned = True
            logger.warning(
                "%s. Make the function return the same columns and types for all rows, or call materialize() first",
                change,
            )
        yield part.with_schema(so_far.schema)


def _widening(earlier: unify.BlockSchema, schema: pa.Schema) -> str | None:
    """Describes how a wider schema differs from the schema of earlier rows. Returns None if it does not."""
    known = earlier.known_types()
    for field in schema:
        if field.name not in earlier.schema.names:
            return f"the rows so far had no column {field.name!r}, which later rows have"
        if known.get(field.name, field.type) != field.type:
            return (
                f"column {field.name!r} was {known[field.name]} in the rows so far, and is {field.type} in later rows"
            )
    return None


class Slicer:
    """Returns the rows of parts in portions, and pulls only as many parts as it needs."""

    def __init__(self, parts: Iterable[Part]) -> None:
        self._parts: Iterator[Part] = iter(parts)
        self._rest: deque[Part] = deque()

    def take(self, rows: int) -> list[Part]:
        """Returns the next ``rows`` rows, or all remaining rows if there are fewer."""
        taken = []
        while rows and (part := self._rest.pop() if self._rest else next(self._parts, None)):
            if part.rows > rows:
                self._rest.append(part.slice(rows, part.rows))
                part = part.slice(0, rows)
            if part.rows:
                taken.append(part.counted())
                rows -= part.rows
        return taken
