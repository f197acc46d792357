"""Aggregation and join, as exchanges by key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal, TypeAlias, get_args

from mobula.data._blocks import categories, columns, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.keys import AnyOrder, Groups, Order, distinct
from mobula.data._blocks.matching import Matches, candidates
from mobula.data._blocks.tables import Block
from mobula.data._engine.exchange import ByKey
from mobula.data._engine.plan import Node, then
from mobula.data._engine.task import RESIZE, Step, TaskContext
from mobula.data._lazy import np, pa
from mobula.data.aggregate import Aggregation

JoinType: TypeAlias = Literal[
    "inner", "left_outer", "right_outer", "full_outer", "left_semi", "right_semi", "left_anti", "right_anti"
]


def aggregated(
    source: Node, keys: Sequence[str], aggregations: Sequence[Aggregation], partitions: int | None = None
) -> Node:
    """Returns the node with one row for each group, in the order of the keys."""
    for each in aggregations:
        if not isinstance(each, Aggregation):
            raise TypeError(f'aggregate needs aggregations such as Sum("price"), not {each!r}')
    inputs = [each.inputs() for each in aggregations]
    if None not in inputs:
        source = source.narrowed([*keys, *(name for names in inputs for name in names or ())])
    states = then(
        source,
        [
            Step(
                "Aggregate", partial(_states, keys, aggregations), light=None not in inputs, unit="any", summarizes=True
            ),
            RESIZE,
        ],
    )
    return ByKey(
        "Merge", [(states, Order(keys))], partial(_results, keys, aggregations), partitions or 1, has_states=bool(keys)
    )


def distinct_values(source: Node, name: str) -> Node:
    """Returns the node with one row for each value of a column.

    The rows are sorted, unless the values have no order.
    """
    firsts = then(source.narrowed([name]), [Step.each("Unique", partial(_distinct, name)), RESIZE])
    return ByKey("Merge", [(firsts, AnyOrder([name]))], partial(_sorted_distinct, name), 1)


def _distinct(name: str, block: Block) -> Block:
    return tables.table({name: distinct(categories.decoded_unless_ordered(tables.column(block, name)))})


def _sorted_distinct(name: str, block: Block) -> Block:
    return AnyOrder([name]).sort(_distinct(name, block)) if len(block) else block


def _states(
    keys: Sequence[str], aggregations: Sequence[Aggregation], blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    def of(block: Block) -> Block:
        groups = Groups(block, keys)
        states = {
            f"{_prefix(at)}{n}": state
            for at, each in enumerate(aggregations)
            for n, state in enumerate(each.states(groups, block))
        }
        return tables.table(groups.keys() | states)

    return map(of, filter(len, blocks))


def _prefix(at: int) -> str:
    return f"state of aggregation {at + 1}."


def _results(keys: Sequence[str], aggregations: Sequence[Aggregation], block: Block) -> Block:
    groups = Groups(block, keys)
    named = groups.keys()
    seen = Counter(keys)
    for at, each in enumerate(aggregations):
        seen[each.name] += 1
        name = each.name if seen[each.name] == 1 else f"{each.name}_{seen[each.name]}"
        named[name] = each.results(
            groups, [block.column(state) for state in block.column_names if state.startswith(_prefix(at))]
        )
    return tables.table(named) if groups.is_sorted else Order(keys).sort(tables.table(named))


@dataclass(frozen=True, slots=True)
class Join:
    """Joins two blocks. The rows of the result are in the order of their keys.

    ``also_equal`` has pairs of columns, one from each side, that must be equal too. Unlike a pair of keys, both stay in
    the result.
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

    def _matches(self, left: Block, right: Block) -> Matches:
        lefts = list(self.left.names)
        rights = list(self.right.names)
        for pair in self.also_equal if len(left) and len(right) else ():
            own, other = pair if pair[0] in left.column_names else pair[::-1]
            tables.check_columns([*left.column_names, *right.column_names], pair)
            if own in right.column_names or other in left.column_names:
                raise ValueError(
                    f"the condition of a join compares {own!r} and {other!r}, "
                    "so each side must have exactly one of them"
                )
            lefts.append(own)
            rights.append(other)
        return Matches(replace(self.left, names=lefts).keys(left), replace(self.right, names=rights).keys(right))

    def __call__(self, left: Block, right: Block) -> Block:
        left = _with_keys(left, self.left)
        right = _with_keys(right, self.right)
        if self.how not in ("left_outer", "left_anti", "full_outer"):
            left = candidates(left, self.left, right, self.right)
        if self.how not in ("right_outer", "right_anti", "full_outer"):
            right = candidates(right, self.right, left, self.left)
        matches = self._matches(left, right)
        if self.how.endswith(("semi", "anti")):
            is_left = self.how.startswith("left")
            return (left if is_left else right).take(matches.rows(left=is_left, matched=self.how.endswith("semi")))
        lefts, rights = matches.pairs(
            all_left=self.how in ("left_outer", "full_outer"), all_right=self.how in ("right_outer", "full_outer")
        )
        del matches  # or it would stay in memory beside the result
        left = left.take(lefts)
        right = right.take(rights)
        if self.how == "full_outer":
            for own, other in zip(self.left.names, self.right.names, strict=True):
                left = tables.with_column(left, own, _coalesced(left[own], right[other]))
        if self.how == "right_outer":
            left = left.drop_columns(self.left.names)
        else:
            right = right.drop_columns(self.right.names)
        shared = set(left.column_names) & set(right.column_names)
        if shared and self.left_suffix == self.right_suffix:
            raise ValueError(
                f"both sides of a join have the columns {sorted(shared)}: give left_suffix or right_suffix"
            )
        sides = (left, self.left_suffix), (right, self.right_suffix)
        names = [name + suffix if name in shared else name for side, suffix in sides for name in side.column_names]
        if len(set(names)) < len(names):
            raise ValueError(f"with these suffixes a join has two columns with the same name: {names}")
        return pa.Table.from_arrays([*left.columns, *right.columns], names=names)


def _coalesced(first: Column, second: Column) -> Column:
    """Returns the first column's values, and the second's where those are null."""
    both = tables.concat([tables.table({"key": first}), tables.table({"key": second})]).column(0)
    return columns.take(both, np.arange(len(first)) + len(first) * columns.to_numpy(first.is_null()))


def _with_keys(block: Block, order: Order) -> Block:
    """Gives keys to a side that had no row to show its columns."""
    return block if block.num_columns else tables.table({name: pa.nulls(0) for name in order.names})
