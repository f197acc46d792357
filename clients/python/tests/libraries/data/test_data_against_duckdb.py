"""Operators give what DuckDB gives on random tables with nulls, NaN, -0.0 and skewed keys, however the rows are cut
into blocks.
"""

import math
from itertools import pairwise

import duckdb
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

import mobula
from mobula import data
from mobula.data import aggregate as agg
from mobula.data._engine import exchange
from mobula.data.expressions import col, monotonically_increasing_id, random

pytestmark = pytest.mark.usefixtures("node")

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))]
ROWS = 120


def random_table(seed, rows=ROWS):
    rng = np.random.default_rng(seed)

    def skewed(values):
        return [values[min(rank, len(values)) - 1] for rank in rng.zipf(1.6, rows)]

    def with_nulls(values):
        return pa.array(values, mask=rng.random(rows) < 0.15)

    named = {
        "row": np.arange(rows),
        "k": with_nulls(skewed(["a", "", "ä", "b", "B", "c", "rare"])),
        "f": with_nulls(np.array(skewed([0.0, -0.0, math.nan, -math.nan, 1.5, -2.0, math.inf, 7.0]))),
        "n": with_nulls(rng.integers(-5, 6, rows)),
        "big": with_nulls(rng.integers(-(2**55), 2**55, rows)),
        "x": with_nulls(rng.normal(size=rows)),
    }
    return pa.table(named)


def cuts(table, seed):
    """Yields a table as one block, and as blocks of which some are empty or have one row."""
    yield data.from_arrow(table)
    bounds = np.sort([0, 0, 1, 2, *np.random.default_rng(seed).integers(len(table), size=2), len(table)])
    yield data.from_arrow([table.slice(start, stop - start) for start, stop in pairwise(bounds)])


def sql(query, **tables):
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as connection:
        for name, table in tables.items():
            connection.register(name, table)
        return connection.execute(query).fetchall()


def assert_rows(dataset, expected):
    got = [tuple(row.values()) for row in dataset.take_all()]
    assert len(got) == len(expected)
    for ours, theirs in zip(got, expected, strict=True):
        assert list(ours) == [
            pytest.approx(each, rel=1e-9, nan_ok=True) if isinstance(each, float) else each for each in theirs
        ]


def ordered(keys, descending=()):
    """Returns the ORDER BY in which NaN and then null come last in either direction."""
    ways = descending or [False] * len(keys)
    return ", ".join(
        f"{key} IS NULL, {key}::text LIKE '%nan', {key} {'DESC' if down else 'ASC'}"
        for key, down in zip(keys, ways, strict=True)
    )


# Min, Max and Quantile leave out NaN, as Ray's do. The deviation of one value is NaN, and in SQL null.
AGGREGATES = [
    (agg.Count(), "count(*)"),
    (agg.Count("f", ignore_nulls=True), "count(f)"),
    (agg.Sum("big"), "sum(big)"),
    (agg.Sum("f"), "sum(f)"),
    (agg.Sum("n", ignore_nulls=False), "CASE WHEN count(n) = count(*) THEN sum(n) END"),
    (agg.Mean("n"), "avg(n)"),
    (agg.Mean("f"), "avg(f)"),
    (agg.Std("x"), "CASE WHEN count(x) = 1 THEN 'nan'::double ELSE stddev_samp(x) END"),
    (agg.Min("f"), "min(f)"),
    (agg.Max("f"), "coalesce(max(f) FILTER (NOT isnan(f)), max(f))"),
    (agg.Max("k"), "max(k)"),
    (agg.Min("big", ignore_nulls=False), "CASE WHEN count(big) = count(*) THEN min(big) END"),
    (agg.AbsMax("big"), "max(abs(big))"),
    (agg.Quantile("x", 0.3), "quantile_cont(x, 0.3)"),
    (agg.CountDistinct("f"), "count(DISTINCT f)"),
    (agg.AsList("big"), "list(big ORDER BY row)"),
    (agg.MissingValuePercentage("f"), "avg(CASE WHEN f IS NULL OR isnan(f) THEN 100 ELSE 0 END)"),
    (agg.ZeroPercentage("f"), "avg((f = 0)::int * 100)"),
]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("keys", [[], ["f"], ["k", "n"]], ids=str)
def test_aggregates(keys, seed):
    table = random_table(seed)
    grouping = f"GROUP BY {', '.join(keys)} ORDER BY {ordered(keys)}" if keys else ""
    expected = sql(f"SELECT {', '.join([*keys, *(text for _, text in AGGREGATES)])} FROM t {grouping}", t=table)
    for dataset in cuts(table, seed):
        assert_rows(dataset.groupby(keys or None, 2).aggregate(*(each for each, _ in AGGREGATES)), expected)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("keys", "descending"), [(["f"], [True]), (["k", "f"], [True, False])], ids=str)
