"""The optimizer changes how much work a plan does, and not its result."""

import datetime
import math

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from random_pipelines import Pipelines

from mobula import data
from mobula.data import aggregate as agg
from mobula.data._blocks import lookup
from mobula.data._blocks.keys import Groups, Order
from mobula.data._blocks.matching import Matches
from mobula.data._engine import conditions
from mobula.data._engine.conditions import Bounds, Comparison
from mobula.data._optimizer import optimized
from mobula.data._resume.digest import Hasher
from mobula.data.expressions import col, lit, monotonically_increasing_id, udf

pytestmark = pytest.mark.usefixtures("node")

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))]
PIPELINES_PER_SEED = 20


def comparable(rows):
    return [["NaN" if value != value else value for value in row] for row in rows]


def rows_of(dataset, *, enable_optimizer):
    dataset.context.enable_optimizer = enable_optimizer
    return comparable(row.values() for row in dataset.take_all())


@pytest.mark.parametrize("seed", SEEDS)
def test_random_pipelines_give_what_they_give_without_it_and_what_duckdb_gives(seed, tmp_path):
    changed = 0
    for number in range(seed * PIPELINES_PER_SEED, (seed + 1) * PIPELINES_PER_SEED):
        (folder := tmp_path / str(number)).mkdir()
        with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as connection:
            # With Arrow's meaning of NaN, a filter that DuckDB passes to Arrow would drop other rows.
            connection.execute("SET disabled_optimizers = 'filter_pushdown, join_filter_pushdown, top_n'")
            query = Pipelines(number, folder, connection).pipeline()
            expected = connection.execute(f"SELECT {', '.join(query.kinds)} FROM ({query.sql}) ORDER BY place")
            expected = comparable(expected.fetchall())
        if number % 3 == 0:  # Some sides of joins are then too large for a broadcast.
            query.dataset.context.target_max_block_size = 300
        plan = query.dataset._plan
        described = f"pipeline {number}:\n{plan.describe()}"
        assert rows_of(query.dataset, enable_optimizer=False) == expected, described
        assert rows_of(query.dataset, enable_optimizer=True) == expected, described
        assert query.dataset.count() == len(expected), described
        assert not expected or query.dataset.columns() == list(query.kinds), described
        changed += optimized(plan).describe() != plan.describe()
    assert changed > PIPELINES_PER_SEED / 2


def corrupt(file, groups, column):
    metadata = pq.read_metadata(file)
    with file.open("r+b") as stream:
        for group in groups:
            chunk = metadata.row_group(group).column(column)
            stream.seek(chunk.dictionary_page_offset or chunk.data_page_offset)
            stream.write(b"\xff" * chunk.total_compressed_size)


@pytest.fixture
def photos(tmp_path):
    """A file of which the column "photo" cannot be read, and neither can the labels of the first 20 rows."""
    file = tmp_path / "photos.parquet"
    table = pa.table({"size": range(40), "label": [n % 4 for n in range(40)], "photo": [b"photo"] * 40})
    pq.write_table(table, file, row_group_size=10)
    corrupt(file, range(4), 2)
    corrupt(file, range(2), 1)
    return data.read_parquet(file)


def labels():
    return data.from_arrow(pa.table({"label": [0, 1], "name": ["cat", "dog"]}))


