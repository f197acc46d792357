"""A comparison with a constant gives DuckDB's rows, wherever it is evaluated."""

import math
import pickle
from datetime import UTC, date, datetime
from decimal import Decimal

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from typed_comparisons import BERLIN, COLUMNS, NIGHT, OPERATORS, cases, table_of

from mobula import data
from mobula.data._blocks import operations
from mobula.data.expressions import col, lit, parse

EACH_TYPE = pytest.mark.parametrize("kind", COLUMNS, ids=str)
SOME_ARE_QUICK = pytest.mark.quick_cases("decimal128(15, 2)", "float", "uint64", "timestamp[ns, tz=Europe/Berlin]")


def kept(condition, *blocks):
    return sorted(row for block in blocks for row in operations.where(condition, block)["row"].to_pylist())


def blocks_of(source):
    return [block for work, _ in source.pieces(1, 1 << 20) for block in work.make()]


def pushed(condition, source):
    """Returns the rows that a filter keeps after the source has skipped what it can, and how many it was given."""
    implied = condition._shape.if_true
    blocks = blocks_of(source if implied is None else source.filtered(implied))
    return kept(condition, *blocks), sum(map(len, blocks))


@SOME_ARE_QUICK
@EACH_TYPE
def test_each_comparison_gives_the_rows_of_duckdb(kind):
    rows = table_of(kind)
    for case in cases(kind):
        assert kept(case.of(col("x")), rows) == case.rows, case
        if case.symbol != "in":
            swapped = case.symbol.translate(str.maketrans("<>", "><"))
            assert kept(OPERATORS[swapped](lit(case.constant), col("x")), rows) == case.rows, case
            assert kept(case.of(col("x")).is_null(), rows) == [len(rows) - 1], case
        if type(case.constant) in (int, float) and math.isfinite(case.constant):
            assert kept(parse(f"x {case.symbol} {case.constant}"), rows) == case.rows, case


@SOME_ARE_QUICK
@EACH_TYPE
def test_the_statistics_of_parquet_skip_no_row_that_matches(kind, tmp_path):
    rows = table_of(kind)
    pq.write_table(rows, tmp_path / "a.parquet", row_group_size=1)
    source = data.read_parquet(tmp_path)._plan.source
    sizes = set()
    for case in cases(kind):
        found, size = pushed(case.of(col("x")), source)
        assert found == case.rows, case
        sizes.add(size)
    assert 1 in sizes or pa.types.is_duration(kind) or pa.types.is_time(kind)


@SOME_ARE_QUICK
@EACH_TYPE
def test_the_filter_of_read_parquet_gives_the_rows_of_duckdb(kind, tmp_path):
    pq.write_table(table_of(kind), tmp_path / "a.parquet", row_group_size=1)
    all_cases = cases(kind)
    compared = 0
    for case in all_cases:
        if case.symbol == "in" and len(set(map(type, case.constant))) > 1:
            continue  # Arrow converts the members before Data sees them.
        try:
            condition = case.of(pc.field("x"))
        except OverflowError:
            continue  # Arrow has no constant for such an integer.
        blocks = blocks_of(data.read_parquet(tmp_path, filter=condition)._plan.source)
        assert [row for block in blocks for row in block["row"].to_pylist()] == case.rows, case
        compared += 1
    assert compared > 0.8 * len(all_cases)


@pytest.mark.quick_cases("float")
@pytest.mark.parametrize(
    "kind",
    [pa.uint8(), pa.uint64(), pa.decimal128(15, 2), pa.float32(), pa.date32(), pa.timestamp("us", "Europe/Berlin")],
    ids=str,
)
def test_the_values_of_partitions_skip_no_row_that_matches(kind, tmp_path):
    rows = table_of(kind)
    for row, text in enumerate(rows["x"].cast(pa.string()).to_pylist()):
        (folder := tmp_path / f"x={text or '__HIVE_DEFAULT_PARTITION__'}").mkdir()
        pq.write_table(pa.table({"row": [row]}), folder / "a.parquet")
    source = data.read_parquet(tmp_path, schema=rows.schema)._plan.source
    sizes = set()
    for case in cases(kind):
        found, size = pushed(case.of(col("x")), source)
        assert found == case.rows, case
        sizes.add(size)
    assert 1 in sizes


@pytest.mark.usefixtures("node")
def test_a_filter_that_moves_before_a_sort_keeps_its_rows(tmp_path):
    prices = pa.array([Decimal("0.35"), Decimal("19.99")], pa.decimal128(15, 2))
    pq.write_table(pa.table({"price": prices, "weight": pa.array([0.1, 0.2], pa.float32())}), tmp_path / "a.parquet")
    goods = data.read_parquet(tmp_path).sort("price")
    assert goods.filter((col("price") == 0.35) & col("weight").is_in([0.1, 3])).count() == 1
    assert goods.filter(expr="0.35 < price <= 19.99 and weight <= 0.2").count() == 1


