"""How plans run: lazily, in pools, within their resources, and through failures."""

import asyncio
import functools
import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import psutil
import pytest
from support.eventually import eventually

import mobula
from mobula import data
from mobula.data.expressions import col
from mobula.util.state import list_actors, list_tasks

pytestmark = pytest.mark.usefixtures("node")


def is_idle():
    return mobula.available_resources().get("CPU") == 4 and not list_actors(filters=[("state", "=", "ALIVE")])


@pytest.fixture(autouse=True)
def _begin_idle(node):
    """A run plans with the CPUs that are free, and the actors of the previous test exit asynchronously."""
    eventually(lambda: mobula.available_resources().get("CPU") == 4, "all CPUs being free")


@pytest.fixture
def same():
    class Same:
        def __call__(self, batch):
            return batch

    return Same


def test_rays_paths_import_nothing_large():
    code = """if True:
        import importlib, sys
        from mobula.ray import _library
        from mobula.ray.data import from_pandas_refs
        for module in map(importlib.import_module, _library.modules("mobula.ray.data")):
            [getattr(module, name) for name in module.__all__]
        assert not {"numpy", "pandas", "pyarrow", "torch"} & set(sys.modules)"""
    subprocess.run([sys.executable, "-c", code], check=True)


def test_take_computes_little_more_than_it_returns():
    def only_first(row):
        assert row["id"] < 3
        return row

    def endless(row):
        while True:
            yield row

    assert data.range(10**12).map(only_first).take(3) == [{"id": 0}, {"id": 1}, {"id": 2}]
    assert data.range(1).flat_map(endless).limit(5).count() == 5
    assert data.range(9).limit(0).take_all() == []


def test_steps_share_a_task_and_explain_says_so(capsys, same):
    plan = data.range(100).map(lambda row: row).filter(col("id") < 50).map_batches(same, concurrency=1)
    assert plan.stats() == ""
    assert plan.sum("id") == 1225
    plan.explain()
    printed = capsys.readouterr().out
    assert printed.startswith("MapBatches(Same) [actors]\n  Map(<lambda>)->Filter((id < 50))\n    ReadRange\n")
    assert "\nReadRange->Map(<lambda>)->Filter" in printed and "\nMapBatches(Same)->Aggregate" in printed


def test_rows_keep_their_order_when_the_first_task_ends_last(tmp_path):
    def late(row):
        (tmp_path / str(row["item"])).touch()
        while row["item"] == 0 and not (tmp_path / "19").exists():
            threading.Event().wait(0.01)
        return row

    assert [row["item"] for row in data.from_items(range(20)).map(late).take_all()] == list(range(20))


def test_a_pool_grows_while_it_is_busy_and_ends_with_the_run(tmp_path):
    class Meet:
        def __call__(self, row):
            (tmp_path / str(os.getpid())).touch()
            while len(os.listdir(tmp_path)) < 2:
                threading.Event().wait(0.01)
            return {"pid": os.getpid()}

    pids = data.from_items(range(8)).map(Meet, concurrency=(1, 2)).unique("pid")
    assert len(pids) == 2
    eventually(lambda: not any(map(psutil.pid_exists, pids)))


def test_pools_that_ask_for_more_than_all_cpus_leave_room_for_each_other(same, caplog):
    plan = data.range(50).map_batches(same, concurrency=2, num_cpus=2).map_batches(same, concurrency=2, num_cpus=2)
    assert plan.sum("id") == 1225
    assert "runs in 1 actors, not 2" in caplog.text


def test_what_can_never_run_is_refused(same):
    with pytest.raises(ValueError, match=r"MapBatches\(Same\).* asks for .*'absent': 1.*no node"):
        data.range(1).map_batches(same, resources={"absent": 1}).count()
    with pytest.raises(ValueError, match="actors of the same dataset hold 2"):
        data.range(1).map_batches(same, resources={"token": 2}).map(lambda row: row, resources={"token": 1}).count()


