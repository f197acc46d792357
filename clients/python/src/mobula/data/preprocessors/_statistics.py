"""What preprocessors learn of columns, each in one run. Missing values do not count."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._results import Value
from mobula.data.aggregate import Aggregation, ValueCounter
from mobula.data.preprocessors._base import present


def aggregates(ds: Dataset, names: Sequence[str], *kinds: Callable[[str], Aggregation]) -> dict[str, Value]:
    """Returns each kind of aggregation of each column."""
    values = ds.map_batches(partial(_present, names), batch_format="pyarrow")
    results = values.aggregate(*(kind(name) for name in names for kind in kinds))
    if results is None:
        raise ValueError("a preprocessor cannot learn from an empty dataset")
    return results


def _present(names: Sequence[str], block: Block) -> Block:
    return tables.table({name: present(block, name) for name in names})


def is_list(values: columns.Column) -> bool:
    """Reports whether each row of a column has several values."""
    return bool(columns.is_list(values.type) or columns.special(values.type))


class _Frequencies(ValueCounter):
    def aggregate_block(self, block: Block) -> Counter[object]:
        values = block.column(self._on).drop_null()
        if is_list(values):
            return Counter(item for row in columns.to_list(values) for item in row if item is not None)
        return super().aggregate_block(tables.table({self._on: values}))


def value_counts(ds: Dataset, names: Sequence[str]) -> dict[str, Counter[Value]]:
    """Counts the values of each column, or the elements of its lists, in the order of their first appearance."""
    found = aggregates(ds, names, lambda name: _Frequencies(name, name))
    return {name: Counter(dict(zip(each["values"], each["counts"], strict=True))) for name, each in found.items()}


def frequencies(ds: Dataset, names: Sequence[str]) -> dict[str, list[Value]]:
    """Returns the values of each column, or the elements of its lists.

    The most frequent come first, and equally frequent ones are in ascending order.
    """
    return {
        name: sorted(sorted(each), key=each.__getitem__, reverse=True) for name, each in value_counts(ds, names).items()
    }
