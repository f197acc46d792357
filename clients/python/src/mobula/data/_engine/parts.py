"""What flows between the nodes of a plan."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

import mobula
from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa


@dataclass(frozen=True, slots=True)
class Part:
    """Rows of a stored block: all of them if ``start`` is None. Within an exchange, ``partition`` says where they go."""

    ref: mobula.ObjectRef[Block]
    rows: int
    nbytes: int
    schema: pa.Schema
    start: int | None = None
    partition: int = 0

    @classmethod
    def put(cls, block: Block) -> Part:
        """Stores a block."""
        return cls(mobula.put(block), len(block), block.nbytes, block.schema)

    def load(self) -> Block:
        """Returns the rows, which stay in the object store's memory as long as they are used."""
        block = mobula.get(self.ref)
        return block if self.start is None else block.slice(self.start, self.rows)

    def slice(self, start: int, stop: int) -> Part:
        """Returns some of the rows."""
        rows = stop - start
        return self if rows == self.rows else replace(self, rows=rows, nbytes=self.nbytes * rows // self.rows, start=(self.start or 0) + start)


@dataclass(frozen=True, slots=True)
class Work:
    """What makes blocks when a task calls it. ``rows`` is how many it will make, if that is known; it is best run where ``near`` lies."""

    make: Callable[[], Iterable[Block]]
    rows: int | None = None
    near: mobula.ObjectRef[Block] | None = None


def gather(parts: Sequence[Part]) -> Block:
    """Returns the rows of parts as one block. They are copied one by one, so that together they need not fit the object store."""
    return parts[0].load() if len(parts) == 1 else tables.concat([tables.detached(part.load()) for part in parts])


def gathered(parts: Sequence[Part]) -> list[Block]:
    """Is `gather` as the function of a Work."""
    return [gather(parts)]


def count_rows(parts: Iterable[Part]) -> int:
    """Returns how many rows parts have together."""
    return sum(part.rows for part in parts)


def common_schema(parts: Sequence[Part]) -> pa.Schema | None:
    """Returns a schema that holds the rows of all parts, else that of the first; None if they have no columns."""
    schemas = [part.schema for part in parts if part.rows] or [part.schema for part in parts if len(part.schema)]
    try:
        return pa.unify_schemas(schemas, promote_options="permissive") if schemas else None
    except pa.ArrowException:
        return schemas[0]


class Cutter:
    """Hands out the rows of parts in portions, and pulls no more parts than that takes."""

    def __init__(self, parts: Iterable[Part]) -> None:
        self._parts: Iterator[Part] = iter(parts)
        self._rest: deque[Part] = deque()

    def take(self, rows: int) -> list[Part]:
        """Returns the next rows: so many, or all that are left."""
        taken = []
        while rows and (part := self._rest.pop() if self._rest else next(self._parts, None)):
            if part.rows > rows:
                self._rest.append(part.slice(rows, part.rows))
                part = part.slice(0, rows)
            if part.rows:
                taken.append(part)
                rows -= part.rows
        return taken
