"""A function that converts a column gets the type that it asks for, whatever type the column had before."""

import math

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from mobula import data
from mobula.data._blocks import columns, roundtrip, tables
from mobula.data._engine import functions
from mobula.data._engine.task import TaskContext
from mobula.data.expressions import col


def through(batch_format, fn, values, batch_size=None):
    """Runs a function in this process on a block with the column "v", and returns that column of the result."""
    function = functions.Function("test", fn, {})
    blocks = [pa.table({"v": values})]
    context = TaskContext(0, 1 << 20)
    if batch_format == "rows":
        return tables.concat(list(functions.map_rows(function, False, blocks, context)))["v"]
    return tables.concat(list(functions.map_batches(function, batch_size, batch_format, True, blocks, context)))["v"]


@pytest.mark.parametrize(
    ("batch_format", "dtype", "kind"),
    [("numpy", "float32", pa.float32()), ("pandas", "float32", pa.float32()), ("pandas", "Float64", pa.float64())],
)
def test_integers_with_nulls_can_become_another_type_of_floats(batch_format, dtype, kind):
    result = through(batch_format, lambda batch: {"v": batch["v"].astype(dtype)}, [1, None, 3])
    assert (result.type, result.to_pylist()) == (kind, [1, None, 3])


@pytest.mark.parametrize("batch_format", ["numpy", "pandas"])
@pytest.mark.parametrize(
    ("values", "fn", "kind"),
    [
        ([1, None], lambda v: v.astype(float), pa.int8()),
        ([1, None], lambda v: v.tolist(), pa.int8()),
        ([1, None], lambda v: v * 1000, pa.int64()),
        ([1, None], lambda v: v / 2, pa.float64()),
        ([1, None], lambda v: v * 2.0**54, pa.float64()),
        ([1, 2], lambda v: v.astype(float), pa.float64()),
    ],
)
def test_floats_become_integers_again_only_if_they_are_whole_and_the_column_had_nulls(batch_format, values, fn, kind):
    assert through(batch_format, lambda batch: {"v": fn(batch["v"])}, pa.array(values, pa.int8())).type == kind


@pytest.mark.parametrize("batch_format", ["numpy", "pandas"])
@pytest.mark.parametrize("is_ragged", [False, True])
def test_vectors_that_a_function_stacks_become_a_tensor(batch_format, is_ragged):
    vectors = columns.to_arrow([np.ones(1), np.ones(2), np.ones(2)]).slice(1) if is_ragged else [[1.0, 1.0], [1.0, 1.0]]
    result = through(batch_format, lambda batch: {"v": np.stack(batch["v"])}, vectors)
    assert columns.to_numpy(result).shape == (2, 2)


def test_an_exploded_empty_list_is_null():
    result = through("pandas", lambda frame: frame.explode("v"), [[2**60 + 1, 2], [], None])
    assert (result.type, result.to_pylist()) == (pa.int64(), [2**60 + 1, 2, None, None])
    assert through("pandas", lambda frame: frame.explode("v"), [[1.5], []]).to_pylist() == [1.5, None]


@pytest.mark.parametrize(
    ("values", "fn"),
    [
        ([[], ["a"], ["bb", "c"]], lambda words: [len(word) for word in words]),
        ([{"n": None}, {"n": "1"}], lambda fields: {"n": fields["n"] and int(fields["n"])}),
        ([{"words": []}, {"words": ["a"]}], lambda fields: {"words": [len(word) for word in fields["words"]]}),
        (pa.array([[], [("a", 1)]], pa.map_(pa.string(), pa.int64())), lambda entries: [key for key, _ in entries]),
    ],
)
def test_an_empty_first_value_does_not_decide_the_type_of_a_nested_column(values, fn):
    result = through("rows", lambda row: {"v": fn(row["v"])}, values)
    assert result.to_pylist() == list(map(fn, pa.array(values).to_pylist()))


@pytest.mark.parametrize(
    ("batch_format", "fn"),
    [
        ("pandas", lambda frame: {"v": frame["v"].to_numpy()}),
        ("pandas", lambda frame: {"v": frame["v"].tolist()}),
        ("numpy", pa.table),
    ],
)
def test_nulls_stay_null_when_a_function_returns_another_format(batch_format, fn):
    assert repr(through(batch_format, fn, [1.5, None, math.nan]).to_pylist()) == repr([1.5, None, math.nan])
    assert through(batch_format, fn, [1, None]).to_pylist() == [1, None]


def test_the_intervals_that_each_batch_makes_go_together():
    result = through("pandas", lambda frame: {"v": pd.cut(frame["v"], [0, 2, 9])}, [1, 5], batch_size=1)
    assert [chunk.indices.to_pylist() for chunk in result.chunks] == [[0], [1]]


def test_vectors_in_a_data_frame_are_not_compared_one_by_one(monkeypatch):
    monkeypatch.delattr(roundtrip, "_by_values")
    vectors = pa.array([[1.0, None], [2.0, math.nan], [3.0]], pa.list_(pa.float32()))
    result = through("pandas", lambda frame: frame[:2], vectors)
    assert (result.type, repr(result.to_pylist())) == (vectors.type, repr(vectors[:2].to_pylist()))


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("values", [[1, "007", 2], [True, 5, False]])
def test_a_union_does_not_convert_values_whose_types_conflict(values):
    first, second, third = (pa.table({"v": [value]}) for value in values)
    rows = data.from_arrow([first, second]).union(data.from_arrow(third)).take_all()
    assert repr([row["v"] for row in rows]) == repr(values)


@pytest.mark.usefixtures("node")
def test_a_limit_of_no_rows_keeps_the_columns():
    for dataset in (
        data.range(4),
        data.range(4).filter(col("id") > 1),
        data.range(4).map(lambda row: row).select_columns("id").filter(col("id") > 1),
    ):
        assert list(dataset.limit(0).to_pandas().columns) == ["id"]


@pytest.mark.usefixtures("node")
def test_the_type_of_an_empty_batch_does_not_fail_an_expression():
    texts = data.range(4, override_num_blocks=2).map_batches(
        lambda batch: {"v": np.array([str(n) for n in batch["id"] if n > 2])}
    )
    assert texts.filter(col("v") == "3").take_all() == [{"v": "3"}]
