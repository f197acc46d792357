"""Sorting, grouping and matching by encoded keys give what Arrow and DuckDB give, for every type of key."""

import itertools
import math
from decimal import Decimal

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pytest

from mobula import data
from mobula.data import aggregate as agg
from mobula.data._blocks import matching, reduction
from mobula.data._blocks.keys import Groups, Order
from mobula.data._blocks.sorting import SortedKeys
from mobula.data._engine.joins import Join

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 8))]
NUMBERS = [f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)] + ["float32", "float64"]
KINDS = [
    *NUMBERS,
    "small",
    "bool",
    "date32",
    "timestamp[ns]",
    "string",
    "large_string",
    "binary",
    "long text",
    "decimal",
    "null",
]
JOINS = {
    "inner": "INNER",
    "left_outer": "LEFT",
    "right_outer": "RIGHT",
    "full_outer": "FULL",
    "left_semi": "SEMI",
    "left_anti": "ANTI",
}


def domain(rng, kind, count=30):
    """Returns values of a type: its extremes, values that differ in one bit, and random ones."""
    if kind.startswith("float"):
        edges = [
            0.0,
            -0.0,
            math.nan,
            -math.nan,
            math.inf,
            -math.inf,
            np.finfo(kind).smallest_subnormal,
            -1,
            -1 - np.finfo(kind).eps,
        ]
        return pa.array(np.array([*edges, *rng.normal(size=count)], kind))
    if kind in NUMBERS:
        limits = np.iinfo(kind)
        some = rng.integers(limits.min, limits.max, count, kind)
        return pa.array(np.concatenate([np.array([limits.min, limits.max, 0], kind), some, some ^ 1]))
    if kind in ("string", "large_string", "binary", "long text"):
        letters = ["\0", "a", "b", "ä", "\x7f"]
        texts = [
            "".join(letters[at] for at in row[: rng.integers(13)])
            for row in rng.integers(5, size=(count, rng.choice([0, 4, 8, 12])))
        ]
        texts += [text[:-1] for text in texts]
        if kind == "binary":
            return pa.array([text.encode("latin-1") for text in texts])
        return pa.array(["x" * 24 + text for text in texts]) if kind == "long text" else pa.array(texts, kind)
    small = pa.array(rng.integers(-count, count, count))
    if kind == "decimal":
        return pa.array([Decimal(number) / 4 for number in small.to_pylist()], pa.decimal128(20, 2))
    if kind in ("date32", "timestamp[ns]"):
        return small.cast("int32" if kind == "date32" else "int64").cast(kind)
    return {"small": small, "bool": pa.array([False, True]), "null": pa.nulls(1)}[kind]


def drawn(rng, values, rows):
    """Returns a column of sliced chunks, which may be skewed and may have nulls."""
    places = rng.permutation(len(values))[rng.zipf(rng.choice([1.05, 2]), rows + 3) % len(values)]
    column = values.take(
        pa.array(places, mask=rng.random(rows + 3) < rng.choice([0, 0.2, 1], p=[0.5, 0.45, 0.05]))
    ).slice(3)
    cut = rng.integers(rows + 1)
    return pa.chunked_array([column[:cut], column[cut:]] if cut % 2 else [column])


def key_domains(rng, kind):
    return {f"k{at}": domain(rng, str(each)) for at, each in enumerate([kind, *rng.choice(KINDS, rng.integers(3))])}


def comparable(values):
    return [repr(value + 0.0 if isinstance(value, float) else value) for value in values.to_pylist()]


@pytest.fixture(scope="module")
def sql():
    # With these optimizers, DuckDB has Arrow filter the tables, and the two compare NaN differently.
    config = {
        "threads": 1,
        "autoinstall_known_extensions": False,
        "disabled_optimizers": "filter_pushdown,join_filter_pushdown",
    }
    with duckdb.connect(config=config) as connection:

        def run(query, **tables):
            for name, table in tables.items():
                connection.register(name, table)
            return connection.sql(query).to_arrow_table()

        yield run


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
def test_keys_are_sorted_as_arrow_sorts_them(kind, seed):
    rng = np.random.default_rng([seed, KINDS.index(kind)])
    for rows in [1, 2, 3, 63, 64, 65, 500] * 3:
        keys = pa.table({name: drawn(rng, values, rows) for name, values in key_domains(rng, kind).items()})
        descending = (rng.random(keys.num_columns) < 0.5).tolist()
        ways = [
            (name, "descending" if down else "ascending")
            for name, down in zip(keys.column_names, descending, strict=True)
        ]
        order = SortedKeys(keys, descending)
        expected = pc.sort_indices(keys.combine_chunks(), sort_keys=ways)
        assert order.rows.tolist() == expected.to_pylist()
        ordered = zip(*map(comparable, keys.take(expected).columns), strict=True)
        assert order.starts().tolist() == [one != other for one, other in itertools.pairwise([None, *ordered])]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", [*NUMBERS, "bool", "decimal"])
