"""Removes repeated rows, as an exchange by key."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from mobula.data._blocks import tables
from mobula.data._blocks.keys import AnyOrder, numbered_rows
from mobula.data._blocks.tables import Block
from mobula.data._engine.exchange import ByKey, Exchange
from mobula.data._engine.parts import Work
from mobula.data._engine.plan import Node, then
from mobula.data._engine.run import Run
from mobula.data._engine.task import RESIZE, Step


class Distinct(ByKey):
    """The first row with each value of some columns, sorted by those columns. None stands for all columns."""

    def __init__(self, source: Node, names: Sequence[str] | None) -> None:
        firsts = then(source, [Step.each("Distinct", partial(_firsts, names)), RESIZE])
        order = AnyOrder(names or ())
        super().__init__("Merge", [(firsts, order)], partial(_sorted_firsts, names), 1, has_states=names is None)

    def work(self, run: Run) -> Iterator[Work]:
        exchange = Exchange(run, self, self._deciding)
        # All columns are known only when all blocks are.
        order = AnyOrder(self._orders[0].names or exchange.empty[0].column_names)
        yield from self._partitioned(run, exchange, [order])


def _firsts(names: Sequence[str] | None, block: Block) -> Block:
    if not block.num_columns:
        return block
    keys = AnyOrder(names or block.column_names, by_value=True).keys(block)
    if not len(block) or len(rows := numbered_rows(keys, len(block))[1]) == len(block):
        return block
    return tables.take(block, rows)


def _sorted_firsts(names: Sequence[str] | None, block: Block) -> Block:
    return AnyOrder(names or block.column_names).sort(_firsts(names, block))
