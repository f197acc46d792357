"""Joins, which either exchange both sides or broadcast a small side to the tasks of the other side."""

from __future__ import annotations

import copy
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal, TypeAlias, get_args

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.keys import Order
from mobula.data._blocks.lookup import Index, Lookup
from mobula.data._blocks.matching import Matches, candidates
from mobula.data._blocks.tables import Block
from mobula.data._engine.exchange import ByKey, Exchange
from mobula.data._engine.parts import Part, Work, count_rows, gather, with_one_schema
from mobula.data._engine.plan import Node, then
from mobula.data._engine.position import Layout, checksum
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._engine.task import RESIZE, Step, TaskContext
from mobula.data._lazy import np, pa
from mobula.data._progress.tracker import Total

JoinType: TypeAlias = Literal[
    "inner", "left_outer", "right_outer", "full_outer", "left_semi", "right_semi", "left_anti", "right_anti"
]

LEFT, RIGHT = 0, 1

_BROADCAST_BLOCKS_MAX = 8  # limits.md: dataBroadcastBlocks
"""The size of the largest side that is broadcast, in blocks. A run's budget has room for four blocks for each CPU."""
_HASHED_BLOCKS_MAX = 1  # limits.md: dataHashedBlocks
"""The same limit for keys whose `Index` has no slots. Such keys are hashed again for each block of the other side."""
_ENCODED_VALUES_MAX = 1 << 16
"""The largest dictionary of an encoded column. It is limited because each block of the result contains all of it."""


@dataclass(frozen=True, slots=True)
class Join:
    """Joins two blocks. The rows of the result are in the order of their keys.

    ``also_equal`` has pairs of columns, one from each side, that must be equal too. Both columns of such a pair stay in
    the result, whereas only one of a pair of keys does.
    """

    how: JoinType
    left: Order
    right: Order
    left_suffix: str
    right_suffix: str
    also_equal: Sequence[tuple[str, str]] = ()

    def __post_init__(self) -> None:
        if self.how not in get_args(JoinType):
            raise ValueError(f"join_type must be one of {', '.join(get_args(JoinType))}, not {self.how!r}")
        if not self.left.names or len(self.left.names) != len(self.right.names):
            raise ValueError(
                f"a join needs the same number of keys on both sides, not {self.left.names} and {self.right.names}"
            )

    @property
    def only_filters(self) -> bool:
        """Whether the result is a subset of the rows of one side."""
        return self.how.endswith(("semi", "anti"))

    @property
    def streamable_sides(self) -> tuple[int, ...]:
        """The sides whose rows can be joined one at a time without changing the result."""
        if self.how == "inner":
            return LEFT, RIGHT
        return () if self.how == "full_outer" else (LEFT,) if self.how.startswith("left") else (RIGHT,)

    def orders(self, left: Sequence[str], right: Sequence[str]) -> tuple[Order, Order]:
        """Returns all columns that must be equal, for sides with these columns."""
        lefts = list(self.left.names)
        rights = list(self.right.names)
        for pair in self.also_equal:
            own, other = pair if pair[0] in left else pair[::-1]
            tables.check_columns([*left, *right], pair)
            if own in right or other in left:
                raise ValueError(
                    f"the condition of a join compares {own!r} and {other!r}, "
                    "so each side must have exactly one of them"
                )
            lefts.append(own)
            rights.append(other)
        return replace(self.left, names=lefts), replace(self.right, names=rights)

    def origins(self, left: Sequence[str], right: Sequence[str]) -> dict[str, tuple[int, str]]:
        """Returns the side and the former name of each column of the result, for sides with these columns."""
        if self.only_filters:
            (side,) = self.streamable_sides
            return {name: (side, name) for name in (left, right)[side]}
        if self.how == "right_outer":
            left = [name for name in left if name not in self.left.names]
        else:
            right = [name for name in right if name not in self.right.names]
        shared = set(left) & set(right)
        if shared and self.left_suffix == self.right_suffix:
            raise ValueError(
                f"both sides of a join have the columns {sorted(shared)}: give left_suffix or right_suffix"
            )
        suffixes = self.left_suffix, self.right_suffix
        origins = [(side, name) for side, names in enumerate((left, right)) for name in names]
        names = [name + suffixes[side] if name in shared else name for side, name in origins]
        if len(set(names)) < len(names):
            raise ValueError(f"with these suffixes a join has two columns with the same name: {names}")
        return dict(zip(names, origins, strict=True))

    def __call__(self, left: Block, right: Block) -> Block:
        left = _with_keys(left, self.left)
        right = _with_keys(right, self.right)
        with _naming_keys((self.left, self.right), (left, right)):
            if self.how not in ("left_outer", "left_anti", "full_outer"):
                left = candidates(left, self.left, right, self.right)
            if self.how not in ("right_outer", "right_anti", "full_outer"):
                right = candidates(right, self.right, left, self.left)
        has_rows = len(left) and len(right)
        own, other = self.orders(left.column_names, right.column_names) if has_rows else (self.left, self.right)
        with _naming_keys((own, other), (left, right)):
            matches = Matches(own.keys(left), other.keys(right))
        if self.only_filters:
            is_left = self.how.startswith("left")
            rows = matches.rows(left=is_left, matched=self.how.endswith("semi"))
            return tables.take(left if is_left else right, rows)
        lefts, rights = matches.pairs(
            all_left=self.how in ("left_outer", "full_outer"), all_right=self.how in ("right_outer", "full_outer")
        )
        del matches  # Otherwise it would stay in memory beside the result.
        left = tables.take(left, lefts)
        right = tables.take(right, rights)
        if self.how == "full_outer":
            for name, other_name in zip(self.left.names, self.right.names, strict=True):
                left = tables.with_column(left, name, _coalesced(left[name], right[other_name]))
        origins = self.origins(left.column_names, right.column_names)
        return tables.table({new: (left, right)[side][name] for new, (side, name) in origins.items()})


