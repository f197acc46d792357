"""A function that changes nothing changes no value and no type, and one that changes something keeps the rest."""

import asyncio
import math
from datetime import datetime
from functools import partial

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from arrow_values import TYPES, exactly, random_column

import mobula
from mobula import data
from mobula.data._blocks import columns, tables
from mobula.data._engine import functions
from mobula.data._engine.task import TaskContext
from mobula.data.expressions import col

FORMATS = ["numpy", "pandas", "pyarrow"]
ROWS = 12


def applied(apply, fn, *args, block):
    """Runs an operator's step in this process, and returns its rows as one block."""
    return pa.concat_tables(apply(functions.Function("test", fn, {}), *args, [block], TaskContext(0, 1 << 20)))


def reordered(order, batch):
    if isinstance(batch, pd.DataFrame):
        return batch.iloc[order]
    return (
        tables.take(batch, order)
        if isinstance(batch, pa.Table)
        else {name: values[order] for name, values in batch.items()}
    )


def check_unchanged(kind, seed):
    for nulls in 0, 0.3, 1:
        block = pa.table({"v": random_column(kind, seed, ROWS + 1, nulls).slice(1), "n": range(ROWS)})
        every = np.arange(ROWS)
        order = np.random.default_rng(seed).integers(ROWS, size=7)
        results = {
            "map": (applied(functions.map_rows, lambda row: row, False, block=block), every),
            "flat_map": (
                applied(functions.map_rows, lambda row: [row] * (row["n"] % 3), True, block=block),
                every.repeat(every % 3),
            ),
            "filter": (applied(functions.filter_rows, lambda row: row["n"] % 2, block=block), every[1::2]),
        }
        for name in FORMATS:
            for size in None, 1, 5:
                results[f"{name} {size}"] = (
                    applied(functions.map_batches, lambda batch: batch, size, name, True, block=block),
                    every,
                )
            results[f"{name} reordered"] = (
                applied(functions.map_batches, partial(reordered, order), None, name, False, block=block),
                order,
            )
        expected_type, values = exactly(block["v"])
        for name, (result, rows) in results.items():
            assert exactly(result["v"]) == (expected_type, [values[at] for at in rows]), (name, nulls, seed)


@pytest.mark.long
@pytest.mark.parametrize("kind", TYPES, ids=str)
def test_a_function_that_changes_no_value_keeps_values_and_type(kind):
    check_unchanged(kind, 0)


@pytest.mark.long
@pytest.mark.parametrize("kind", TYPES, ids=str)
def test_a_function_that_changes_no_value_keeps_values_and_type_for_many_seeds(kind):
    for seed in range(1, 15):
        check_unchanged(kind, seed)


