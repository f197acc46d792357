"""Each built-in aggregation gives DuckDB's results, and makes no Python call for each group."""

import math
import sys
from collections import Counter
from datetime import date
from decimal import Decimal
from functools import partial

import duckdb
import numpy as np
import pyarrow as pa
import pytest

from mobula import data
from mobula.data import aggregate as agg
from mobula.data._blocks import columns, tables
from mobula.data._engine import relational
from mobula.data._engine.task import TaskContext

BUILT_IN = [
    *(getattr(agg, name) for name in agg.__all__ if not name.startswith(("Aggregat", "Approximate", "TopK"))),
    partial(agg.ApproximateQuantile, quantiles=[0.5], quantile_precision=2),
    partial(agg.ApproximateTopK, k=2, log_capacity=1),
    partial(agg.TopKUnique, k=2),
]
NEED_NUMBERS = {"AbsMax", "ApproximateQuantile", "Mean", "Quantile", "Std", "Sum", "ZeroPercentage"}
VALUES = {
    "int32": pa.array([-5, 0, 1, 2, 7, 2**31 - 1], pa.int32()),
    "double": pa.array([-2.5, 0.0, 0.1, 0.35, 7.0, 1e9]),
    "decimal": pa.array(map(Decimal, ["-2.5", "0", "0.1", "0.35", "7", "999.99"]), pa.decimal128(15, 2)),
    "wide decimal": pa.array(map(Decimal, ["-2.5", "0", "0.1", "0.35", "7", "1e25"]), pa.decimal128(38, 2)),
    "text": pa.array(["", "a", "ab", "b", "z", "ä"]),
    "date": pa.array([date(2024, 1, day) for day in range(1, 7)]),
    "list": pa.array([[], [1], [1, 2], [1, None], [2], [3, 1]]),
}
FREQUENCIES = "(SELECT k, x, count(*) AS n, min(row) AS first FROM rows GROUP BY ALL)"


def aggregated(blocks, aggregation, keys=("k",)):
    """Runs both phases of an aggregation in this process."""
    states = relational._states(keys, [aggregation], blocks, TaskContext(0, 1 << 20))
    return relational._results(keys, [aggregation], tables.concat(list(states))).column(aggregation.name)


def random_rows(values, rows, groups):
    rng = np.random.default_rng(rows)
    places = pa.array(rng.integers(len(values), size=rows), mask=rng.random(rows) < 0.2)
    # The keys are far apart, so that a block in which few of them repeat is not grouped.
    return pa.table({"row": range(rows), "k": rng.integers(groups, size=rows) * 1000, "x": values.take(places)})


def comparisons(kind):
    """Yields aggregations, each with its expression in SQL and the table that this expression reads."""
    yield agg.AsList("x"), "list(x ORDER BY row)", "rows"
    yield agg.AsList("x", ignore_nulls=True), "coalesce(list(x ORDER BY row) FILTER (x NOT NULL), [])", "rows"
    yield agg.Unique("x"), "list(x ORDER BY first)", FREQUENCIES
    yield agg.CountDistinct("x"), "count(DISTINCT x)", "rows"
    yield agg.CountDistinct("x", ignore_nulls=False), "count(*)", FREQUENCIES
    yield agg.TopKUnique("x", 2), "list(x ORDER BY n DESC, x)[:2]", FREQUENCIES
    top = "coalesce((list({'x': x, 'count': n} ORDER BY n DESC, x) FILTER (x NOT NULL))[:2], [])"
    yield agg.ApproximateTopK("x", 2), top, FREQUENCIES
    yield agg.ValueCounter("x"), "{'values': list(x ORDER BY first), 'counts': list(n ORDER BY first)}", FREQUENCIES
    if kind != "list":
        yield agg.Min("x"), "min(x)", "rows"
        yield agg.Max("x", ignore_nulls=False), "if(count(x) = count(*), max(x), NULL)", "rows"
    if kind not in ("list", "text", "date"):
        yield agg.Sum("x"), "sum(x)", "rows"
        yield agg.Quantile("x", 0.3), "quantile_cont(x::DOUBLE, 0.3)", "rows"
        yield agg.Quantile("x", 1, False), "if(count(x) = count(*), max(x::DOUBLE), NULL)", "rows"
        ordered = "(list(x::DOUBLE ORDER BY x) FILTER (x NOT NULL))"
        ranked = f"[{ordered}[1], {ordered}[count(x) // 2 + 1], max(x::DOUBLE)]"
        yield agg.ApproximateQuantile("x", [0, 0.5, 1]), f"if(count(x) > 0, {ranked}, NULL)", "rows"