@pytest.mark.parametrize(
    ("values", "condition", "rows"),
    [
        (pa.array([-1, 1]), col("x") < 10**400, [0, 1]),
        (pa.array([1e308, math.inf]), col("x") < 10**400, [0]),
        (pa.array([0, 1]), col("x") > Decimal("1e-100"), [1]),
        (pa.array([0, 1]), col("x") < Decimal("Infinity"), [0, 1]),
        (pa.array([0, 1]), (col("x") != math.nan) & ~(col("x") < math.nan) & ~(col("x") >= math.nan), [0, 1]),
        (pa.array([2**63, 2**63 + 1], pa.uint64()), col("x") == 2.0**63, [0]),
        (pa.array([Decimal(10**23), Decimal(1)]), col("x") == 1e23, [0]),
        (pa.array([Decimal("0.35"), Decimal("0.36")]), col("x") == np.float32(0.35), [0]),
        (pa.array([Decimal("0.35"), Decimal("0.36")]), col("x").is_in(np.array([0.35], np.float32)), [0]),
        (pa.array([Decimal("0.35"), Decimal("0.36")]).dictionary_encode(), col("x") <= 0.35, [0]),
        (pa.array([Decimal("0.35"), Decimal("0.36")]), col("x").cast("double") == 0.35, [0]),
        (pa.array(np.array([0.1, 0.2], np.float16)), (col("x") == 0.1) & col("x").is_in([0.1]), [0]),
        (pa.array([1.0, math.nan, None], pa.float32()), col("x").is_in([math.nan, None, 2]), [1, 2]),
        (pa.array([0, 1], pa.timestamp("ns")), col("x") == pd.Timestamp(1), [1]),
        (pa.array([0, 1], pa.timestamp("ns")), col("x").is_in([pd.Timestamp(1), date(2000, 1, 1)]), [1]),
        (pa.array([0, 1], pa.date32()), col("x") == np.datetime64("1970-01-02"), [1]),
        (pa.array([0, 1], pa.date32()), col("x").is_in(["1970-01-02"]), [1]),
        (pa.nulls(2), col("x").is_in([1, 2.5, None]), [0, 1]),
    ],
    ids=lambda each: str(getattr(each, "type", each))[:60],
)
def test_a_constant_that_sql_cannot_write_is_compared_by_value(values, condition, rows):
    block = pa.table({"row": range(len(values)), "x": values})
    assert kept(condition, block) == rows


def test_members_are_fitted_to_each_type_of_a_column():
    condition = col("x").is_in([0.1, 3])
    blocks = [
        pa.table({"row": [at], "x": pa.array([value], kind)})
        for at, (value, kind) in enumerate([(0.1, pa.float32()), (0.1, pa.float64()), (3, pa.uint8()), (0, pa.int8())])
    ]
    assert kept(condition, *blocks) == [0, 1, 2]


def test_the_filter_of_read_parquet_fits_constants_within_any_expression(tmp_path):
    prices = pa.array([Decimal("0.35"), Decimal("0.36")])
    rows = pa.table({"row": [0, 1], "price": prices, "item": pa.StructArray.from_arrays([prices], ["price"])})
    pq.write_table(rows, tmp_path / "a.parquet", row_group_size=1)
    for condition in [
        pc.field("item", "price") <= 0.35,
        pc.field("price") == pa.scalar(0.35, pa.float32()),
        ~(pc.scalar(0.35) < pc.field("price")) & (pc.field("row").cast(pa.int8()) + 1 > 0),
    ]:
        blocks = blocks_of(data.read_parquet(tmp_path, filter=pickle.loads(pickle.dumps(condition)))._plan.source)
        assert pa.concat_tables(blocks)["row"].to_pylist() == [0], condition


@pytest.mark.parametrize(
    ("left", "right"),
    [
        (pa.array([1, 2**64 - 1], pa.uint64()), pa.array([1, -1])),
        (pa.array([Decimal("0.35"), Decimal("0.36")]), pa.array([0.35, 0.35])),
        (pa.array([1, 10**37], pa.decimal128(38, 0)), pa.array([1, 2], pa.decimal128(38, 30))),
        (pa.array([1, 2], pa.timestamp("s", "UTC")), pa.array([1000, 1000], pa.timestamp("ms"))),
    ],
    ids=lambda values: str(values.type),
)
def test_columns_of_different_types_are_compared_by_value(left, right):
    block = pa.table({"row": [0, 1], "a": left, "b": right})
    assert kept(col("a") == col("b"), block) == [0] and kept(col("a") > col("b"), block) == [1]


@pytest.mark.parametrize(
    ("zone", "constant"),
    [("Europe/Berlin", NIGHT), (None, datetime(2024, 1, 1, tzinfo=BERLIN))],
    ids=["zoned", "naive"],
)
def test_the_zone_of_a_time_is_not_guessed(zone, constant):
    block = pa.table({"x": pa.array([NIGHT], pa.timestamp("us", zone))})
    with pytest.raises(TypeError, match="Only one side has a time zone"):
        (col("x") < constant).evaluate(block)
    for members in [constant], [constant, NIGHT.replace(tzinfo=UTC)]:
        with pytest.raises(TypeError, match="cannot be computed"):
            col("x").is_in(members).evaluate(block)
