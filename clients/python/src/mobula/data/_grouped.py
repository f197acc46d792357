"""Groups of rows."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Unpack

from mobula.data._blocks import operations
from mobula.data._blocks.formats import BatchFormat, check_format
from mobula.data._blocks.keys import Order
from mobula.data._engine import functions
from mobula.data._engine.compute import ComputeOptions
from mobula.data._engine.evaluation import evaluated
from mobula.data._engine.exchange import ByKey
from mobula.data._engine.functions import Function, FunctionOptions
from mobula.data._engine.plan import Map
from mobula.data._engine.relational import aggregated
from mobula.data._engine.task import RESIZE
from mobula.data._results import Columns
from mobula.data.aggregate import Aggregation, Count, Max, Mean, Min, Std, Sum
from mobula.data.expressions import Expr

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset


class GroupedData:
    """The result of `Dataset.groupby`.

    The datasets that its methods return are sorted by key.

    Examples:
        >>> from mobula import data
        >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
        >>> sales.groupby("shop").sum("units").take_all()
        [{'shop': 'a', 'sum(units)': 4}, {'shop': 'b', 'sum(units)': 5}]
    """

    def __init__(self, dataset: Dataset, keys: Sequence[str], partitions: int | None) -> None:
        self._dataset = dataset
        self._keys = keys
        self._partitions = partitions

    def aggregate(self, *aggs: Aggregation) -> Dataset:
        """Returns one row for each group, with its keys and a column for each aggregation.

        Args:
            *aggs: aggregations from `mobula.data.aggregate`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.aggregate import Count, Max
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").aggregate(Count(), Max("units", alias_name="best")).take_all()
            [{'shop': 'a', 'count()': 2, 'best': 3}, {'shop': 'b', 'count()': 1, 'best': 5}]
        """
        return self._dataset._derive(aggregated(self._dataset._plan, self._keys, aggs, self._partitions))

    def map_groups(
        self,
        fn: Callable[..., object],
        *,
        batch_format: BatchFormat = "default",
        zero_copy_batch: bool = False,
        **options: Unpack[FunctionOptions],
    ) -> Dataset:
        """Like `Dataset.map_batches`, with each group as one batch. A group must fit in a worker's memory.

        Args:
            fn: a function or a callable class, which takes a group, and returns or yields batches of any length.
            batch_format: what the function gets: "pandas", which is the default, "numpy", "polars" or "pyarrow".
            zero_copy_batch: True avoids a copy, but the arrays are then read-only. By default they are writable.
            **options: the function's further arguments, its resources and its concurrency. See `FunctionOptions`.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").map_groups(lambda group: group.nlargest(1, "units")).take_all()
            [{'shop': 'a', 'units': 3}, {'shop': 'b', 'units': 5}]
        """
        check_format(batch_format)
        batch_format = "pandas" if batch_format == "default" else batch_format
        function = Function("map_groups", fn, options)
        order = Order(self._keys)
        grouped = ByKey("GroupBy", [(self._dataset._plan, order)], order.sort, self._partitions)
        step = function.step(functions.map_groups, self._keys, batch_format, not zero_copy_batch, unit="task")
        return self._dataset._derive(Map(grouped, [step, RESIZE], function.compute, whole=True))

    def with_column(self, column_name: str, expr: Expr, **options: Unpack[ComputeOptions]) -> Dataset:
        """Like `Dataset.with_column`, except that a ``udf`` in the expression gets the rows of one group at a time.

        Args:
            column_name: the name of the column.
            expr: an expression from `mobula.data.expressions`.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> import pyarrow.compute as pc
            >>> from mobula.data.expressions import DataType, col, udf
            >>> @udf(DataType.int64())
            ... def running_total(values):
            ...     return pc.cumulative_sum(values)
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> totals = sales.groupby("shop").with_column("total", running_total(col("units")))
            >>> [row["total"] for row in totals.take_all()]
            [1, 4, 5]
        """
        if not isinstance(expr, Expr):
            raise TypeError(
                f'column {column_name!r} needs an expression such as col("a") + 1, not {expr!r}; '
                "map_groups takes a function"
            )
        name = f"WithColumns({column_name})"
        assign = partial(operations.assign, {column_name: expr})
        groups = Order(self._keys)
        return self._dataset._derive(
            evaluated(self._dataset._plan, name, assign, expr._needs, options, None, groups, self._partitions)
        )

    def _each(self, on: Columns, make: Callable[[str], Aggregation]) -> Dataset:
        return self.aggregate(*map(make, self._dataset._chosen(on, self._keys)))

    def count(self) -> Dataset:
        """Returns the number of each group's rows, in the column ``count()``.

        Examples:
            >>> from mobula import data
            >>> data.from_items(["a", "b", "a"]).groupby("item").count().take_all()
            [{'item': 'a', 'count()': 2}, {'item': 'b', 'count()': 1}]
        """
        return self.aggregate(Count())

    def sum(self, on: Columns = None, ignore_nulls: bool = True) -> Dataset:
        """Returns each group's sums, in columns such as ``sum(price)``.

        Args:
            on: a column or a list of columns. The default is all columns except the keys.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").sum("units").take_all()
            [{'shop': 'a', 'sum(units)': 4}, {'shop': 'b', 'sum(units)': 5}]
        """
        return self._each(on, lambda name: Sum(name, ignore_nulls))

    def min(self, on: Columns = None, ignore_nulls: bool = True) -> Dataset:
        """Returns each group's minimums, in columns such as ``min(price)``.

        Args:
            on: a column or a list of columns. The default is all columns except the keys.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").min("units").take_all()
            [{'shop': 'a', 'min(units)': 1}, {'shop': 'b', 'min(units)': 5}]
        """
        return self._each(on, lambda name: Min(name, ignore_nulls))

    def max(self, on: Columns = None, ignore_nulls: bool = True) -> Dataset:
        """Returns each group's maximums, in columns such as ``max(price)``.

        Args:
            on: a column or a list of columns. The default is all columns except the keys.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").max("units").take_all()
            [{'shop': 'a', 'max(units)': 3}, {'shop': 'b', 'max(units)': 5}]
        """
        return self._each(on, lambda name: Max(name, ignore_nulls))

    def mean(self, on: Columns = None, ignore_nulls: bool = True) -> Dataset:
        """Returns each group's means, in columns such as ``mean(price)``.

        Args:
            on: a column or a list of columns. The default is all columns except the keys.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").mean("units").take_all()
            [{'shop': 'a', 'mean(units)': 2.0}, {'shop': 'b', 'mean(units)': 5.0}]
        """
        return self._each(on, lambda name: Mean(name, ignore_nulls))

    def std(self, on: Columns = None, ddof: int = 1, ignore_nulls: bool = True) -> Dataset:
        """Returns each group's standard deviations, in columns such as ``std(price)``.

        Args:
            on: a column or a list of columns. The default is all columns except the keys.
            ddof: the divisor is the number of values minus ``ddof``. The default of 1 gives the sample's deviation.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}])
            >>> sales.groupby("shop").std("units", ddof=0).take_all()
            [{'shop': 'a', 'std(units)': 1.0}, {'shop': 'b', 'std(units)': 0.0}]
        """
        return self._each(on, lambda name: Std(name, ddof, ignore_nulls))

    def __repr__(self) -> str:
        return f"GroupedData({self._dataset!r}, keys={list(self._keys)})"