def test_groups_are_reduced_as_arrow_reduces_them(kind, seed):
    rng = np.random.default_rng([seed, KINDS.index(kind)])
    for function, skip_nulls, count in itertools.product(["sum", "min", "max", "count"], [True, False], [2, 30, 90]):
        ids = rng.permutation(100) % count
        some = drawn(rng, domain(rng, kind), 100)
        options = None if function == "count" else pc.ScalarAggregateOptions(skip_nulls=skip_nulls)
        for values in some, pa.nulls(100, some.type):
            grouped = pa.table({"id": ids, "v": values}).group_by("id", use_threads=False)
            expected = grouped.aggregate([("v", function, options)]).sort_by("id")[f"v_{function}"]
            got = reduction.reduce(ids, count, values, function, skip_nulls)
            assert (got.type, comparable(got)) == (expected.type, comparable(expected))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", KINDS)
def test_blocks_are_joined_as_duckdb_joins_them(sql, kind, seed):
    rng = np.random.default_rng([seed, KINDS.index(kind)])
    for how in [*JOINS, "right_semi", "right_anti"]:
        domains = key_domains(rng, kind)
        left, right = (
            pa.table({**{name: drawn(rng, values, rows) for name, values in domains.items()}, side: np.arange(rows)})
            for side, rows in zip("ab", rng.choice([0, 1, 5, 60, 100, 150], 2), strict=True)
        )
        names = ["b"] if how not in JOINS else ["a"] if how.endswith(("semi", "anti")) else ["a", "b"]
        sides = f"l {JOINS[how]} JOIN r" if how in JOINS else f"r {JOINS[how.replace('right', 'left')]} JOIN l"
        keys = ", ".join(domains)
        numbers = ", ".join(names)
        order = Order(list(domains))
        expected = sql(f"SELECT {numbers} FROM {sides} USING ({keys}) ORDER BY {keys}, {numbers}", l=left, r=right)
        assert Join(how, order, order, "", "")(left, right).select(names).to_pydict() == expected.to_pydict(), how


def test_a_join_with_a_small_side_sorts_only_rows_that_may_match(monkeypatch):
    sizes = []
    order = Order(["k"])
    monkeypatch.setattr(matching, "SortedKeys", lambda keys: sizes.append(len(keys)) or SortedKeys(keys))
    large = pa.table({"k": np.arange(1000)})
    small = pa.table({"k": pa.array([7, 3, -1], pa.int8())})
    for sides in (large, small), (small, large):
        assert Join("inner", order, order, "", "")(*sides)["k"].to_pylist() == [3, 7]
    assert sizes == [5, 5]


@pytest.mark.parametrize("kind", [pa.decimal32(8, 1), pa.decimal64(12, 1)], ids=str)
def test_narrow_decimals_are_keys(kind):
    table = pa.table({"k": pa.array([Decimal("2.5"), None, Decimal(-1)], kind)})
    order = Order(["k"])
    assert order.sort(table) == table.take([2, 0, 1])
    assert Join("inner", order, order, "", "")(table, table) == table.take([2, 0])


def many_keys(rng, kind, rows):
    """Returns a table with mostly different keys, one frequent key, and some nulls and NaNs."""
    numbers = np.where(rng.random(rows) < 0.005, 0, rng.integers(-150_000, 150_000, rows))
    if kind == "float64":
        numbers = np.where(rng.random(rows) < 0.005, np.nan, numbers / 3)
    values = pa.array(rng.integers(-1000, 1000, rows), mask=rng.random(rows) < 0.2)
    return pa.table(
        {"k": pa.array(numbers, mask=rng.random(rows) < 0.005).cast(kind), "v": values, "row": np.arange(rows)}
    )


def assert_table(dataset, expected):
    got = pa.concat_tables(dataset.iter_batches(batch_size=None, batch_format="pyarrow"))
    for ours, theirs in zip(got.columns, expected.columns, strict=True):
        assert ours.cast("string").equals(theirs.cast(ours.type).cast("string"))  # as text, NaN equals NaN


@pytest.mark.quick_cases("string-0")
@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["int64", "float64", "string"])
def test_datasets_with_many_keys_give_what_duckdb_gives(sql, kind, seed):
    rng = np.random.default_rng(seed)
    table = many_keys(rng, kind, 60_000)
    other = many_keys(rng, kind, 5000).rename_columns(["k", "w", "other"])
    blocks = [table[:1], table[1:500], table[500:30_000], table[30_000:]]
    assert [Groups(block, ["k"]).is_sorted for block in blocks] == [False, False, True, True]
    rows = data.from_arrow(blocks)
    totals = rows.groupby("k", 2).aggregate(agg.Count(), agg.Sum("v"), agg.Mean("v"), agg.Min("v"), agg.Max("k"))
    assert_table(
        totals, sql("SELECT k, count(*), sum(v), avg(v), min(v), max(k) FROM t GROUP BY k ORDER BY k", t=table)
    )
    joined = rows.join(data.from_arrow(other), "full_outer", 3, on="k")
    assert_table(
        joined, sql("SELECT k, v, row, w, other FROM t FULL JOIN o USING (k) ORDER BY k, row, other", t=table, o=other)
    )
    assert_table(rows.sort(["v", "k"], [True, False]), sql("SELECT * FROM t ORDER BY v DESC, k, row", t=table))