@pytest.mark.parametrize(
    ("rows", "groups"), [(300, 1), (900, 200), pytest.param(60_000, 200_000, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("kind", VALUES)
def test_each_aggregation_gives_the_results_of_duckdb(kind, rows, groups):
    table = random_rows(VALUES[kind], rows, groups)
    with duckdb.connect(config={"threads": 1}) as database:
        database.register("rows", table)
        for aggregation, sql, source in comparisons(kind):
            expected = [
                each for (each,) in database.sql(f"SELECT {sql} FROM {source} GROUP BY k ORDER BY k").fetchall()
            ]
            found = aggregated(tables.split(table, 3), aggregation).to_pylist()
            for ours, theirs in zip(found, expected, strict=True):
                assert ours == theirs or (type(theirs) is float and math.isclose(ours, theirs, abs_tol=1e-12)), sql


@pytest.mark.parametrize("kind", ["int32", "decimal", "text"])
def test_no_aggregation_calls_python_for_each_group(kind):
    def calls(aggregation, groups):
        blocks = tables.split(random_rows(VALUES[kind], 8 * groups, groups), 2)
        events = []
        sys.setprofile(lambda *event: events.append(None))
        try:
            aggregated(blocks, aggregation)
        finally:
            sys.setprofile(None)
        return len(events)

    for make in BUILT_IN:
        if kind == "text" and getattr(make, "func", make).__name__ in NEED_NUMBERS:
            continue
        calls(make("x"), 10)  # This imports modules.
        assert calls(make("x"), 2000) < calls(make("x"), 100) + 1000, make


def test_zeros_and_nans_are_each_one_value():
    block = pa.table({"k": [1] * 6, "x": [0.0, math.nan, -0.0, -math.nan, math.nan, None]})
    assert aggregated([block], agg.CountDistinct("x")).to_pylist() == [2]
    assert aggregated([block], agg.ValueCounter("x"))[0]["counts"].as_py() == [2, 3, 1]
    assert str(aggregated([block], agg.TopKUnique("x", 3)).to_pylist()) == "[[nan, 0.0, None]]"
    assert aggregated([block], agg.Quantile("x")).to_pylist() == [0]


def test_an_approximate_quantile_keeps_its_bound_in_each_group():
    rng = np.random.default_rng(0)
    keys = rng.permutation(np.repeat([0, 1, 2], [3, 1000, 9000]))
    table = pa.table({"k": keys, "x": rng.random(len(keys))})
    quantiles = [0, 0.25, 0.9, 1]
    found = aggregated(tables.split(table, 4), agg.ApproximateQuantile("x", quantiles, 50)).to_pylist()
    for key in 1, 2:
        values = table["x"].to_numpy()[keys == key]
        assert [(values <= each).mean() for each in found[key]] == pytest.approx(quantiles, abs=1 / 50)
    assert set(found[0]) <= set(table["x"].to_numpy()[keys == 0])


@pytest.mark.parametrize(
    ("values", "kind"),
    [
        ([2**63 - 1, 2**63 - 1, -(2**63), -5], pa.int64()),
        ([-(2**63), -(2**63), 2**63 - 1, 1], pa.int64()),
        ([2**63, 2**63 - 1], pa.uint64()),
        ([10**38 - 1, 10**38 - 1, 1 - 10**38], pa.decimal128(38, 0)),
    ],
    ids=str,
)
def test_a_sum_is_exact_or_an_error(values, kind):
    block = pa.table({"k": [1] * len(values) + [2], "x": pa.array([*values, None], kind)})
    assert aggregated([block.slice(0, 1), block.slice(1)], agg.Sum("x")).to_pylist() == [sum(values), None]
    for repeats in 2, 4:
        with pytest.raises(OverflowError, match="does not fit"):
            aggregated([pa.concat_tables([block.slice(0, 1)] * repeats)], agg.Sum("x"))


def test_the_elements_of_lists_and_tensors_are_counted_in_their_groups():
    ragged = columns.to_arrow([np.array([1, 2]), None, np.array([2]), np.array([3, 3, 2])])
    for values in pa.array([[1, 2], None, [2], [3, 3, 2]]), ragged:
        block = pa.table({"k": [1, 2, 1, 3], "x": values})
        assert aggregated([block], agg.Unique("x", encode_lists=True)).to_pylist() == [[1, 2], [], [3, 2]]
        assert aggregated([block], agg.TopKUnique("x", 1, encode_lists=True)).to_pylist() == [[2], [], [3]]


@pytest.mark.usefixtures("node")
def test_values_are_counted_in_blocks_of_conflicting_types():
    blocks = [[1, 1], [None], ["a"], [1, "a", "a", 2.5]]
    mixed = data.from_items(blocks[0]).union(*(data.from_items(each, override_num_blocks=1) for each in blocks[1:]))
    assert mixed.aggregate(agg.ValueCounter("item", "n"), agg.ApproximateTopK("item", 1, alias_name="top")) == {
        "n": {"values": [1, None, "a", 2.5], "counts": [3, 1, 3, 1]},
        "top": [{"item": 1, "count": 3}],
    }


def test_values_without_an_order_leave_the_ties_of_other_values_sorted():
    blocks = [pa.table({"k": [0], "x": [1]}), pa.table({"k": [1, 1, 1, 2, 2], "x": ["b", None, "a", "d", "c"]})]
    blocks.append(pa.table({"k": [2, 2], "x": [5, 5]}))
    assert columns.to_list(aggregated(blocks, agg.TopKUnique("x", 2))) == [[1], ["a", "b"], [5, "c"]]


def test_tensors_of_different_ranks_are_counted():
    blocks = [pa.table({"x": columns.to_arrow(np.ones(shape))}) for shape in [(3, 2), (2, 2, 2)]]
    assert columns.to_list(aggregated(blocks, agg.TopKUnique("x", 1), keys=())) == [[[1, 1]]]


def test_a_subclass_that_overrides_a_hook_is_called():
    class Total(agg.ValueCounter):
        def finalize(self, accumulator: Counter):
            return accumulator.total()

    assert aggregated([pa.table({"k": [1, 2, 1], "x": [5, 5, 6]})], Total("x")).to_pylist() == [2, 1]