LARGE = col("size") >= 30
QUERIES = {
    "filter": (lambda d: d.filter(col("size") > 37).sum("size"), 77),
    "count": (lambda d: d.filter(LARGE & (col("label") == 0)).count(), 2),
    "text": (lambda d: d.filter(expr="not (size != 33) or size in [35, 39]").sum("label"), 7),
    "column": (lambda d: d.with_column("twice", col("label") * 2).filter(LARGE).sum("twice"), 34),
    "drop": (lambda d: d.drop_columns(["photo", "label"]).take(1), [{"size": 0}]),
    "select": (lambda d: d.filter(LARGE).select_columns(["photo", "label"]).max("label"), 3),
    "rename": (lambda d: d.rename_columns({"size": "n", "label": "size"}).filter(col("n") >= 30).sum("size"), 17),
    "sort": (lambda d: d.sort("label").filter(LARGE).select_columns("size").take(1), [{"size": 32}]),
    "union": (lambda d: d.union(d).filter(LARGE).unique("label"), [0, 1, 2, 3]),
    "join": (lambda d: d.join(labels(), on="label").filter(LARGE & (col("name") == "dog")).sum("size"), 70),
    "shuffle": (lambda d: d.random_shuffle().random_sample(1).limit(99).sum("size"), 780),
}


@pytest.mark.parametrize("name", QUERIES)
def test_a_query_reads_only_the_columns_and_row_groups_that_it_needs(photos, name):
    query, expected = QUERIES[name]
    assert query(photos) == expected


def test_it_can_be_turned_off_and_explain_shows_both_plans(photos, capsys):
    plan = photos.filter(LARGE).sort("label").select_columns("size").limit(2)
    plan.explain()
    before, after = capsys.readouterr().out.split("\n\nOptimized:\n")
    assert before.endswith("Sort\n        Filter((size >= 30))\n          ReadParquet")
    assert after.endswith("->Top(2)\n          ReadParquet [skips by: size >= 30, columns: label size]\n")
    plan.context.enable_optimizer = False
    plan.explain()
    assert (
        capsys.readouterr().out == f"{before}\n\nThe optimizer is off because DataContext.enable_optimizer is False.\n"
    )
    with pytest.raises((OSError, ValueError), match="cannot read"):
        plan.take_all()


def test_explain_says_that_skipping_rows_turns_it_off(capsys):
    plan = data.range(1)
    plan.context.max_errored_rows = 1
    plan.explain()
    assert "The optimizer is off because DataContext.max_errored_rows is set" in capsys.readouterr().out


def test_rows_are_not_skipped_before_an_operator_that_sees_them(tmp_path):
    pq.write_table(pa.table({"n": range(40)}), tmp_path / "n.parquet", row_group_size=10)
    numbers = data.read_parquet(tmp_path)
    same = udf(pa.int64())(lambda values: values)
    for before in (
        numbers.map(lambda row: row),
        numbers.with_column("place", monotonically_increasing_id()),
        numbers.with_column("same", same(col("n"))),
        numbers.with_column("n", 39 - col("n")),
        numbers.random_sample(0.5, seed=1),
        numbers.limit(35),
        numbers.zip(numbers),
    ):
        assert "skips by" not in optimized(before.filter(col("n") >= 30)._plan).describe()
    mixed = numbers.filter(col("n") >= 30).randomize_block_order(seed=1)._plan
    assert optimized(mixed) is mixed


def test_errors_stay_and_list_all_columns(tmp_path):
    pq.write_table(pa.table({"k": [1], "a": ["x"], "b": [2]}), tmp_path / "0.parquet")
    rows = data.read_parquet(tmp_path).filter(col("k") > 0)
    for failing in rows, rows.sort("k"), rows.join(rows.select_columns("k"), on="k"):
        with pytest.raises(ValueError, match=r"no column 'absent'; the columns are \['k', 'a', 'b'\]"):
            failing.filter(col("absent") > 0).sum("b")
    with pytest.raises(ValueError, match="give left_suffix or right_suffix"):
        rows.join(rows, on="k").count()
    with pytest.raises(pa.ArrowInvalid):
        rows.with_column("unused", col("a").cast("int64")).count()


def test_a_filter_before_an_exchange_raises_no_error_of_its_own():
    def sizes(*names):
        return pa.table({"size": pa.DictionaryArray.from_arrays([0, 1], names, ordered=True)})

    ranked = data.from_arrow([sizes("small", "medium"), sizes("medium", "large")]).sort("size")
    assert ranked.filter(col("size") > "small").count() == 3
    rows = data.from_arrow(pa.table({"label": [0, 7], "n": [1, 2**60 + 1]}))  # No float holds the second number.
    assert rows.join(labels(), on="label").filter(col("n") > 0.5).count() == 1