def test_tasks_of_two_stages_take_turns_with_a_resource():
    def many(batch):
        yield from ({"n": np.arange(100)} for _ in range(20))

    plan = (
        data.range(1)
        .map_batches(many, resources={"token": 2})
        .map_batches(lambda batch: batch, batch_size=100, resources={"token": 2})
    )
    plan.context.target_max_block_size = 800
    assert plan.count() == 2000


def test_concurrency_and_the_context_limit_tasks(tmp_path, capsys):
    def alone(row):
        (tmp_path / "lock").mkdir()
        sum(range(200_000))
        (tmp_path / "lock").rmdir()
        return row

    assert data.from_items(range(20)).map(alone, concurrency=1).count() == 20
    plan = data.from_items(range(20)).map(alone)
    plan.context.execution_options.resource_limits = data.ExecutionResources(cpu=1).copy(object_store_memory=1 << 20)
    plan.context.enable_auto_log_stats = True
    assert plan.count() == 20
    assert "with a budget of 1.0 MiB" in capsys.readouterr().err


def test_the_error_of_a_constructor_is_the_programs_own(same):
    class Model(same):
        def __init__(self):
            raise FileNotFoundError("no weights")

    with pytest.raises(FileNotFoundError, match="no weights"):
        data.range(4).map_batches(Model, concurrency=1).count()
    eventually(is_idle)


def test_tasks_end_when_their_reader_leaves():
    plan = data.from_items(range(2)).map(lambda row: threading.Event().wait() if row["item"] else row)
    assert next(iter(plan.iter_rows())) == {"item": 0}
    eventually(is_idle)


def test_ctrl_c_ends_a_write_and_leaves_no_files(tmp_path, tmp_path_factory):
    begun = tmp_path_factory.mktemp("marks") / "begun"
    plan = data.from_items(range(2)).map(
        lambda row: (begun.touch(), threading.Event().wait()) if row["item"] else row, concurrency=1
    )

    def interrupt():
        eventually(
            lambda: begun.exists() and re.search(r"Write\(json\) +2 ", plan.stats()), "the start of the second task"
        )
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    threading.Thread(target=interrupt).start()
    with pytest.raises(KeyboardInterrupt):
        plan.write_json(tmp_path)
    assert not list(tmp_path.iterdir())
    eventually(is_idle)


@pytest.mark.parametrize("compute", [None, data.ActorPoolStrategy(size=1)], ids=["task", "actor"])
def test_no_row_is_lost_or_doubled_when_a_worker_dies_between_its_blocks(tmp_path, compute):
    def numbers(batch):
        for start in range(0, 1000, 100):
            if start == 500 and not (tmp_path / "died").exists():
                (tmp_path / "died").touch()
                os.kill(os.getpid(), signal.SIGKILL)
            yield {"n": np.arange(start, start + 100)}

    plan = data.range(1).map_batches(numbers, compute=compute)
    plan.context.target_max_block_size = 800
    assert [row["n"] for row in plan.take_all()] == list(range(1000))


