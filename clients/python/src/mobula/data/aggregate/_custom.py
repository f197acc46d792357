"""The base classes of aggregations that are written in Python."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

from mobula.data._blocks import columns, formats
from mobula.data._blocks.columns import Column
from mobula.data._blocks.formats import Row
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data.aggregate._columns import Aggregation

State = TypeVar("State")
Result = TypeVar("Result")


class AggregateFn(Aggregation, Generic[State]):
    """An aggregation that is defined by functions. Give either ``accumulate_row`` or ``accumulate_block``.

    Args:
        init: takes the key of a group, and returns a new state.
        merge: takes two states, and returns their combination.
        name: the name of the result.
        accumulate_row: takes a state and a row, and returns the next state.
        accumulate_block: takes a state and an Arrow table with rows of one group, and returns the next state.
        finalize: converts the last state to the result. By default, the state is the result.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.aggregate import AggregateFn
        >>> product = AggregateFn(
        ...     init=lambda key: 1,
        ...     accumulate_row=lambda state, row: state * row["item"],
        ...     merge=lambda first, second: first * second,
        ...     name="product",
        ... )
        >>> data.from_items([2, 3, 4]).aggregate(product)
        {'product': 24}
    """

    def __init__(
        self,
        init: Callable[[Any], State],
        merge: Callable[[State, State], State],
        name: str,
        accumulate_row: Callable[[State, Row], State] | None = None,
        accumulate_block: Callable[[State, Block], State] | None = None,
        finalize: Callable[[State], object] | None = None,
    ) -> None:
        if accumulate_row is not None and accumulate_block is None:
            self._accumulate: Callable[[State, Block], State] = functools.partial(_row_by_row, accumulate_row)
        elif accumulate_block is not None and accumulate_row is None:
            self._accumulate = accumulate_block
        else:
            raise ValueError("an AggregateFn needs either accumulate_row or accumulate_block")
        self.name = name
        self._init = init
        self._merge = merge
        self._finalize = finalize

    def states(self, groups: Groups, block: Block) -> list[Column]:
        values = [columns.to_list(key) for key in groups.keys().values()] or [[None]]
        keys = values[0] if len(values) == 1 else zip(*values, strict=True)
        return [
            columns.pickled(
                [self._accumulate(self._init(key), rows) for key, rows in zip(keys, groups.each(block), strict=True)]
            )
        ]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        merged = [functools.reduce(self._merge, columns.to_list(each)) for each in groups.each(states[0])]
        return _exactly(merged if self._finalize is None else list(map(self._finalize, merged)))


def _row_by_row(accumulate: Callable[[State, Row], State], state: State, block: Block) -> State:
    return functools.reduce(accumulate, formats.to_rows(block), state)


def _exactly(results: list[Any]) -> Column:
    """Keeps dicts with different keys apart, to which Arrow would give the keys of all."""
    keys = {frozenset(result) for result in results if isinstance(result, dict)}
    return columns.pickled(results) if len(keys) > 1 else columns.to_arrow(results)


class AggregateFnV2(Aggregation, Generic[State, Result]):
    """The base class of custom aggregations.

    A subclass defines `aggregate_block` and `combine`, and `finalize` if the state is not the result.
    """

    def __init__(self, name: str, zero_factory: Callable[[], State], *, on: str | None, ignore_nulls: bool) -> None:
        self.name = name
        self._zero_factory = zero_factory
        self._target_col_name = on
        self._ignore_nulls = ignore_nulls

    def get_target_column(self) -> str | None:
        """Returns ``on``."""
        return self._target_col_name

    def aggregate_block(self, block: Block) -> State | None:
        """Returns the state of some rows of one group, an Arrow table; None stands for null."""
        raise NotImplementedError

    def combine(self, current_accumulator: State, new: State) -> State:
        """Merges two states."""
        raise NotImplementedError

    def finalize(self, accumulator: State) -> Result | State | None:
        """Returns the result for a state."""
        return accumulator

    def states(self, groups: Groups, block: Block) -> list[Column]:
        return [columns.pickled([self.aggregate_block(rows) for rows in groups.each(block)])]

    def results(self, groups: Groups, states: Sequence[Column]) -> Column:
        return _exactly([self._merged(columns.to_list(each)) for each in groups.each(states[0])])

    def _merged(self, states: list[State | None]) -> object:
        present = [state for state in states if state is not None]
        if not present or (len(present) < len(states) and not self._ignore_nulls):
            return None
        return self.finalize(functools.reduce(self.combine, present, self._zero_factory()))
