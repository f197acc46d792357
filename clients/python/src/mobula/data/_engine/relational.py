"""Aggregation, as an exchange by key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from mobula.data._blocks import categories, tables
from mobula.data._blocks.keys import AnyOrder, Groups, Order, distinct
from mobula.data._blocks.tables import Block
from mobula.data._engine.effects import KnownStep, Summarizes
from mobula.data._engine.exchange import ByKey
from mobula.data._engine.parts import Work
from mobula.data._engine.plan import Node, then
from mobula.data._engine.run import Run
from mobula.data._engine.task import RESIZE, Step, TaskContext
from mobula.data._lazy import pa
from mobula.data.aggregate import Aggregation


def aggregated(
    source: Node, keys: Sequence[str], aggregations: Sequence[Aggregation], partitions: int | None = None
) -> Node:
    """Returns the node with one row for each group, in the order of the keys."""
    for each in aggregations:
        if not isinstance(each, Aggregation):
            raise TypeError(f'aggregate needs aggregations such as Sum("price"), not {each!r}')
    inputs = [each.inputs() for each in aggregations]
    effect = None
    if None not in inputs:
        reads = [*keys, *(name for names in inputs for name in names or ())]
        source = source.narrowed(reads)
        encodable = frozenset(keys if all(each._HAS_PLAIN_STATES for each in aggregations) else ())
        effect = Summarizes(frozenset(reads), all(each._IGNORES_ORDER for each in aggregations), encodable)
    apply = partial(_states, keys, aggregations)
    step = KnownStep("Aggregate", apply, light=effect is not None, unit="any", summarizes=True, effect=effect)
    states = then(source, [step, RESIZE])
    return _Merge(states, keys, aggregations, partitions or 1)


class _Merge(ByKey):
    """Merges aggregation states into results. The output has its columns even without groups, as a later join needs."""

    def __init__(self, states: Node, keys: Sequence[str], aggregations: Sequence[Aggregation], partitions: int) -> None:
        combine = partial(_results, keys, aggregations)
        super().__init__("Merge", [(states, Order(keys))], combine, partitions, has_states=bool(keys))
        self._names = [*keys, *_result_names(keys, aggregations)] if keys else []

    def work(self, run: Run) -> Iterator[Work]:
        work = super().work(run)
        if (first := next(work, None)) is not None:
            yield first
            del first  # Otherwise its input would stay in the object store.
            yield from work
        elif self._names:
            yield Work(partial(_without_rows, self._names), 0)


def _without_rows(names: Sequence[str]) -> list[Block]:
    return [tables.table({name: pa.nulls(0) for name in names})]


def distinct_values(source: Node, name: str) -> Node:
    """Returns the node with one row for each value of a column.

    The rows are sorted, unless the values have no order.
    """
    apply = Step.each("Unique", partial(_distinct, name)).apply
    step = KnownStep("Unique", apply, light=True, unit="any", effect=Summarizes(frozenset([name]), True))
    firsts = then(source.narrowed([name]), [step, RESIZE])
    return ByKey("Merge", [(firsts, AnyOrder([name]))], partial(_sorted_distinct, name), 1)


def _distinct(name: str, block: Block) -> Block:
    return tables.table({name: distinct(categories.decoded_unless_ordered(tables.column(block, name)))})


def _sorted_distinct(name: str, block: Block) -> Block:
    return AnyOrder([name]).sort(_distinct(name, block)) if len(block) else block


def _states(
    keys: Sequence[str], aggregations: Sequence[Aggregation], blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    may_repeat = all(each._HAS_PLAIN_STATES for each in aggregations)

    def of(block: Block) -> Block:
        groups = Groups(block, keys, may_repeat=may_repeat)
        states = {
            f"{_prefix(at)}{state.type if each._keeps_types_apart() else n}": state
            for at, each in enumerate(aggregations)
            for n, state in enumerate(each.states(groups, block))
        }
        return tables.table(groups.keys() | states)

    return map(of, filter(len, blocks))


def _prefix(at: int) -> str:
    return f"state of aggregation {at + 1}."


def _result_names(keys: Sequence[str], aggregations: Sequence[Aggregation]) -> Iterator[str]:
    seen = Counter(keys)
    for each in aggregations:
        seen[each.name] += 1
        yield each.name if seen[each.name] == 1 else f"{each.name}_{seen[each.name]}"


def _results(keys: Sequence[str], aggregations: Sequence[Aggregation], block: Block) -> Block:
    groups = Groups(block, keys)
    named = groups.keys()
    for at, (name, each) in enumerate(zip(_result_names(keys, aggregations), aggregations, strict=True)):
        named[name] = each.results(
            groups, [block.column(state) for state in block.column_names if state.startswith(_prefix(at))]
        )
    return tables.table(named) if groups.is_sorted else Order(keys).sort(tables.table(named))