def test_as_many_failed_tasks_as_allowed_are_left_out():
    plan = data.from_items([1, 0, 2, 0]).map(lambda row: {"x": 2 // row["item"]})
    plan.context.max_errored_blocks = 2
    assert plan.take_all() == [{"x": 2}, {"x": 1}]
    plan.context.max_errored_blocks = 1
    with pytest.raises(ZeroDivisionError):
        plan.take_all()


def test_calls_of_an_async_class_overlap():
    class Together:
        def __init__(self):
            self.barrier = asyncio.Barrier(3)

        async def __call__(self, batch):
            await self.barrier.wait()
            yield batch

    assert (
        data.range(6, override_num_blocks=1).map_batches(Together, batch_size=1, concurrency=1).take_all()
        == data.range(6).take_all()
    )


def test_a_function_may_change_its_batch_and_reuse_its_result():
    kept = {}

    def double(batch):
        batch["id"] *= 2
        result = kept.setdefault("result", np.zeros(2, np.int64))
        result[:] = batch["id"]
        return {"id": result}

    assert data.range(6, override_num_blocks=1).map_batches(double, batch_size=2).take_batch()["id"].tolist() == [
        0,
        2,
        4,
        6,
        8,
        10,
    ]


def test_datasets_run_in_threads_and_in_tasks():
    plan = data.range(100).with_column("x", col("id") * 2)
    with ThreadPoolExecutor(4) as threads:
        assert list(threads.map(plan.sum, ["x"] * 8)) == [9900] * 8
    assert mobula.get(mobula.remote(num_cpus=4)(lambda plan: plan.sum("x")).remote(plan)) == 9900


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (lambda d: d.map_batches(lambda b: [1]).count(), "did not return a batch.*not list"),
        (lambda d: d.map_batches(lambda b: {"n": 1}).count(), "column 'n' of a batch must be a list"),
        (lambda d: d.map_batches(lambda b: {"a": [1], "b": []}).count(), "must have the same length"),
        (lambda d: d.flat_map(lambda r: r).count(), "must return a list of rows"),
        (lambda d: d.map(lambda r: next(iter(()))).count(), "StopIteration"),
        (lambda d: d.sort("di").take(), r"no column 'di'; the columns are \['id'\]"),
        (lambda d: d.filter(col("id") > "a").count(), "cannot be computed for int64 and string. Give a number"),
        (lambda d: data.from_items([{"year": "2024"}]).filter(col("year") == 2024).count(), "year.*cast.*field_types"),
        (
            lambda d: d.with_column("t", col("id").cast("timestamp[s]")).filter(col("t") > "2024-09-01").count(),
            "Give a datetime.datetime .* in place of the text '2024-09-01'",
        ),
        (lambda d: d.filter(expr="id >"), "not a valid column expression"),
        (lambda d: col("id") > 1 and col("id") < 3, "write &"),
        (lambda d: d.map(dict.copy, num_cpu=1), "no option 'num_cpu'"),
        (lambda d: d.map(dict.copy, concurrency=0), "at least 1"),
        (lambda d: d.map_batches(len, batch_format="cudf"), "batch_format must be"),
        (
            lambda d: d.union(data.from_items([{"id": "a"}])).to_pandas(),
            "'id' has incompatible types: int64 and string",
        ),
        (len, r"call count\(\)"),
    ],
)
def test_a_mistake_is_named(mistake, words):
    with pytest.raises((TypeError, ValueError, RuntimeError), match=words):
        mistake(data.range(1))


def test_a_setting_that_is_a_hint_is_accepted_and_a_misspelt_one_is_refused():
    context = data.DataContext()
    context.use_polars = True
    context.checkpoint_config = None
    context.execution_options.locality_with_output = True
    context.use_streaming_executor = context.optimize_fuse_stages = True  # as programs for earlier versions of Ray do
    with pytest.raises(ValueError, match=r"DataContext.max_error_blocks.*--libraries=ray"):
        context.max_error_blocks = 1


def test_blocks_are_listed_with_their_sizes(same):
    stored = data.from_numpy([np.arange(2), np.arange(1)])
    for plan in stored, stored.map_batches(same, concurrency=1, num_cpus=4):
        found = [
            (each.metadata[0].num_rows, each.size_bytes(), len(mobula.get(each.block_refs[0])))
            for each in plan.iter_internal_ref_bundles()
        ]
        assert found == [(2, 16, 2), (1, 8, 1)]


def test_listings_and_errors_name_the_operator():
    def divide(batch, by):
        return 1 / by

    class Divide:
        def __call__(self, batch):
            return 1 / 0

    for fn, name in (
        (functools.partial(divide, by=0), "MapBatches(divide)->Filter((item < 0.5))"),
        (Divide, "MapBatches(Divide).run"),
    ):
        with pytest.raises(ZeroDivisionError) as raised:
            data.from_items([1]).map_batches(fn).filter(col("item") < 0.5).take_all()
        assert f"{name}()" in str(raised.value) and "run_steps" not in str(raised.value)
        assert list_tasks(filters=[("func_or_class_name", "=", name)])
