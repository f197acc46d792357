"""Ray Data's environment variables that change results, and their fields of DataContext."""

import os
import pickle
import sys
import types
from fractions import Fraction

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import mobula
from mobula import data
from mobula.data._io import parquet_footers
from mobula.ray.data._internal.execution.execution_callback import ExecutionCallback


@pytest.fixture
def set_variable(monkeypatch):
    """Returns a function that sets a variable as if the program had started with it."""

    def set_variable(name, value):
        monkeypatch.setenv(f"RAY_DATA_{name}", value)
        monkeypatch.setattr(data.DataContext, "_current", None)

    return set_variable


def two_blocks(first, second):
    return data.range(2, override_num_blocks=2).map_batches(
        lambda batch: {"x": [second if batch["id"][0] else first]}, batch_size=1
    )


def test_enforced_schemas_refuse_blocks_without_a_common_type(node, set_variable, caplog):
    assert two_blocks(1, "a").take_all() == [{"x": 1}, {"x": "a"}]
    set_variable("ENFORCE_SCHEMAS", "1")
    assert data.DataContext.get_current().enforce_schemas
    with pytest.raises(pa.ArrowTypeError, match=r"enforce_schemas.*MapBatches.*x"):
        two_blocks(1, "a").take_all()
    assert two_blocks(1, 2).count() == 2 and not caplog.records
    assert two_blocks(1, 0.5).take_all() == [{"x": 1}, {"x": 0.5}]
    assert caplog.text.count("have different schemas") == 1
    for first, second in (None, "a"), (1, Fraction(1, 2)), (np.ones(1), np.ones(2)):
        assert len(two_blocks(first, second).take_all()) == 2


def test_frames_have_the_types_of_arrow_on_request(node, set_variable):
    table = pa.table({"n": [1, None], "f": [float("nan"), None], "l": [[1], []], "s": ["a", None]})
    assert data.from_arrow(table).to_pandas()["n"].dtype == np.float64
    set_variable("ENABLE_ARROW_BACKED_PANDAS_CONVERSION", "1")
    assert data.DataContext.get_current().enable_arrow_backed_pandas_conversion
    rows = data.from_arrow(table)
    assert rows.iterator()._has_arrow_frames()
    for frame in (
        rows.to_pandas(),
        rows.take_batch(batch_format="pandas"),
        mobula.get(rows.to_pandas_refs()[0]),
        *rows.iter_batches(batch_format="pandas"),
        *rows.iterator().iter_batches(batch_format="pandas"),
    ):
        assert list(frame.dtypes) == [pd.ArrowDtype(kind) for kind in table.schema.types]

    def described(frame):
        return frame.assign(seen=str(frame["n"].dtype), n=frame["n"] + 1)

    for result in (
        rows.map_batches(described, batch_format="pandas"),
        rows.groupby("s").map_groups(described, batch_format="pandas"),
        rows.add_column("seen", lambda frame: described(frame)["seen"]),
    ):
        assert {row["seen"] for row in result.take_all()} == {"int64[pyarrow]"}
    block = rows.map_batches(described, batch_format="pandas").take_batch(batch_format="pyarrow")
    assert block.drop_columns("seen").schema == table.schema and block["n"].to_pylist() == [2, None]
    assert block["f"].null_count == 1
    assert data.range_tensor(1, shape=(2, 2)).to_pandas()["data"][0].shape == (2, 2)


@pytest.mark.parametrize("is_sampled", [False, True])
def test_columns_that_ray_has_pickled_are_loaded_only_on_request(node, set_variable, monkeypatch, tmp_path, is_sampled):
    if is_sampled:
        monkeypatch.setattr(parquet_footers, "_SAMPLED_ABOVE", -1)
        monkeypatch.setattr(parquet_footers, "_SAMPLE_FILES", 2)
    marks = {"ARROW:extension:name": "ray.data.arrow_pickled_object", "ARROW:extension:metadata": ""}
    schema = pa.schema([pa.field("x", pa.large_binary(), metadata=marks), pa.field("raw", pa.large_binary())])
    stored = pickle.dumps(Fraction(1, 3))
    for number in range(20):
        pq.write_table(pa.table([[stored, None], [stored, None]], schema=schema), tmp_path / f"{number}.parquet")

    def first_rows():
        return data.read_parquet(tmp_path, columns=["x", "raw"], override_num_blocks=2).take_all()[:2]

    assert first_rows() == [{"x": stored, "raw": stored}, {"x": None, "raw": None}]
    set_variable("AUTOLOAD_PICKLE_OBJECT_SCALAR", "1")
    assert first_rows() == [{"x": Fraction(1, 3), "raw": stored}, {"x": None, "raw": None}]


@pytest.mark.parametrize(("limit", "starts"), [("0", 1), ("1", 2), ("2", 3), ("-1", 3)])
def test_actors_that_fail_while_they_start_are_replaced_up_to_a_limit(node, set_variable, tmp_path, limit, starts):
    class Flaky:
        def __init__(self):
            (tmp_path / str(os.getpid())).touch()
            if len(os.listdir(tmp_path)) < 3:
                raise ConnectionError("the model is not there yet")

        def __call__(self, row):
            return row

    set_variable("MAX_CONSECUTIVE_ACTOR_INIT_DEATHS", limit)
    assert data.DataContext.get_current().max_consecutive_actor_init_deaths == int(limit)
    rows = data.range(3).map(Flaky, concurrency=1)
    if starts == 3:
        assert len(rows.take_all()) == 3
    else:
        with pytest.raises(ConnectionError):
            rows.take_all()
    assert len(os.listdir(tmp_path)) == starts


def test_a_limit_that_is_no_number_gives_a_warning(set_variable, caplog):
    set_variable("MAX_CONSECUTIVE_ACTOR_INIT_DEATHS", "many")
    assert data.DataContext.get_current().max_consecutive_actor_init_deaths == 0
    assert caplog.text.count("has no effect: 'many' is not an integer") == 1


def test_execution_callbacks_are_told_the_events_of_each_run(node, set_variable, monkeypatch):
    events = []

    class Audit(ExecutionCallback):
        def before_execution_starts(self, executor):
            events.append("start")

        def on_execution_step(self, executor):
            events.extend({"step"} - {*events})

        def after_execution_succeeds(self, executor):
            events.append("success")

        def after_execution_fails(self, executor, error):
            events.append(isinstance(error, ZeroDivisionError))

    class Internal(ExecutionCallback):
        def on_execution_step(self, executor):
            print(executor._topology)

    monkeypatch.setitem(sys.modules, "site_policy", types.SimpleNamespace(Audit=Audit, Internal=Internal))
    rows = data.range(2).map(lambda row: row)
    rows.context.custom_execution_callback_classes.append(Audit)
    rows.take_all()
    assert events == ["start", "step", "success"]

    events.clear()
    set_variable("EXECUTION_CALLBACKS", "site_policy.Audit, site_policy.Internal")
    with pytest.warns(UserWarning, match="Internal in .* has no effect.*_topology") as warned:
        with pytest.raises(ZeroDivisionError):
            data.from_items([1]).map(lambda row: 1 / 0).take_all()
    assert events == ["start", "step", True] and len(warned) == 1


def test_a_function_always_raises_its_original_exception(node):
    with pytest.raises(KeyError):
        data.range(1).map(lambda row: row["absent"]).take_all()


def test_settings_that_an_earlier_version_has_pickled_get_the_new_fields():
    context = data.DataContext()
    del context.enforce_schemas, context.custom_execution_callback_classes
    assert (context.enforce_schemas, context.custom_execution_callback_classes) == (False, [])