def test_sort(keys, descending, seed):
    table = random_table(seed)
    for dataset in cuts(table, seed):
        assert_rows(
            dataset.sort(keys, descending), sql(f"SELECT * FROM t ORDER BY {ordered(keys, descending)}, row", t=table)
        )


JOINS = {
    "inner": "INNER",
    "left_outer": "LEFT",
    "right_outer": "RIGHT",
    "full_outer": "FULL",
    "left_semi": "SEMI",
    "left_anti": "ANTI",
}


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("how", [*JOINS, "right_semi", "right_anti"])
def test_join(how, seed):
    keys = ["f", "k"] if (len(how) + seed) % 2 else ["f"]
    left = random_table(seed, 40).select(["row", *keys])
    right = random_table(seed + 100, 15).select([*keys, "row"]).rename_columns([*keys, "other"])
    names = ["other"] if how not in JOINS else ["row"] if how.endswith(("semi", "anti")) else ["row", "other"]
    sides = f"l {JOINS[how]} JOIN r" if how in JOINS else f"r {JOINS[how.replace('right', 'left')]} JOIN l"
    expected = sql(
        f"SELECT {', '.join([*keys, *names])} FROM {sides} USING ({', '.join(keys)}) ORDER BY "
        f"{ordered([*keys, *names])}",
        l=left,
        r=right,
    )
    for partitions, ours, others in zip((1, 3), cuts(left, seed), cuts(right, seed), strict=True):
        assert_rows(ours.join(others, how, partitions, on=keys).select_columns([*keys, *names]), expected)


@pytest.mark.parametrize("seed", SEEDS)
def test_unique_and_value_counts(seed):
    table = random_table(seed)
    counts = sql(f"SELECT f, count(*) FROM t WHERE f IS NOT NULL GROUP BY f ORDER BY {ordered(['f'])}", t=table)
    for dataset in cuts(table, seed):
        assert dataset.unique("f") == pytest.approx([value for value, _ in counts] + [None], nan_ok=True)
        counted = dataset.filter(col("f").is_not_null()).aggregate(agg.ValueCounter("f", "c"))["c"]
        assert sorted(zip(map(repr, counted["values"]), counted["counts"], strict=True)) == sorted(
            (repr(value + 0.0), n) for value, n in counts
        )


