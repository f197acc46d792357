"""Mixing, shuffling within batches, expressions of groups, approximate aggregations and summaries, against NumPy and
pandas.
"""

import threading

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pytest

from mobula import data
from mobula.data import aggregate, preprocessors
from mobula.data.expressions import DataType, col, monotonically_increasing_id, udf

pytestmark = pytest.mark.usefixtures("node")


def ids(dataset):
    return [row["id"] for row in dataset.take_all()]


def test_mix_follows_its_weights_until_it_stops():
    first = data.range(6, override_num_blocks=6)
    second = data.from_items([{"id": -1}] * 5)
    assert ids(first.mix(second, weights=[3, 1])) == [0, -1, 1, 2, 3, -1, 4, 5, -1, -1, -1]
    assert ids(first.mix(second, weights=[3, 1], stopping_condition=data.MixStoppingCondition.STOP_ON_SHORTEST)) == [
        0,
        -1,
        1,
        2,
        3,
        -1,
        4,
        5,
    ]
    for weights in [1], [1, 0], [1, float("nan")]:
        with pytest.raises(ValueError, match="a positive number for each"):
            first.mix(second, weights=weights)


def test_shuffle_batches_keeps_each_row_in_its_batch():
    one, *others = (
        ids(data.range(50, override_num_blocks=blocks).shuffle_batches(batch_size=8, seed=1)) for blocks in (1, 3, 9)
    )
    assert others == [one, one] and one != sorted(one) == list(range(50))
    assert [each // 8 for each in one] == [each // 8 for each in range(50)]
    by_block = ids(data.from_items([{"id": at} for at in range(50)], override_num_blocks=2).shuffle_batches(seed=2))
    assert by_block[:25] != sorted(by_block[:25]) == list(range(25))


def test_a_udf_after_groupby_sees_whole_groups():
    rng = np.random.default_rng(0)
    frame = pd.DataFrame({"k": rng.integers(5, size=80), "x": rng.integers(100, size=80)})
    above_least = udf(pa.int64())(lambda values: pc.subtract(values, pc.min(values)))
    got = (
        data.from_pandas(frame, 3).groupby("k").with_column("y", above_least(col("x")) + monotonically_increasing_id())
    )
    expected = frame.assign(y=frame.x - frame.groupby("k").x.transform("min") + frame.index)
    assert got.take_all() == expected.sort_values("k", kind="stable").to_dict("records")


@pytest.mark.parametrize("blocks", [1, 5])
def test_approximate_aggregations_stay_within_their_bounds(blocks):
    rng = np.random.default_rng(blocks)
    rows = 4000
    quantiles = np.linspace(0, 1, 41)
    frame = pd.DataFrame({"x": rng.lognormal(size=rows), "word": rng.zipf(1.3, rows)})
    frame["words"] = [[word, word] for word in frame.word]
    got = data.from_pandas(frame, blocks).aggregate(
        aggregate.ApproximateQuantile("x", quantiles, quantile_precision=50, alias_name="quantiles"),
        aggregate.ApproximateTopK("word", 999, log_capacity=5, alias_name="top"),
        aggregate.ApproximateTopK("words", 1, encode_lists=True),
    )
    assert np.searchsorted(np.sort(frame.x), got["quantiles"]) / rows == pytest.approx(quantiles, abs=1 / 50)
    assert got["quantiles"][::40] == [frame.x.min(), frame.x.max()]
    counts = frame.word.value_counts()
    found = {each["word"]: each["count"] for each in got["top"]}
    assert len(found) <= 32 * blocks and all(
        0 <= count - found.get(word, 0) <= rows / 32 for word, count in counts.items()
    )
    assert got["approx_topk(words)"] == [{"words": 1, "count": 2 * counts[1]}]


def test_options_of_aggregations_of_frequent_values():
    rows = data.from_items([{"v": [None, None, 2]}, {"v": None}, {"v": [1]}])
    top = [
        aggregate.TopKUnique("v", 2, ignore_nulls=skip, alias_name=str(skip), encode_lists=True)
        for skip in (False, True)
    ]
    assert rows.aggregate(*top, aggregate.Unique("v", True, encode_lists=True)) == {
        "False": [None, 1],
        "True": [1, 2],
        "unique(v)": [2, 1],
    }


def test_a_summary_takes_columns_of_any_type():
    frame = pd.DataFrame(
        {
            "n": [1, 2],
            "flag": [True, False],
            "day": pd.to_datetime(["2024-01-02", None]),
            "none": None,
            "list": [[1], []],
        }
    )
    rows = data.from_pandas(frame.assign(wait=pd.to_timedelta([1, 2], "s"), kind=pd.Categorical(["a", "a"])), 2)
    summary = rows.summary().to_pandas().set_index("statistic")
    assert summary.loc["max", ["n", "flag", "day", "wait"]].tolist() == [2, True, frame.day[0], pd.Timedelta(2, "s")]
    assert summary.loc["missing_pct", ["day", "none", "list", "kind"]].tolist() == [50, 100, 0, 0]
    sums = rows.summary(
        columns=["n"], override_dtype_agg_mapping={DataType.int64(): lambda name: [aggregate.Sum(name)]}
    )
    assert sums.get_column_stats("n").to_dict("records") == [{"statistic": "sum", "value": 3}]


def test_an_actor_makes_concurrent_calls_if_its_strategy_says_so():
    class Meet:
        def __init__(self):
            self.barrier = threading.Barrier(2, timeout=60)

        def __call__(self, row):
            return {"id": self.barrier.wait()}

    strategy = data.ActorPoolStrategy(size=1, max_concurrent_calls_per_actor=2, enable_true_multi_threading=True)
    assert sorted(ids(data.from_items([1, 2]).map(Meet, compute=strategy))) == [0, 1]


def test_options_of_vectorizers_and_categorical_types():
    def transformed(preprocessor):
        return [
            row["out"]
            for row in preprocessor.fit_transform(
                data.from_items([{"t": "abb", "x": 1}, {"t": None, "x": 5}])
            ).take_all()
        ]

    out = {"output_columns": ["out"]}
    assert transformed(preprocessors.CountVectorizer(["t"], tokenization_fn=list, max_features=1, **out)) == [[2], [0]]
    assert transformed(preprocessors.HashingVectorizer(["t"], 1, tokenization_fn=list, **out)) == [[3], [0]]
    dtypes = {"x": pd.CategoricalDtype([9, 5], ordered=True)}
    assert transformed(preprocessors.Categorizer(["x"], dtypes=dtypes, **out)) == [None, 5]
    assert transformed(
        preprocessors.CustomKBinsDiscretizer(["x"], [0, 2, 2, 9], duplicates="drop", dtypes=dtypes, **out)
    ) == [9, 5]


def test_fit_transform_hands_on_its_options():
    options = {"transform_num_cpus": 0.5, "transform_memory": 64, "transform_batch_size": 3, "transform_concurrency": 2}
    plan = preprocessors.Normalizer(["id"]).fit_transform(data.range(1), **options)._plan
    assert (plan.compute.needs(), plan.compute.strategy.size, plan.steps[0].batch_rows) == (
        {"CPU": 0.5, "memory": 64},
        2,
        3,
    )


def test_keywords_of_expressions_and_the_name_of_a_dataset():
    rows = data.from_items([{"id": 1.5}])
    rows.set_name("train")
    powers = rows.with_column(
        "id", col("id").power(exponent=2).cast(target_type="int64", safe=False).power(other=3)
    ).materialize()
    assert (ids(powers), powers.name) == ([8], "train")