@contextmanager
def _naming_keys(orders: Sequence[Order], sides: Sequence[Block]) -> Generator[None, None, None]:
    """Adds the column names of both sides to an error about a key's types. `Order.keys` names keys only by position."""
    try:
        yield
    except ValueError as error:
        for at, names in enumerate(zip(orders[LEFT].names, orders[RIGHT].names, strict=True)):
            if str(error).startswith(f"column 'key {at + 1}' has incompatible types"):
                left, right = names
                raise ValueError(
                    f"the keys of a join have incompatible types: {left!r} is {sides[LEFT][left].type} on the left "
                    f"side, and {right!r} is {sides[RIGHT][right].type} on the right side. Give them one type first, "
                    f"as in with_column({left!r}, col({left!r}).cast(...))"
                ) from None
        raise


def _coalesced(first: Column, second: Column) -> Column:
    """Returns the first column's values, and the second's where those are null."""
    both = tables.concat([tables.table({"key": first}), tables.table({"key": second})]).column(0)
    return columns.take(both, np.arange(len(first)) + len(first) * columns.to_numpy(first.is_null()))


def _with_keys(block: Block, order: Order) -> Block:
    """Adds empty key columns to a side whose columns are unknown because it had no rows."""
    return block if block.num_columns else tables.table({name: pa.nulls(0) for name in order.names})


class Joined(ByKey):
    """A join by an exchange. Unless it ``is_sorted``, the program accepts its rows in any order."""

    def __init__(self, left: Node, right: Node, join: Join, partitions: int | None, *, is_sorted: bool = True) -> None:
        super().__init__("Join", [(left, join.left), (right, join.right)], join, partitions)
        self.join = join
        self.is_sorted = is_sorted

    def _sampled_bounds(
        self, exchange: Exchange, orders: Sequence[Order], partitions: int
    ) -> tuple[Block, Array | None]:
        with _naming_keys(orders, exchange.empty):
            return super()._sampled_bounds(exchange, orders, partitions)


class _Held(Node):
    """Blocks that a run has stored for a single reader. Each block is released when it is passed on.

    Attributes:
        names: the columns of the blocks. There are none if the types of the blocks conflict.
    """

    name = "Blocks"

    def __init__(self, parts: Iterable[Part]) -> None:
        self.held = deque(with_one_schema([part.counted() for part in parts]))
        self.nbytes = sum(part.nbytes for part in self.held)
        self.names: list[str] = self.held[0].schema.names if len({part.schema for part in self.held}) == 1 else []
        self._rows = count_rows(self.held)

    def fits(self, run: Run) -> bool:
        """Reports whether the blocks can be broadcast."""
        return bool(self.names) and self.nbytes <= _BROADCAST_BLOCKS_MAX * run.block_bytes

    def planned_total(self, run: Run) -> Total | None:
        return Total(self._rows)

    def parts(self, run: Run) -> Iterator[Part]:
        while self.held:
            yield self.held.popleft()


