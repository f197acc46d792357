"""``when``, ``fill_null`` and ``distinct``."""

import math
from datetime import date, datetime
from decimal import Decimal

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mobula import data
from mobula.data._engine import exchange
from mobula.data.expressions import DataType, col, lit, monotonically_increasing_id, udf, when

PRICE = pa.decimal128(15, 2)


def random_rows(rows=400):
    rng = np.random.default_rng(0)

    def drawn(values):
        return pa.array(values).take(pa.array(rng.integers(len(values), size=rows), mask=rng.random(rows) < 0.2))

    return pa.table(
        {
            "n": drawn([-2, 0, 1, 7]),
            "f": drawn([0.0, -0.0, 0.5, math.nan]),
            "price": drawn(pa.array(map(Decimal, ["0.35", "19.99"]), PRICE)),
            "text": drawn(["", "a", "b"]),
        }
    )


@pytest.mark.parametrize(
    ("expression", "sql"),
    [
        (when(col("n") > 0).then("more"), "CASE WHEN n > 0 THEN 'more' END"),
        (
            when(col("n") > 1).then(col("price")).when(col("text") == "a").then(0.5).otherwise(col("n")),
            "CASE WHEN n > 1 THEN price WHEN text = 'a' THEN 0.5 ELSE n END",
        ),
        (when(col("n") != 0).then(14 / col("n")).otherwise(0), "CASE WHEN n <> 0 THEN 14 // n ELSE 0 END"),
        (
            when(col("n") == 0).then(None).when(14 / col("n") > 3).then(True).otherwise(False),
            "CASE WHEN n = 0 THEN NULL WHEN 14 // n > 3 THEN true ELSE false END",
        ),
        (
            when(col("n") > 0).then(when(lit(True)).then(lit(None).fill_null(3))).otherwise(4) * 2,
            "CASE WHEN n > 0 THEN 6 ELSE 8 END",
        ),
        (when(lit(None)).then(1).otherwise(col("n")), "n"),
        (col("text").fill_null("none"), "coalesce(text, 'none')"),
        (col("price").fill_null(col("n")).fill_null(0), "coalesce(price, n, 0)"),
        (col("f").fill_null(1).is_nan(), "isnan(coalesce(f, 1))"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_choice_gives_the_values_of_duckdb(expression, sql):
    rows = random_rows()
    found = expression.evaluate(pa.concat_tables([rows.slice(0, 7), rows.slice(7)]))
    assert found.to_pylist() == [value for (value,) in duckdb.from_arrow(rows).project(sql).fetchall()]
    for size in 0, 1:
        assert expression.evaluate(rows.slice(0, size)).type == found.type


@pytest.mark.parametrize(
    ("values", "constant", "kind"),
    [
        (pa.array([1], pa.int8()), 5, pa.int8()),
        (pa.array([1], pa.int8()), 500, pa.int64()),
        (pa.array([1], pa.int8()), 2.0, pa.float64()),
        (pa.array([2**64 - 1], pa.uint64()), -1, pa.decimal128(20, 0)),
        (pa.array([1], pa.float32()), 0.5, pa.float32()),
        (pa.array([1], pa.float32()), 1e300, pa.float64()),
        (pa.array([1], PRICE), 0, PRICE),
        (pa.array([1], PRICE), 0.5, PRICE),
        (pa.array([1], PRICE), 0.125, pa.decimal128(16, 3)),
        (pa.array([1], PRICE), math.inf, pa.float64()),
        (pa.array([date(2024, 1, 1)]), date(1970, 1, 1), pa.date32()),
        (pa.array([datetime(2024, 1, 1)], pa.timestamp("s")), datetime(1970, 1, 1), pa.timestamp("s")),
        (pa.array(["a"], pa.large_string()), "b", pa.large_string()),
        (pa.array(["a"]).dictionary_encode(), "b", pa.string()),
        (pa.array([[1]]), [], pa.list_(pa.int64())),
        (pa.array([True]), False, pa.bool_()),
        (pa.array([1]), None, pa.int64()),
    ],
    ids=lambda each: str(getattr(each, "type", each)),
)
def test_a_constant_takes_the_type_of_the_column_if_it_fits(values, constant, kind):
    block = pa.table({"x": pa.concat_arrays([values, pa.nulls(1, values.type)])})
    filled = col("x").fill_null(constant).evaluate(block)
    assert (filled.type, filled.to_pylist()) == (kind, [values[0].as_py(), constant])


def test_the_guessed_type_of_a_column_without_values_gives_way():
    for kind in pa.null(), pa.float64():
        assert col("x").fill_null("a").evaluate(pa.table({"x": pa.nulls(2, kind)})).to_pylist() == ["a", "a"]


def test_a_wrong_choice_is_refused():
    rows = random_rows()
    with pytest.raises(TypeError, match=r"fill_null\(n, 'a'\) has values of the types int64 and string"):
        col("n").fill_null("a").evaluate(rows)
    with pytest.raises(TypeError, match="when needs a condition, but n is of type int64"):
        when(col("n")).then(1).evaluate(rows)
    with pytest.raises(TypeError, match="when needs a condition such as"):
        when("n > 1")
    with pytest.raises(TypeError, match=r"not when\(\(n > 1\)\) without then\(\)"):
        data.range(1).with_column("x", when(col("n") > 1))
    with pytest.raises(ValueError, match="there is no column 'typo'; the columns are"):
        when(col("n") > 100).then(col("typo")).evaluate(rows)


@pytest.mark.usefixtures("node")
def test_a_branch_gets_its_own_rows_of_stored_and_generated_columns(tmp_path):
    @udf(DataType.int64())
    def inverse(numbers):
        return [6 // number for number in numbers.to_pylist()]

    pq.write_table(pa.table({"a": [0, 2, 0, 3], "b": [None, 1, 1, 1], "c": [9] * 4}), tmp_path / "a.parquet")
    chosen = when(col("a") > 0).then(inverse(col("a"))).otherwise(monotonically_increasing_id())
    rows = data.read_parquet(tmp_path).with_column("x", chosen + col("b").fill_null(col("c"))).select_columns("x")
    assert [row["x"] for row in rows.take_all()] == [9, 4, 3, 3]


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("cols", [None, ["text"], ["price", "n"]], ids=str)
def test_distinct_keeps_the_first_row_of_each_key(cols, monkeypatch):
    monkeypatch.setattr(exchange.Exchange, "partitions", lambda self, least: 3)
    rows = random_rows()
    keys = ", ".join(cols or rows.column_names)
    numbered = duckdb.from_arrow(rows.append_column("row", pa.array(range(len(rows)))))
    query = f"SELECT * EXCLUDE row FROM t QUALIFY row = min(row) OVER (PARTITION BY {keys}) ORDER BY {keys}"
    expected = numbered.query("t", query).to_arrow_table().to_pylist()
    found = data.from_arrow([rows.slice(start, 100) for start in range(0, len(rows), 100)]).distinct(cols)
    assert str(found.take_all()) == str(expected)


@pytest.mark.usefixtures("node")
def test_distinct_compares_all_columns_of_all_blocks():
    rows = data.from_items([{"a": [1]}, {"a": [1]}]).union(data.from_items([{"a": [1], "b": 2}, {"a": [1], "b": None}]))
    assert rows.distinct().take_all() == [{"a": [1], "b": 2}, {"a": [1], "b": None}]
    assert rows.distinct().select_columns("a").count() == 2
    assert rows.distinct("a").filter(col("b") == 2).count() == 0
    assert data.range(5).filter(col("id") > 9).distinct().take_all() == data.from_items([]).distinct().take_all() == []


@pytest.mark.usefixtures("node")
def test_distinct_finds_equal_objects_whose_pickles_differ():
    text, copy = "abab", "".join(["ab", "ab"])
    equal = [{"a": text, "b": text, "c": [{1, 9}]}, {"c": [{9, 1}], "b": copy, "a": text}]
    others = [1, "1", b"1", (1,), [1], {1}, {1: None}, date(2024, 1, 1), date(2024, 1, 2), None]
    rows = data.from_items([{"x": each} for each in [*equal, *others, *others]], override_num_blocks=1)
    found = [row["x"] for row in rows.distinct().take_all()]
    assert sorted(map(repr, found)) == sorted(map(repr, [equal[0], *others]))
    assert len(rows.unique("x")) == len(found)


@pytest.mark.usefixtures("node")
def test_distinct_needs_columns_that_exist():
    with pytest.raises(ValueError, match="at least one column"):
        data.range(1).distinct([])
    with pytest.raises(ValueError, match="there is no column 'typo'"):
        data.range(1).distinct("typo").count()
