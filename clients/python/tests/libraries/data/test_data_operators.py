"""Operators on many blocks give what pandas and scikit-learn give on one."""

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from pandas.testing import assert_frame_equal

import mobula
from mobula import data
from mobula.data import aggregate as agg
from mobula.data import preprocessors as pre
from mobula.data.expressions import DataType, col, parse, udf

pytestmark = pytest.mark.usefixtures("node")


def sample(seed, rows):
    random = np.random.default_rng(seed)
    values = {
        "k": random.choice(["a", "b", "ä", "", None], rows),
        "n": random.integers(-9, 9, rows),
        "x": 1e9 + random.normal(size=rows),
    }
    frame = pd.DataFrame({**values, "row": np.arange(rows)})
    frame.loc[random.random(rows) < 0.2, "x"] = None
    return frame, data.from_pandas(frame, override_num_blocks=7)


def assert_same(dataset, frame):
    assert_frame_equal(dataset.to_pandas(), frame.reset_index(drop=True), check_dtype=False, rtol=1e-14, atol=1e-5)


@pytest.mark.parametrize("rows", [3, 500])
@pytest.mark.parametrize(("keys", "down"), [(["x"], [True]), (["k", "n"], [False, True])])
def test_sort_is_stable(rows, keys, down):
    frame, dataset = sample(1, rows)
    assert_same(dataset.sort(keys, down), frame.sort_values(keys, ascending=[not each for each in down], kind="stable"))


@pytest.mark.parametrize("keys", [["k"], ["n", "k"]])
def test_aggregations(keys):
    frame, dataset = sample(2, 500)
    ours = (
        agg.Count(),
        agg.Sum("row"),
        agg.Min("x"),
        agg.Mean("x"),
        agg.Std("x"),
        agg.Quantile("x"),
        agg.CountDistinct("x"),
    )
    theirs = ("x", "size"), ("row", "sum"), ("x", "min"), ("x", "mean"), ("x", "std"), ("x", "median"), ("x", "nunique")
    expected = frame.groupby(keys, dropna=False).agg(**{each.name: how for each, how in zip(ours, theirs, strict=True)})
    assert_same(dataset.groupby(keys, num_partitions=3).aggregate(*ours), expected.reset_index())
    assert_same(
        dataset.groupby(keys).max("x"), frame.groupby(keys, dropna=False).agg(**{"max(x)": ("x", "max")}).reset_index()
    )


def test_blocks_may_differ_in_their_types():
    plan = data.from_items(range(4)).map(
        lambda row: {"v": [None, 1, 2.5, None][row["item"]], "k": [None, "a", "a", "b"][row["item"]]}
    )
    expected = {"sum(v)": 3.5, "min(v)": 1, "mean(v)": 1.75, "quantile(v)": 1.75, "max(k)": "b"}
    assert plan.aggregate(agg.Sum("v"), agg.Min("v"), agg.Mean("v"), agg.Quantile("v"), agg.Max("k")) == expected
    assert [row["std(v)"] for row in plan.groupby("k").std("v", ddof=0).take_all()] == [0.75, None, None]
    assert [row["v"] for row in plan.sort("v", descending=True).take_all()] == [2.5, 1, None, None]
    assert plan.filter((col("k").str.upper() == "A") | col("v").is_null()).count() == 4


def test_map_groups_sees_whole_groups_also_of_several_blocks():
    class Last:
        def __call__(self, group):
            return group.tail(1)

    frame, dataset = sample(3, 500)
    dataset.context.target_max_block_size = 256
    assert_same(
        dataset.groupby("n").map_groups(Last, batch_format="pandas", concurrency=1),
        frame.groupby("n").tail(1).sort_values("n"),
    )


