"""Aggregations, for `Dataset.aggregate` and `GroupedData.aggregate`.

An aggregation has two phases. In the task that produces a block, `Aggregation.states` reduces each group to one row of
state. Then `Aggregation.results` merges the rows of state that belong to the same group.
"""

from mobula.data.aggregate._columns import (
    AbsMax,
    Aggregation,
    ApproximateQuantile,
    AsList,
    Count,
    CountDistinct,
    Max,
    Mean,
    Min,
    MissingValuePercentage,
    Quantile,
    Std,
    Sum,
    Unique,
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