def test_an_outer_join_has_the_columns_of_an_aggregation_without_groups():
    counts = labels().filter(col("label") > 5).groupby("label").count()
    assert labels().join(counts, "left_outer", on="label").take(1) == [{"label": 0, "name": "cat", "count()": None}]


def test_a_join_is_broadcast_only_if_its_order_is_not_seen():
    left = data.from_arrow(pa.table({"label": [1, 0, 5, 1], "n": range(4)}))
    joined = left.join(labels(), on="label")
    assert [row["n"] for row in joined.take_all()] == [1, 0, 3] and "Join: index" not in joined.stats()
    assert joined.aggregate(agg.AsList("n")) == {"list(n)": [1, 0, 3]}
    assert joined.sum("n") == 4 and "Join: index" in joined.stats()
    unsorted = labels().join(left, on="label", sort=False)
    assert sorted(row["n"] for row in unsorted.take_all()) == [0, 1, 3] and "Join: index" in unsorted.stats()


@pytest.mark.parametrize(
    ("keys", "block_bytes", "is_broadcast"),
    [(np.arange(1000), 4000, True), (np.arange(1000), 500, False), (np.arange(1000) * 99, 4000, False)],
)
def test_a_side_that_is_too_large_goes_through_an_exchange(keys, block_bytes, is_broadcast):
    rows = data.from_arrow(pa.table({"id": keys}))
    joined = rows.join(rows)
    joined.context.target_max_block_size = block_bytes
    assert joined.count() == 1000
    assert ("Join: input" not in joined.stats()) == is_broadcast


@pytest.mark.parametrize("options", [{"num_partitions": 1}, {"num_partitions": 2}, {"sort": False}])
@pytest.mark.parametrize("left_rows", [2, 99])
def test_every_kind_of_join_names_keys_whose_types_conflict(options, left_rows):
    texts = data.from_arrow(pa.table({"year": ["2024"] * left_rows}))
    with pytest.raises(ValueError, match="'year' is string on the left side, and 'id' is int64 on the right side"):
        texts.join(data.range(3), on=("year",), right_on=("id",), **options).take_all()


def test_an_inner_join_broadcasts_the_other_side_if_the_first_is_large():
    large = data.range(1000).map(lambda row: {"label": row["id"] % 3})
    joined = labels().join(large, on="label")
    joined.context.target_max_block_size = 500
    totals = joined.groupby("name").count()
    assert totals.take_all() == [{"name": "cat", "count()": 334}, {"name": "dog", "count()": 333}]
    assert "Join: index" in totals.stats() and "Join: input" not in totals.stats()


def test_keys_that_are_read_as_dictionaries_give_plain_groups(tmp_path):
    texts = {
        "few": pa.array(["b", None, "a", "c"] * 5000),
        "others": pa.array(["z", "a"] * 10_000),
        "large": pa.array(["a", "y"] * 10_000, pa.large_string()),
        "many": pa.array(map(str, range(20_000))),
    }
    for name, keys in texts.items():
        pq.write_table(pa.table({"k": keys, "n": range(20_000)}), tmp_path / f"{name}.parquet", row_group_size=17_000)
    pq.write_table(pa.table({"n": [1]}), tmp_path / "without.parquet")
    for names in ["few", "others"], ["few", "many", "without"], [*texts, "without"]:
        rows = data.read_parquet([tmp_path / f"{name}.parquet" for name in names]).filter(
            col("k").is_null() | (col("k") != "c")
        )
        totals = rows.groupby("k").aggregate(agg.Sum("n"), agg.Max("k"))
        assert "dictionaries: k" in optimized(totals._plan).describe()
        found = pa.concat_tables(totals.iter_batches(batch_size=None, batch_format="pyarrow"))
        totals.context.enable_optimizer = False
        assert found == pa.concat_tables(totals.iter_batches(batch_size=None, batch_format="pyarrow"))
    (work, _), *_ = data.read_parquet(tmp_path / "few.parquet")._plan.source.encoded(["k"]).pieces(1, 1 << 20)
    assert pa.types.is_dictionary(next(iter(work.make()))["k"].type)


