"""Reduces the values of groups that are already numbered.

Arrow's grouped functions would put the groups' numbers into a hash table again for each column. Numbers are instead
accumulated in an array with one element for each group. The results have the values and types that Arrow gives.
"""

from __future__ import annotations

from typing import Any

from mobula.data._blocks import columns, decimals, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._lazy import np, pa, pc

_SAMPLE_ROWS = 1024


def reduce(ids: Array, count: int, values: Column, function: str, skip_nulls: bool) -> Column:
    """Returns an aggregate function of Arrow for each group.

    ``ids`` has each row's group, and every group below ``count`` has a row.
    """
    if pa.types.is_duration(values.type) and function in ("min", "max"):  # which Arrow lacks
        return reduce(ids, count, values.cast(pa.int64()), function, skip_nulls).cast(values.type)
    if pa.types.is_decimal(values.type) and function in ("sum", "min", "max"):
        return _of_decimals(ids, count, values, function, skip_nulls)
    return _of_others(ids, count, values, function, skip_nulls)


def _of_decimals(ids: Array, count: int, values: Column, function: str, skip_nulls: bool) -> Column:
    kind, wide = values.type, decimals.widened(values)
    is_256 = pa.types.is_decimal256(kind)
    if function == "sum":
        kind = pa.decimal256(76, kind.scale) if is_256 else pa.decimal128(38, kind.scale)
    units = decimals.unscaled(wide)
    if (
        units is not None
        and max(-int(units.min()), int(units.max())) * (len(units) if function == "sum" else 1) < 2**63
    ):
        integers = columns.with_nulls(units, columns.to_mask(wide.is_valid()))
        reduced = _of_others(ids, count, integers, function, skip_nulls)
        return decimals.from_unscaled(reduced, kind if function == "sum" else wide.type).cast(kind)
    results = _of_others(ids, count, wide, function, skip_nulls)
    if function == "sum" and decimals.may_overflow(wide):
        _check_sums(results, _of_others(ids, count, decimals.to_floats(wide), "sum", skip_nulls), kind)
    return results.cast(kind)


def _check_sums(sums: Column, estimates: Column, kind: pa.DataType) -> None:
    """Raises OverflowError if a sum of decimals has too many digits, or is so far from its estimate that it wrapped."""
    found = decimals.to_floats(sums)
    limit = 10.0 ** (kind.precision - kind.scale)
    has_wrapped = pc.any(pc.greater(pc.abs(pc.subtract(found, estimates)), limit)).as_py()
    if has_wrapped or decimals.whole_digits(sums) > kind.precision - kind.scale:
        raise OverflowError(f'a sum does not fit {kind}: cast the column to "double", or to a type with a lower scale')


def _of_others(ids: Array, count: int, values: Column, function: str, skip_nulls: bool) -> Column:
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
    if function in ("min", "max") and values.type in (pa.string(), pa.large_string()) and _has_few_values(values):
        encoded = columns.whole(values).dictionary_encode()
        order = pc.sort_indices(encoded.dictionary)
        ranks = pc.sort_indices(order).take(encoded.indices)
        return encoded.dictionary.take(order).take(_of_numbers(ids, count, ranks, function, skip_nulls))
    grouped = tables.table({"id": columns.to_arrow(ids), "value": values}).group_by("id", use_threads=False)
    results = grouped.aggregate([("value", function, options)])
    places: Array = np.empty(count, np.int64)
    places[columns.to_numpy(results.column("id"))] = np.arange(count)
    return columns.take(results.column(f"value_{function}"), places)


def _has_few_values(values: Column) -> bool:
    """Reports whether a column repeats its values so often that it pays to sort the distinct ones."""
    sample = columns.take(values, np.arange(0, len(values), len(values) // _SAMPLE_ROWS + 1)).drop_null()
    return len(sample.unique()) < 0.9 * len(sample)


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