@pytest.mark.parametrize(
    ("ours", "theirs"), [("inner", "inner"), ("left_outer", "left"), ("right_outer", "right"), ("full_outer", "outer")]
)
def test_join(ours, theirs):
    left = sample(4, 60)[0][["n", "row"]]
    right = pd.DataFrame({"n": np.arange(30, dtype="int32") // 2, "row": np.arange(30)})
    joined = data.from_pandas(left, 3).join(data.from_pandas(right, 2), ours, 4, on=("n",), right_suffix="_r")
    names = ["n", "row", "row_r"]
    assert_same(
        joined.select_columns(names).sort(names),
        left.merge(right, theirs, on="n", suffixes=("", "_r")).sort_values(names),
    )


@pytest.mark.parametrize("batch_format", ["numpy", "pandas"])
def test_lists_that_pass_through_a_function_stay_lists(batch_format):
    rows = [{"ids": ids, "turns": [{"n": 1}, {"n": None}]} for ids in ([1, 2], [], None, [3])]
    passed = data.from_items(rows).map_batches(lambda batch: batch, batch_format=batch_format)
    assert passed.schema().types[0] == pa.list_(pa.int64())
    assert passed.take_all() == rows


def test_tensors_and_objects_pass_through_exchanges():
    plan = data.range(9).map(
        lambda r: {**r, "fixed": np.full((2, 2), r["id"]), "ragged": np.ones((r["id"], 2)), "object": range(r["id"])}
    )
    rows = (
        plan.random_shuffle()
        .join(data.range(10), "right_outer")
        .sort("id")
        .map_batches(lambda frame: frame, batch_format="pandas")
        .take_all()
    )
    assert [(row["fixed"].sum(), row["ragged"].shape, row["object"]) for row in rows[:9]] == [
        (4 * n, (n, 2), range(n)) for n in range(9)
    ]
    assert rows[9] == {"id": 9, "fixed": None, "ragged": None, "object": None}


@pytest.mark.parametrize(
    "empty",
    [
        lambda: data.range(4).filter(col("id") < 0),
        lambda: data.range(4).flat_map(lambda row: []),
        lambda: data.range(0),
        lambda: data.range(2).map(lambda row: {**row, "t": np.ones(2), "o": object()}).filter("id < 0"),
    ],
)
def test_every_operator_takes_an_empty_dataset(empty, tmp_path):
    d = empty()
    plans = (
        d.sort("id"),
        d.random_shuffle(),
        d.repartition(2),
        d.repartition(2, keys="id"),
        d.groupby("id").count(),
        d.groupby("id").map_groups(len),
    )
    for plan in (*plans, d.zip(d), d.join(d, right_suffix="_r"), d.random_sample(0.5), *d.split(2)):
        assert plan.select_columns("id").take_all() == []
    assert data.range(3).join(d, "left_outer").count() == 3
    assert d.to_pandas().empty and d.unique("id") == []
    d.write_parquet(tmp_path)
    assert not list(tmp_path.iterdir())


def test_chance_follows_its_seed():
    numbers = data.range(2000)
    for shuffled in numbers.random_shuffle, numbers.randomize_block_order:
        first, again, other = (shuffled(seed=seed).to_pandas()["id"].tolist() for seed in (1, 1, 2))
        assert first == again != other and sorted(first) == list(range(2000))
    assert 900 < numbers.random_shuffle(seed=1).limit(400).mean("id") < 1100
    some = numbers.random_sample(0.1, seed=1)
    assert 150 < some.count() == len(some.take_all()) < 250
    assert some.take(5) == some.take_all()[:5]


def test_a_seed_gives_the_same_rows_however_they_are_cut():
    one, many = (
        data.range(200, override_num_blocks=blocks).random_sample(0.5, seed=1).random_shuffle(seed=1)
        for blocks in (1, 7)
    )
    assert one.take_all() == many.take_all()


def test_blocks_are_cut_as_asked():
    def blocks(plan):
        return [array.tolist() for array in mobula.get(plan.to_numpy_refs(column="id"))]

    numbers = data.range(7)
    assert blocks(numbers.repartition(target_num_rows_per_block=3)) == [[0, 1, 2], [3, 4, 5], [6]]
    assert blocks(numbers.sort("id", boundaries=[5, 2])) == [[0, 1], [2, 3, 4], [5, 6]]
    assert blocks(numbers.with_column("odd", col("id") % 2).filter("id < 6").repartition(2, keys=["odd"])) == [
        [0, 2, 4],
        [1, 3, 5],
    ]
    assert numbers.repartition(9, shuffle=True).materialize().num_blocks() == 9


def test_refs_go_both_ways():
    part = data.range(9, override_num_blocks=2).split_at_indices([2])[1]
    assert (
        data.from_arrow_refs(part.to_arrow_refs()).take_all()
        == data.from_pandas_refs(part.to_pandas_refs()).take_all()
        == part.take_all()
    )
    assert data.from_numpy_refs(part.to_numpy_refs(column="id")).sum() == 35
    assert (repr(part), part.size_bytes()) == ("MaterializedDataset(num_rows=7, schema={id: int64})", 56)


def test_a_stratified_split_has_each_class_in_proportion():
    train, test = (
        data.range(100).with_column("rare", col("id") < 20).train_test_split(0.25, stratify="rare", shuffle=True)
    )
    assert (train.count(), train.sum("rare"), test.count(), test.sum("rare")) == (75, 15, 25, 5)


def test_expressions():
    @udf(return_dtype=DataType.int32())
    def scaled(values, by):
        return values.to_numpy() * by

    table = pa.table(
        {
            "n": [7],
            "s": [" a,b "],
            "l": [[1, 2, 3]],
            "p": [{"x": 1}],
            "t": [pd.Timestamp("2024-02-03 04:05")],
            "none": [None],
        }
    )
    for expression, expected in [
        (scaled(col("n") + 1, by=2), 16),
        ((-col("n")).abs().cast(DataType.float64()) / 2, 3.5),
        (col("s").str.strip().str.replace("a", "c").str.split(","), ["c", "b"]),
        (col("s").is_in([]), False),
        (col("l").list[1:], [2, 3]),
        (col("p").struct["x"].not_in([2]), True),
        (col("t").dt.floor("month").dt.strftime("%F"), "2024-02-01"),
        (parse("-1 < n % 4 <= 3 and not (s in ['x'] or none is not None)"), True),
    ]:
        assert expression.evaluate(table).to_pylist() == [expected], expression


@pytest.mark.parametrize("name", ["StandardScaler", "MinMaxScaler", "MaxAbsScaler", "RobustScaler"])
def test_scalers_leave_out_missing_values_and_constant_columns(name):
    from sklearn import preprocessing

    frame = sample(5, 100)[0][["n", "x"]].assign(constant=0.1)
    with_nan = data.from_pandas(frame, 3).map_batches(lambda batch: batch)
    scaled = getattr(pre, name)(list(frame)).fit_transform(with_nan).to_pandas()
    np.testing.assert_allclose(scaled, getattr(preprocessing, name)().fit_transform(frame), atol=1e-5)


def test_a_fitted_chain_is_saved_and_applied_to_one_batch():
    class Shift(data.Preprocessor):
        def _fit(self, ds):
            self.stats_ = ds.aggregate(agg.Min("n"))

        def _transform_pandas(self, frame):
            return frame.assign(n=frame["n"] - self.stats_["min(n)"])

    rows = data.from_items([{"k": k, "n": n} for k, n in zip("abbcc", range(5, 10), strict=True)])
    steps = pre.SimpleImputer(["n"], "constant", 6), Shift(), pre.OneHotEncoder(["k"], max_categories={"k": 2})
    saved = pre.Chain(*steps, pre.Concatenator(["k", "n"], "x", flatten=True)).fit(rows).serialize()
    assert data.Preprocessor.deserialize(saved).transform_batch({"k": ["c", "a"], "n": [9, None]})["x"].tolist() == [
        [0, 1, 4],
        [0, 0, 1],
    ]

    labels = pre.LabelEncoder("k").fit(rows)
    assert labels.inverse_transform(labels.transform(rows)).take_all() == rows.take_all()
    assert list(
        pre.Categorizer(["k"]).fit_transform(rows).take_batch(1, batch_format="pandas")["k"].cat.categories
    ) == ["a", "b", "c"]
    assert pre.CustomKBinsDiscretizer(["n"], [0, 6, 9]).transform(rows).sum("n") == 3
    assert pre.TorchVisionPreprocessor(["i"], lambda image: image.permute(1, 0)).transform_batch(
        {"i": np.ones((1, 2, 3))}
    )["i"].shape == (1, 3, 2)