def test_a_broadcast_join_gives_the_blocks_of_a_function_one_schema():
    rows = data.from_items(range(2)).map(lambda row: {"label": 0, "v": 3} if row["item"] else {"label": 1.0, "w": 1})
    assert rows.join(labels(), on="label").sum(["v", "w"]) == {"sum(v)": 3, "sum(w)": 1}


def test_a_sort_with_a_limit_holds_only_the_best_rows_of_each_block():
    best = data.range(10_000, override_num_blocks=4).with_column("k", col("id") % 7).sort("k", descending=True)
    assert [row["id"] for row in best.take(3)] == [6, 13, 20]
    assert [stage.rows for stage in best._stats.stages if stage.name == "Sort: input"] == [12]


def test_the_best_rows_have_the_types_of_all_rows():
    values = [0, 1, 2, 3, None, 0.5, 1.5, 2.5]
    rows = data.range(8, override_num_blocks=2).map(lambda row: {**row, "x": values[row["id"]]})
    assert repr(rows.sort("id").take(1)) == repr([{"id": 0, "x": 0.0}])


def random_keys(rng, rows):
    """Returns columns of keys that take the different paths of grouping, partitioning and lookups."""
    numbers = rng.integers(-rows // 2, rows // 2, rows)
    floats = rng.choice([0.0, -0.0, math.nan, math.inf, *rng.normal(size=50)], rows)
    return {
        "dense": pa.array(numbers),
        "distinct": pa.array(rng.permutation(rows)),
        "narrow": pa.array(numbers.astype(np.int8)),
        "extreme": pa.array(numbers % 9 + (2**63 - 9)),
        "sparse": pa.array(numbers * 2**40),
        "nulls": pa.array(numbers, mask=rng.random(rows) < 0.3),
        "floats": pa.array(floats),
        "mostly NaN": pa.array(np.where(rng.random(rows) < 0.999, math.nan, floats), mask=rng.random(rows) < 0.5),
        "urls": pa.array([f"https://example.com/{'é' * (n % 9)}/{n}" + "\0" * (n % 2) for n in numbers * 7 // 3]),
        "dates": pa.array(numbers.astype("datetime64[D]")),
    }


@pytest.mark.parametrize("seed", SEEDS)
def test_best_rows_ranges_and_groups_agree_with_arrows_sort(seed):
    rng = np.random.default_rng(seed)
    for name, values in random_keys(rng, 17_000).items():
        block = pa.table({"k": values, "row": np.arange(len(values))})
        for descending in False, True:
            order = Order(["k"], [descending])
            expected = block.sort_by([("k", "descending" if descending else "ascending")])
            assert order.sort(block)["row"] == expected["row"], name
            assert order.best(50, block)["row"] == expected["row"][:50], name
            ranges = order.partition(block, order.keys(expected.take([0, 5000, 5001, 12_000])))
            assert pa.concat_tables(order.sort(block.take(rows)) for rows in ranges)["row"] == expected["row"], name
        groups = Groups(block, ["k"])
        assert comparable([groups.keys()["k"].take(groups.ids).to_pylist()]) == comparable([values.to_pylist()]), name
        assert groups.count == len(set(comparable([values.to_pylist()])[0])), name


@pytest.mark.parametrize("seed", SEEDS)
def test_lookups_find_the_pairs_that_sorting_finds(seed, monkeypatch):
    monkeypatch.setattr(lookup, "_PAIRS_MAX", 100)
    rng = np.random.default_rng(seed)
    small = pa.table(random_keys(rng, 200))
    for large in pa.table(random_keys(rng, 600)), pa.table(random_keys(rng, 20)):
        sides = [([name], [name]) for name in small.column_names]
        sides += [
            (["narrow", "floats"],) * 2,
            (["floats"], ["dense"]),
            (["nulls"], ["narrow"]),
            (["dense"], ["extreme"]),
        ]
        for own, other in sides:
            index = lookup.Index.of(small.append_column("row", pa.array(range(200))), Order(other))
            keys = Order(own).keys(large)
            found = [
                pair
                for rows, matches in lookup.Lookup(index, Order(other)).pairs(keys, keeps_all=True)
                for pair in zip(
                    range(len(keys)) if rows is None else rows, index.rows["row"].take(matches).to_pylist(), strict=True
                )
            ]
            lefts, rights = Matches(keys, Order(other).keys(small)).pairs(all_left=True, all_right=False)
            expected = sorted(zip(lefts.to_pylist(), rights.to_pylist(), strict=True), key=lambda pair: pair[0])
            assert found == expected, (own, other)


def test_keys_that_rarely_repeat_are_grouped_only_once():
    keys = np.arange(40_000) % 39_000 * 1000
    block = pa.table({"k": keys, "v": pa.array(keys // 1000, mask=keys % 7 == 0)})
    assert Groups(block, ["k"], may_repeat=True).count == len(block)
    assert Groups(pa.table({"k": keys % 9_000_000}), ["k"], may_repeat=True).count == 9000
    totals = data.from_arrow(block).groupby("k").aggregate(agg.Count(), agg.Sum("v"), agg.Mean("v"), agg.Max("v"))
    expected = duckdb.sql("SELECT k, count(*), sum(v), avg(v), max(v) FROM block GROUP BY k ORDER BY k").fetchall()
    assert [tuple(row.values()) for row in totals.take_all()] == expected


@pytest.mark.parametrize(
    ("expr", "expected"),
    [
        ((lit(5) < col("a")) & (col("b") + 1 > 2), "a > 5"),
        ((col("a") > 5) | (col("b") + 1 > 2), "None"),
        (~((col("a") == 1) | col("b").is_null()), "(a != 1 and b is_not_null)"),
        (~(col("a") < 1), "None"),
        (col("a") != math.nan, "None"),
        (col("a").is_in([1, None]), "None"),
        (col("a").is_null(nan_is_null=True), "None"),
    ],
    ids=str,
)
def test_the_condition_of_an_expression_holds_wherever_it_is_true(expr, expected):
    assert str(expr._shape.if_true) == expected


def test_bounds_rule_out_rows_only_if_an_expression_would():
    def may_hold(operator, value, low, high):
        return conditions.may_hold(Comparison("a", operator, value), lambda name: Bounds(low, high))

    assert not may_hold(">", 5, 1, 5) and not may_hold("!=", 1, 1, 1) and not may_hold("in", (0, 9), 1, 5)
    assert may_hold("!=", 1.0, 1.0, 1.0)  # There may be a NaN.
    assert may_hold(">", 2.0**53, 2**53 + 1, 2**53 + 1) and not may_hold("==", 2.0**53, 2**53 + 1, 2**53 + 1)
    assert may_hold("==", 0.1, *[float(np.float32(0.1))] * 2)  # The column may have floats of 32 bits.
    assert may_hold(">", datetime.date(2030, 1, 1), *[datetime.datetime(2024, 1, 1)] * 2)
    assert may_hold(">", "text", 1, 5)


def test_what_the_optimizer_knows_of_an_expression_is_not_in_its_digest():
    known, unknown = col("a"), col("a")
    del unknown._shape  # as in a release without the optimizer, whose checkpoints must resume
    assert Hasher([]).digest(known) == Hasher([]).digest(unknown)
