"""Aggregations, for `Dataset.aggregate` and `GroupedData.aggregate`.

Most aggregations take these arguments:

- ``on`` is the name of the column.
- ``ignore_nulls`` leaves out nulls. Without it, a null among the values makes the result null.
- ``alias_name`` is the name of the result. The default has the form ``sum(price)``.

An aggregation has two phases. In the task that produces a block, `Aggregation.states` reduces each group to one row of
state. Then `Aggregation.results` merges the rows of state that belong to the same group.

Examples:
    >>> from mobula import data
    >>> from mobula.data.aggregate import CountDistinct, Quantile
    >>> data.from_items([1, 1, 2, 9]).aggregate(CountDistinct("item"), Quantile("item", q=0.5, alias_name="median"))
    {'count_distinct(item)': 3, 'median': 1.5}
"""

from mobula.data.aggregate._collecting import ApproximateQuantile, AsList, CountDistinct, Quantile, Unique
from mobula.data.aggregate._columns import (
    AbsMax,
    Aggregation,
    Count,
    Max,
    Mean,
    Min,
    MissingValuePercentage,
    Std,
    Sum,
    ZeroPercentage,
)
from mobula.data.aggregate._custom import AggregateFn, AggregateFnV2
from mobula.data.aggregate._custom import Result as Result
from mobula.data.aggregate._custom import State as State
from mobula.data.aggregate._frequencies import ApproximateTopK, TopKUnique, ValueCounter

__all__ = [
    "AbsMax",
    "AggregateFn",
    "AggregateFnV2",
    "Aggregation",
    "ApproximateQuantile",
    "ApproximateTopK",
    "AsList",
    "Count",
    "CountDistinct",
    "Max",
    "Mean",
    "Min",
    "MissingValuePercentage",
    "Quantile",
    "Std",
    "Sum",
    "TopKUnique",
    "Unique",
    "ValueCounter",
    "ZeroPercentage",
]