class BroadcastJoin(Node):
    """A join that computes the side ``small`` first. The tasks of the other side then look up their rows in it.

    ``streamed_names`` are the columns of the other side, if all its blocks have the same schema. If it is None, those
    blocks are stored first and given a common schema. If ``small`` turns out to be large, an inner join tries to
    broadcast the other side. If neither side can be broadcast, the node falls back to the exchange ``joined``.
    """

    def __init__(self, joined: Joined, small: int, streamed_names: Sequence[str] | None) -> None:
        self.name = f"Join(broadcast the {('left', 'right')[small]} side if it is small)"
        self.inputs = joined.inputs
        self._joined = joined
        self._small = small
        self._streamed_names = streamed_names
        self._encoded: frozenset[str] = frozenset()

    def planned_total(self, run: Run) -> Total | None:
        return None

    def parts(self, run: Run) -> Iterator[Part]:
        yield from self.settled(run).parts(run)

    def encoded(self, names: frozenset[str]) -> BroadcastJoin:
        """Returns the join for a reader that accepts some columns as dictionaries."""
        node = copy.copy(self)
        node._encoded = names
        return node

    def settled(self, run: Run) -> Node:
        run.progress.last_node = None
        join = self._joined.join
        first = _Held(self.inputs[self._small].parts(run))
        other = self.inputs[1 - self._small]
        names = self._streamed_names
        is_small = first.fits(run)
        if names is None or (not is_small and self._small in join.streamable_sides):
            other = second = _Held(other.parts(run))
            names = second.names
            if not is_small and second.fits(run) and self._small in join.streamable_sides and first.names:
                step = self._lookup(run, 1 - self._small, second, first.names)
                if step is not None:
                    return then(first, [step, RESIZE])
        if is_small and names and (step := self._lookup(run, self._small, first, names)) is not None:
            return then(other, [step, RESIZE]).settled(run)  # The other side may be a broadcast join too.
        return self._joined.with_inputs([first, other] if self._small == LEFT else [other, first])

    def _lookup(self, run: Run, side: int, small: _Held, streamed_names: Sequence[str]) -> Step | None:
        """Indexes a side. Returns the step that joins blocks with it, or None if an exchange is better."""
        join = self._joined.join
        names = (small.names, streamed_names) if side == LEFT else (streamed_names, small.names)
        try:
            orders = join.orders(*names)
            origins = join.origins(*names)
        except ValueError:  # The exchange raises the same error, unless there are no rows.
            return None
        order = orders[side]
        needs_slots = small.nbytes > _HASHED_BLOCKS_MAX * run.block_bytes
        if needs_slots and len(order.names) > 1:
            return None
        encoded = [name for new, (origin, name) in origins.items() if origin == side and new in self._encoded]
        work = Work(partial(_indexed, order, encoded, list(small.held)), near=small.held[0].ref)
        index = [part.counted() for part in run_stage(run, "Join: index", [[work]], ())]
        if len(index) != len(Index._fields) or (needs_slots and not Index(*index).slots.rows):
            return None
        return Step("Join", _Probe(join, orders, origins, side, index).apply, light=True, unit="any")


def _indexed(order: Order, encoded: Sequence[str], parts: Sequence[Part]) -> Iterator[Layout | Block]:
    block = gather(parts)
    yield Layout(checksum(order.keys(block), 0))
    for name in set(encoded) - set(order.names):
        if block[name].type in (pa.string(), pa.large_string()):
            values = columns.whole(block[name]).dictionary_encode()
            if len(values.dictionary) <= _ENCODED_VALUES_MAX:
                block = tables.with_column(block, name, values)
    yield from Index.of(block, order)


@dataclass(frozen=True, slots=True)
class _Probe:
    """Joins the blocks of one side with the index of the side ``small``."""

    join: Join
    orders: tuple[Order, Order]
    origins: dict[str, tuple[int, str]]
    small: int
    index: Sequence[Part]

    def apply(self, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
        index = Index(*(part.load() for part in self.index))
        lookup = Lookup(index, self.orders[self.small])
        for block in filter(lambda block: block.num_columns, blocks):
            with _naming_keys(self.orders, (index.rows, block) if self.small == LEFT else (block, index.rows)):
                yield from self._joined(index, lookup, block)

    def _joined(self, index: Index, lookup: Lookup, block: Block) -> Iterator[Block]:
        keys = self.orders[1 - self.small].keys(block)
        if self.join.only_filters:
            yield tables.take(block, np.flatnonzero((lookup.firsts(keys) >= 0) == self.join.how.endswith("semi")))
            return
        for rows, matches in lookup.pairs(keys, keeps_all=self.join.how != "inner"):
            streamed = block if rows is None else tables.take(block, rows)
            yield tables.table(
                {
                    new: columns.take(index.rows[name], matches) if side == self.small else streamed[name]
                    for new, (side, name) in self.origins.items()
                }
            )
