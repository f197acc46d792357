"""Batches as DataFrames of Polars."""

import sys
from datetime import date, datetime

import numpy as np
import polars as pl
import pyarrow as pa
import pytest
from arrow_values import TYPES, exactly, random_column

from mobula import data
from mobula.data._blocks import formats
from mobula.data._blocks.roundtrip import RoundTrip


def through(block, fn):
    trip = RoundTrip(block, "polars")
    return trip.result(fn(trip.batch))


def is_unknown_to_polars(kind):
    tests = pa.types.is_decimal256, pa.types.is_interval, pa.types.is_union, pa.types.is_list_view
    return not isinstance(kind, str) and any(test(kind) for test in (*tests, pa.types.is_large_list_view))


@pytest.mark.parametrize("kind", TYPES, ids=str)
def test_a_column_keeps_its_values_and_its_type_or_is_refused(kind):
    order = [5, 0, 0, 3]
    for nulls in 0, 0.3, 1:
        block = pa.table({"v": random_column(kind, 1, 9, nulls).slice(1)})
        if is_unknown_to_polars(kind):
            with pytest.raises(TypeError, match="Polars has no type for column 'v'"):
                RoundTrip(block, "polars")
            continue
        expected_type, values = exactly(block["v"])
        assert exactly(through(block, lambda frame: frame[order])["v"]) == (expected_type, [values[at] for at in order])


def test_changed_values_are_not_cut_to_their_former_type():
    block = pa.table({"day": pa.array([date(2024, 1, 1)], pa.date64()), "time": pa.array([0], pa.timestamp("s"))})
    later = through(block, lambda frame: frame.select(pl.all() + pl.duration(milliseconds=1)))
    assert later.to_pylist() == [
        {"day": datetime(2024, 1, 1, 0, 0, 0, 1000), "time": datetime(1970, 1, 1, 0, 0, 0, 1000)}
    ]


def test_changed_dates_in_a_list_keep_their_time_of_day():
    block = pa.table({"days": pa.array([[date(2024, 1, 1)]], pa.list_(pa.date64()))})
    assert through(block, lambda frame: frame).equals(block)
    later = through(block, lambda frame: frame.select(pl.all().list.eval(pl.element() + pl.duration(hours=5))))
    assert later.to_pylist() == [{"days": [datetime(2024, 1, 1, 5)]}]


def test_ordered_categories_compare_by_their_order():
    sizes = pa.DictionaryArray.from_arrays([1, 0], ["small", "large"], ordered=True)
    assert through(pa.table({"size": sizes}), lambda frame: frame.sort("size"))["size"].to_pylist() == [
        "small",
        "large",
    ]


def test_the_types_that_only_polars_has_keep_their_values():
    frame = pl.DataFrame({"big": pl.Series([2**70], dtype=pl.Int128), "set": pl.Series([{1}], dtype=pl.Object)})
    block = through(pa.table({"n": [1]}), lambda _: frame)
    assert next(formats.to_rows(block)) == {"big": 2**70, "set": {1}}


def test_a_function_may_reuse_the_memory_of_its_frame():
    numbers = np.array([1, 2])
    block = through(pa.table({"n": [0]}), lambda _: pl.DataFrame({"n": numbers}))
    numbers[:] = 0
    assert block["n"].to_pylist() == [1, 2]


def test_a_missing_package_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "polars", None)
    with pytest.raises(ModuleNotFoundError, match="pip install polars"):
        RoundTrip(pa.table({"n": [0]}), "polars")


@pytest.mark.usefixtures("node")
def test_each_method_with_a_batch_format_takes_polars():
    sales = data.from_arrow(pa.table({"shop": ["a", "a", "b"], "units": [1, None, 5]}))
    filled = sales.map_batches(lambda frame: frame.fill_null(2), batch_format="polars", batch_size=2)
    doubled = filled.add_column("double", lambda frame: frame["units"] * 2, batch_format="polars")
    totals = doubled.groupby("shop").map_groups(
        lambda group: group.with_columns(total=pl.col("double").cum_sum()), batch_format="polars"
    )
    assert totals.take_batch(batch_format="polars")["total"].to_list() == [2, 6, 10]
    assert [frame.shape for frame in sales.iter_batches(batch_size=2, batch_format="polars")] == [(2, 2), (1, 2)]
    assert filled.materialize().schema().base_schema == sales.schema().base_schema
    assert data.range(2).map_batches(lambda batch: pl.DataFrame(batch)).take_all() == [{"id": 0}, {"id": 1}]