# A comparison with NaN is false, as in NumPy, and in DuckDB NaN is the greatest number.
EXPRESSIONS = [
    (col("big") + col("n") * 3, "big + n * 3"),
    (col("big") / 7, "big // 7"),
    (col("n") % 3, "n % 3"),
    (col("x") / col("f"), "x / f"),
    (col("x") // 0.25, "floor(x / 0.25)"),
    (abs(-col("n")) ** 2, "(n * n)"),
    (col("f") == 0, "f = 0"),
    (col("f") > 1, "f > 1 AND NOT isnan(f)"),
    (col("f").is_in([0.0, 7.0]), "coalesce(f IN (0, 7), false)"),
    ((col("n") > 0) & (col("x") > 0) | col("k").is_null(), "n > 0 AND x > 0 OR k IS NULL"),
    (col("k").str.upper() + "!", "upper(k) || '!'"),
    (col("k") < "b", "k < 'b'"),
    (monotonically_increasing_id(), "row"),
]


@pytest.mark.parametrize("seed", SEEDS)
def test_expressions_and_filter(seed):
    table = random_table(seed)
    named = {f"e{at}": expression for at, (expression, _) in enumerate(EXPRESSIONS)}
    expected = sql(
        f"SELECT {', '.join(text for _, text in EXPRESSIONS)} FROM t WHERE NOT n = 0 OR x > 0 ORDER BY row", t=table
    )
    for dataset in cuts(table, seed):
        assert_rows(
            dataset.with_columns(named).filter(expr="not n == 0 or x > 0").select_columns(list(named)), expected
        )


PIPELINES = {
    "rows": lambda d: (
        d.flat_map(lambda r: [r] * (r["row"] % 3))
        .filter(lambda r: r["k"] != "b")
        .map(lambda r: {**r, "m": r["n"] and -r["n"]})
    ),
    "numpy": lambda d: d.map_batches(lambda b: {**b, "n": b["n"] * 2, "y": b["x"] + b["f"]}, batch_size=7).limit(100),
    "pandas": lambda d: d.map_batches(
        lambda f: f.assign(big=f["big"] - 1)[f["row"] % 2 == 0], batch_format="pandas"
    ).add_column("y", lambda f: -f.f),
    "groups": lambda d: (
        d.groupby("f", 2).map_groups(lambda g: g.tail(2)).zip(d.groupby("f", 2).map_groups(lambda g: g.head(2)))
    ),
    "seeds": lambda d: (
        d.random_sample(0.7, seed=1)
        .random_shuffle(seed=2)
        .with_column("r", random(seed=3))
        .union(d.limit(0))
        .materialize()
    ),
}


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("name", PIPELINES)
def test_the_size_of_blocks_changes_no_result(name, seed):
    results = []
    for dataset, block_bytes in zip(cuts(random_table(seed), seed), (1 << 20, 1500), strict=True):
        dataset.context.target_max_block_size = block_bytes
        results.append(list(map(repr, PIPELINES[name](dataset).take_all())))
    assert results[0] == results[1]


def test_pieces_of_different_types_get_one_schema():
    whole = pa.table({"v": [3], "only": ["a"]})
    halves = pa.table({"v": [0.5]})
    for dataset in data.from_arrow([whole, halves]), data.from_arrow(whole).union(data.from_arrow(halves)):
        assert dataset.with_column("v", col("v") / 2).take_all() == [{"v": 1.5, "only": "a"}, {"v": 0.25, "only": None}]


def test_a_division_that_would_depend_on_the_blocks_is_refused():
    mixed = data.from_items(range(2)).map(lambda row: {"v": [3, 0.5][row["item"]]})
    with pytest.raises(TypeError, match=r"\(v / 2\) has fractions in some blocks and integers in others"):
        mixed.with_column("v", col("v") / 2).take_all()
    assert mixed.with_column("v", col("v") / 1).take_all() == [{"v": 3}, {"v": 0.5}]
    assert mixed.materialize().with_column("v", col("v") / 2).take_all() == [{"v": 1.5}, {"v": 0.25}]


@pytest.mark.parametrize("blocks", [1, 4])
def test_a_sum_of_integers_is_exact_or_refused(blocks):
    def total(values, kind="int64"):
        return data.from_arrow(pa.table({"v": pa.array(values, kind)}), override_num_blocks=blocks).sum("v")

    most = 2**63 - 1
    assert total([most, most, 5, None, -most, -most, -7]) == -2
    assert total([most, most, 1], "uint64") == 2**64 - 1
    with pytest.raises(OverflowError, match=r"sum\(v\) does not fit int64"):
        total([1_700_000_000 * 10**9] * 10)


def test_the_greatest_absolute_value_does_not_wrap_around():
    assert data.from_arrow(pa.table({"v": pa.array([-128, 5], pa.int8())})).aggregate(agg.AbsMax("v")) == {
        "abs_max(v)": 128
    }


def test_unique_takes_lists_structs_and_tensors():
    rows = [
        {"tags": tags, "point": {"x": x}, "vector": np.full(2, x)}
        for tags, x in [(["a", "b"], 0.0), (["c"], -0.0), (["a", "b"], 1.0), (None, 1.0)]
    ]
    posts = data.from_items(rows)
    assert posts.unique("tags") == [["a", "b"], ["c"], None]
    assert posts.unique("point") == [{"x": 0}, {"x": 1}]
    assert [vector.tolist() for vector in posts.unique("vector")] == [[0, 0], [1, 1]]
    assert posts.aggregate(agg.CountDistinct("tags")) == {"count_distinct(tags)": 2}


def test_a_list_renames_columns_by_their_names_in_the_schema():
    prices = data.from_items(range(2)).map(
        lambda row: {"high": 200, "low": 2} if row["item"] else {"low": 1, "high": 100}
    )
    assert prices.rename_columns([name.upper() for name in prices.columns()]).take_all() == [
        {"LOW": 1, "HIGH": 100},
        {"LOW": 2, "HIGH": 200},
    ]


def test_map_groups_gives_a_dataframe_by_default():
    sales = data.from_pandas(pd.DataFrame({"shop": ["a", "a", "b"], "units": [1, 5, 3]}))
    assert [
        row["units"] for row in sales.groupby("shop").map_groups(lambda group: group.nlargest(1, "units")).take_all()
    ] == [5, 3]


def test_a_sort_by_two_values_keeps_its_partitions_small(monkeypatch):
    monkeypatch.setattr(exchange, "_PARTITION_BYTES", 1)
    monkeypatch.setattr(exchange, "_SHARD_BYTES", 8 << 10)
    rows = 20_000
    flags = np.random.default_rng(0).random(rows) < 0.9
    plan = data.from_arrow(pa.table({"flag": flags, "row": np.arange(rows)}), override_num_blocks=8).sort("flag")
    blocks = mobula.get(plan.to_numpy_refs(column="row"))  # each is what one task has held
    assert max(map(len, blocks)) < rows / 4
    assert np.array_equal(np.concatenate(blocks), np.argsort(flags, kind="stable"))


@pytest.mark.parametrize("kind", [pa.timestamp("s"), pa.date32(), pa.duration("s"), pa.time32("s")], ids=str)
def test_a_sort_in_several_partitions_takes_times_that_python_cannot_hold(monkeypatch, kind):
    monkeypatch.setattr(data.DataContext.get_current(), "target_max_block_size", 2000)
    largest = 80_000 if pa.types.is_time(kind) else 2 ** (kind.bit_width - 2)
    numbers = pa.array([largest - i % 7 for i in range(1000)], f"int{kind.bit_width}")
    result = data.from_arrow(pa.table({"t": numbers.cast(kind)})).sort("t").iter_batches(batch_format="pyarrow")
    assert pa.concat_tables(result)["t"].cast(numbers.type).to_pylist() == sorted(numbers.to_pylist())


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("how", "words"), [("inner", "INNER"), ("full_outer", "FULL"), ("left_anti", "ANTI")])
def test_join_with_a_condition(how, words, seed):
    left = random_table(seed).select(["k", "row", "n", "f"])
    right = random_table(seed + 100, 40).select(["k", "row", "n", "f"]).rename_columns(["k", "other", "m", "g"])
    names = ["row"] if how == "left_anti" else ["row", "other", "n", "m"]
    expected = sql(
        f"SELECT {', '.join(names)} FROM l {words} JOIN r ON l.k = r.k AND n = m AND f = g ORDER BY {ordered(names)}",
        l=left,
        r=right,
    )
    ours = data.from_arrow(left, override_num_blocks=3)
    condition = (col("n") == col("m")) & (col("g") == col("f"))
    joined = ours.join(
        data.from_arrow(right), how, 3, "k", condition=condition, validate_schemas=True, partition_size_hint=1
    )
    assert_rows(joined.select_columns(names).sort(names), expected)
    with pytest.raises(ValueError, match="no column 'absent'"):
        ours.join(ours, on="absent", validate_schemas=True)
    with pytest.raises(ValueError, match="must consist of comparisons"):
        ours.join(ours, on="k", condition=col("n") < col("m"))
    with pytest.raises(ValueError, match="exactly one of them"):
        ours.join(ours, how, 1, "k", condition=col("n") == col("row")).count()