@pytest.mark.usefixtures("node")
def test_all_types_pass_through_every_operator_that_takes_a_function():
    table = pa.table({"n": range(ROWS), **{str(kind): random_column(kind, 0, ROWS, 0.3) for kind in TYPES}})
    table = table.append_column("key", pa.array(np.arange(ROWS) // 4))
    plan = (
        data.from_arrow(table, override_num_blocks=2)
        .map(lambda row: row)
        .flat_map(lambda row: [row])
        .filter(lambda row: True)
    )
    for name in FORMATS:
        plan = (
            plan.map_batches(lambda batch: batch, batch_format=name)
            .groupby("key", 1)
            .map_groups(lambda group: group, batch_format=name)
        )
    result = pa.concat_tables(mobula.get(plan.to_arrow_refs()))
    assert {name: exactly(result[name]) for name in result.column_names} == {
        name: exactly(table[name]) for name in table.column_names
    }


def through(batch_format, fn, **named):
    if batch_format == "rows":
        return applied(functions.map_rows, fn, False, block=pa.table(named))
    return applied(functions.map_batches, fn, None, batch_format, True, block=pa.table(named))


@pytest.mark.parametrize("batch_format", ["numpy", "pandas"])
def test_arithmetic_keeps_null_and_nan_apart(batch_format):
    x = [1.0, None, math.nan]
    n = [3, None, 5]
    result = through(
        batch_format,
        lambda b: {"x": -b["x"], "y": (b["x"] * 2).astype("float32"), "n": b["n"] + 1, "half": b["n"] / 2},
        x=x,
        n=n,
    )
    expected = {"x": [-1.0, None, math.nan], "y": [2.0, None, math.nan], "n": [4, None, 6], "half": [1.5, None, 2.5]}
    assert repr(result.to_pydict()) == repr(expected)


@pytest.mark.parametrize("batch_format", ["numpy", "pandas"])
def test_a_type_that_the_function_chooses_stays(batch_format):
    result = through(batch_format, lambda b: {"n": b["n"].astype("float32"), "m": b["m"] / 2}, n=[1, 2], m=[1, None])
    assert result.schema.types == [pa.float32(), pa.float64()]
    assert through("rows", lambda row: {"n": float(row["n"])}, n=pa.array([1], pa.int32()))["n"].type == pa.float64()


def test_a_change_in_place_is_not_undone():
    def append(row):
        row["tags"].append(7)
        return row

    def overwrite(batch):
        batch["tags"][0][0] = 7
        return batch

    tags = pa.array([[1]], pa.list_(pa.int8()))
    assert through("rows", append, tags=tags)["tags"].to_pylist() == [[1, 7]]
    for batch_format in "numpy", "pandas":
        assert through(batch_format, overwrite, tags=tags.cast(pa.large_list(pa.int8())))["tags"].to_pylist() == [[7]]


def test_changed_times_keep_zone_and_nanoseconds():
    at = pd.Timestamp("2024-01-02 09:00:00.000000100", tz="Asia/Tokyo")
    times = pa.array([at], pa.timestamp("ns", "Asia/Tokyo"))
    later = str(at + pd.Timedelta(1, "s"))
    assert str(through("numpy", lambda b: {"at": b["at"] + np.timedelta64(1, "s")}, at=times)["at"][0].as_py()) == later
    assert str(through("numpy", lambda b: {"renamed": b["at"]}, at=times)["renamed"][0].as_py()) == str(at)
    moved = through(
        "rows", lambda row: {"new": row["at"] + pd.Timedelta(1, "s"), "nested": [{"at": row["at"]}]}, at=times
    ).to_pylist()[0]
    assert (str(moved["new"]), moved["nested"]) == (later, [{"at": at}])


@pytest.mark.usefixtures("node")
def test_long_ids_with_gaps_are_exact_in_every_format():
    ids = [1234567890123456789, None, 1234567890123456790]
    replies = data.from_arrow(pa.table({"id": ids, "text": ["a", "b", "c"]}))
    loud = replies.map_batches(
        lambda frame: frame.assign(text=frame["text"].str.upper(), id=frame["id"] + 1), batch_format="pandas"
    )
    assert [row["id"] for row in loud.take_all()] == [ids[0] + 1, None, ids[2] + 1]
    assert replies.take_batch()["id"].tolist() == ids
    assert replies.to_pandas()["id"].dropna().tolist() == ids[::2]


@pytest.mark.usefixtures("node")
def test_a_mean_leaves_out_an_empty_cell_after_a_function_of_batches():
    people = data.from_arrow(pa.table({"height": [150, None, 170]}))
    assert (
        people.map_batches(lambda batch: {**batch, "seen": np.ones(len(batch["height"]), bool)}).mean("height") == 160
    )


@pytest.mark.usefixtures("node")
def test_times_before_and_after_a_change_of_clocks_go_together():
    texts = ["2024-03-30T12:00:00+01:00"] + ["2024-03-31T12:00:00+02:00"] * 30
    parsed = data.from_items(texts, override_num_blocks=1).map(lambda row: {"at": datetime.fromisoformat(row["item"])})
    assert [row["at"] for row in parsed.take_all()] == list(map(datetime.fromisoformat, texts))


@pytest.mark.usefixtures("node")
def test_categories_that_each_batch_makes_go_together():
    def label(frame):
        return frame.assign(label=frame["id"].astype(str).astype("category"))

    labelled = data.range(1000, override_num_blocks=1).map_batches(label, batch_format="pandas", batch_size=100)
    assert labelled.sort("id").to_pandas()["label"].tolist() == list(map(str, range(1000)))


@pytest.mark.usefixtures("node")
def test_every_block_keeps_all_categories_so_that_codes_mean_the_same():
    names = [f"category {n:05}" for n in range(5000)]
    dataset = data.from_pandas(pd.DataFrame({"name": pd.Categorical(names[-4:], names)}), override_num_blocks=2)
    batches = dataset.map_batches(lambda batch: batch).iter_batches(batch_size=None, batch_format="pandas")
    assert [frame["name"].cat.codes.tolist() for frame in batches] == [[4996, 4997], [4998, 4999]]


@pytest.mark.usefixtures("node")
def test_a_block_without_values_does_not_decide_the_type_of_a_column():
    parsed = data.from_items(["7", None, "9"]).map(lambda row: {"item": row["item"] and int(row["item"])})
    assert parsed.filter(col("item") > 8).take_all() == [{"item": 9}]
    assert parsed.materialize().schema().types == [pa.int64()]


@pytest.mark.parametrize("block_bytes", [1, 1 << 20])
def test_a_function_may_fill_the_same_memory_in_each_call(block_bytes):
    array = np.zeros(1, np.int64)
    items = [0]

    def of_row(row):
        array[0] = items[0] = row["n"]
        return {"v": array, "nested": {"items": items}}

    def of_batch(batch):
        array[0] = batch["n"][0]
        return {"v": array}

    async def later(fn, argument):
        await asyncio.sleep(0)
        return fn(argument)

    def results(apply, fn, *args):
        blocks = (
            [pa.table({"n": [n]}) for n in range(4)] if apply is not functions.map_rows else [pa.table({"n": range(4)})]
        )
        return pa.concat_tables(
            list(apply(functions.Function("test", fn, {}), *args, blocks, TaskContext(0, block_bytes)))
        )

    for fn in of_row, partial(later, of_row):
        rows = results(functions.map_rows, fn, False)
        assert (
            columns.to_numpy(rows["v"]).tolist()
            == [each["items"] for each in rows["nested"].to_pylist()]
            == [[0], [1], [2], [3]]
        )
    for fn in of_batch, partial(later, of_batch), lambda batch: pa.table(of_batch(batch)):
        assert results(functions.map_batches, fn, None, "numpy", True)["v"].to_pylist() == [0, 1, 2, 3]
    assert results(functions.add_column, lambda batch: of_batch(batch)["v"], "v", "numpy")["v"].to_pylist() == [
        0,
        1,
        2,
        3,
    ]
