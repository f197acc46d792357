"""Reduces the values of groups that are already numbered.

Arrow's grouped functions would put the groups' numbers into a hash table again for each column. Integers and floats are
instead accumulated in an array with one element for each group. The results have the values and types that Arrow gives.
"""

from __future__ import annotations

from typing import Any

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._lazy import np, pa, pc


def reduce(ids: Array, count: int, values: Column, function: str, skip_nulls: bool) -> Column:
    """Returns an aggregate function of Arrow for each group.

    ``ids`` has each row's group, and every group below ``count`` has a row.
    """
    if pa.types.is_duration(values.type) and function in ("min", "max"):  # which Arrow lacks
        return reduce(ids, count, values.cast(pa.int64()), function, skip_nulls).cast(values.type)
    options: Any = None if function == "count" else pc.ScalarAggregateOptions(skip_nulls=skip_nulls)
    if count == 1:
        return pa.repeat(pc.call_function(function, [values], options), 1)
    if function == "count":
        return columns.to_arrow(
            np.bincount(ids[columns.to_mask(values.is_valid())] if values.null_count else ids, minlength=count)
        )
    if function in ("sum", "min", "max") and (
        pa.types.is_integer(values.type) or values.type in (pa.float32(), pa.float64())
    ):
        return _of_numbers(ids, count, values, function, skip_nulls)
    grouped = tables.table({"id": columns.to_arrow(ids), "value": values}).group_by("id", use_threads=False)
    results = grouped.aggregate([("value", function, options)])
    places: Array = np.empty(count, np.int64)
    places[columns.to_numpy(results.column("id"))] = np.arange(count)
    return columns.take(results.column(f"value_{function}"), places)


def _of_numbers(ids: Array, count: int, values: Column, function: str, skip_nulls: bool) -> Column:
    if not values.null_count:
        return columns.to_arrow(_accumulated(ids, count, columns.to_numpy(values), function))
    is_valid = columns.to_mask(values.is_valid())
    valid_ids = ids[is_valid]
    has_result: Array = np.zeros(count, np.bool_)
    has_result[valid_ids] = True
    if not skip_nulls:
        has_result[ids[~is_valid]] = False
    return columns.with_nulls(
        _accumulated(valid_ids, count, columns.to_numpy(values.drop_null()), function), has_result
    )


def _accumulated(ids: Array, count: int, numbers: Array, function: str) -> Array:
    if function == "sum":
        results: Array = np.zeros(count, f"{numbers.dtype.kind}8")
    elif numbers.dtype.kind == "f":
        results = np.full(count, np.nan, numbers.dtype)  # which fmin and fmax replace with any number
    else:
        limits = np.iinfo(numbers.dtype)
        results = np.full(count, limits.max if function == "min" else limits.min, numbers.dtype)
    operations: dict[str, np.ufunc] = {"sum": np.add, "min": np.fmin, "max": np.fmax}
    with np.errstate(all="ignore"):
        operations[function].at(results, ids, numbers.astype(results.dtype, copy=False))
    return results
