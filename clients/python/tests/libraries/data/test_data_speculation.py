"""Reads and maps with speculative attempts give the same results, and do not wait for a slow task or a silent node."""

import contextlib
import json
import os
import time
import uuid

import duckdb
import numpy as np
import pytest
from random_pipelines import Pipelines
from support.freezing import frozen

import mobula
from mobula import data
from mobula.data._engine import speculation
from mobula.data._engine.workers import SpeculativeTasks
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

BELOW_THE_LEASE_S = 15


@pytest.fixture(scope="module")
def member(module_cluster):
    """The second of two nodes, which have two CPUs each."""
    module_cluster.add_node(num_cpus=2)
    member = module_cluster.add_node(num_cpus=2)
    mobula.init(address=module_cluster.address)
    return member


@pytest.fixture(autouse=True)
def context(member):
    with data.DataContext.current(context := data.DataContext(speculative_attempts=1)):
        yield context


@pytest.fixture
def returning(monkeypatch):
    """The name of the stage of each task that was started with extra attempts allowed."""
    names, start = [], SpeculativeTasks.start_returning
    monkeypatch.setattr(SpeculativeTasks, "start_returning", lambda *args: names.append(args[0]._name) or start(*args))
    return names


def ids(dataset):
    return [row["id"] for row in dataset.take_all()]


def slow_once(folder, seconds):
    """Returns a function of batches. Its first call with row 70 is slow, and each such call leaves a file."""

    def function(batch):
        if 70 in batch["id"]:
            (folder / f"attempt-{uuid.uuid4().hex}").touch()
            with contextlib.suppress(FileExistsError):
                (folder / "first").touch(exist_ok=False)
                time.sleep(seconds)
        return batch

    return function


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_random_pipelines_give_what_they_give_without_extra_attempts(seed, tmp_path, returning):
    for number in range(seed * 3, (seed + 1) * 3):
        (folder := tmp_path / str(number)).mkdir()
        with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as connection:
            dataset = Pipelines(number, folder, connection).pipeline().dataset
        if number % 3 == 0:  # Some tasks then give too many blocks.
            dataset.context.target_max_block_size = 100
        rows = repr(dataset.take_all())
        dataset.context.speculative_attempts = 0
        assert rows == repr(dataset.take_all()), f"pipeline {number}"
    assert returning


def test_a_slow_task_is_overtaken_and_only_the_winner_counts(context, tmp_path):
    context.max_errored_rows = -1
    context.errored_rows_path = tmp_path / "errors"
    rows = data.range(80, override_num_blocks=8).map(lambda row: {**row, "x": 1 // (row["id"] % 10 != 5)})
    dataset = rows.map_batches(slow_once(tmp_path, 60), batch_size=None)
    began = time.monotonic()
    assert ids(dataset) == [n for n in range(80) if n % 10 != 5]
    assert time.monotonic() - began < 40
    assert len(list(tmp_path.glob("attempt-*"))) == 2
    assert (dataset._stats.errored_rows, dataset._stats.stages[-1].rows) == (8, 72)
    lines = [line for file in (tmp_path / "errors").rglob("*.jsonl") for line in file.read_text().splitlines()]
    assert sorted(json.loads(line)["row"]["id"] for line in lines) == list(range(5, 80, 10))


@pytest.mark.long
def test_a_run_does_not_wait_for_a_silent_node(member):
    dataset = data.range(40, override_num_blocks=40).map_batches(lambda batch: time.sleep(0.2) or batch)
    rows = iter(dataset.iter_rows())
    first = [next(rows) for _ in range(12)]
    with frozen(member):
        began = time.monotonic()
        assert [row["id"] for row in [*first, *rows]] == list(range(40))
        assert time.monotonic() - began < BELOW_THE_LEASE_S


@pytest.mark.parametrize("checkpoint", [False, True])
@pytest.mark.parametrize("options", [{}, {"speculative_attempts": 1}])
def test_a_write_never_has_extra_attempts(context, tmp_path, returning, options, checkpoint):
    if checkpoint:
        context.checkpoint_config = {"id_column": "id", "checkpoint_path": str(tmp_path / "checkpoint")}
    data.range(80, override_num_blocks=8).map(lambda row: row, **options).write_parquet(tmp_path / "rows")
    assert not [name for name in returning if "Write" in name]
    # A map that asks for extra attempts gets its own tasks.
    assert any("Map" in name for name in returning) == bool(options)
    assert sorted(ids(data.read_parquet(tmp_path / "rows"))) == list(range(80))


@pytest.mark.long
def test_a_checkpointed_write_has_each_row_once_after_an_extra_attempt(context, tmp_path):
    context.checkpoint_config = {"id_column": "id", "checkpoint_path": str(tmp_path / "checkpoint")}
    dataset = data.range(80, override_num_blocks=8).map_batches(slow_once(tmp_path, 60), speculative_attempts=1)
    dataset.write_parquet(tmp_path / "rows")
    assert len(list(tmp_path.glob("attempt-*"))) == 2
    assert sorted(ids(data.read_parquet(tmp_path / "rows"))) == list(range(80))


def test_the_setting_skips_what_cannot_run_twice_and_the_option_refuses_it(member, returning, tmp_path):
    numbers = data.from_items([{"id": 0}]).materialize()
    bound = NodeAffinitySchedulingStrategy(member.node_id, soft=False)
    for options in {"max_retries": 0}, {"scheduling_strategy": bound}, {"compute": "actors", "concurrency": 1}:
        assert ids(numbers.map(lambda same: same, **options)) == [0]
        with pytest.raises(ValueError, match="cannot have speculative_attempts, because"):
            numbers.map(lambda same: same, speculative_attempts=1, **options)
    assert ids(numbers.map(lambda same: same, speculative_attempts=0)) == [0]
    assert not returning
    assert ids(numbers.map(lambda same: same, max_calls=5)) == [0]
    assert len(returning) == 1
    with pytest.raises(ValueError, match="two attempts would write at the same time"):
        numbers.write_csv(tmp_path / "rows", speculative_attempts=1)
    assert not (tmp_path / "rows").exists()
    with pytest.raises(ValueError, match="from 0 to 10"):
        numbers.map(lambda same: same, speculative_attempts=11)
    with pytest.raises(ValueError, match="from 0 to 10"):
        data.DataContext(speculative_attempts=-1)


def test_the_default_is_that_of_the_job(monkeypatch):
    assert data.DataContext().speculative_attempts == 0
    monkeypatch.setenv("MOBULA_SPECULATIVE_ATTEMPTS", "2")
    assert data.DataContext().speculative_attempts == 2


def test_stages_with_the_same_name_have_different_options():
    first, second = (speculation.stage_function("Map", (), {}) for _ in range(2))
    assert first._options != second._options


def test_tasks_with_too_much_output_run_as_streams(context, returning, caplog):
    context.target_max_block_size = 8000
    many = data.range(24, override_num_blocks=24).map_batches(lambda batch: {"id": np.repeat(batch["id"], 20_000)})
    assert np.array_equal(many.to_pandas()["id"], np.repeat(np.arange(24), 20_000))
    assert caplog.text.count("runs again without speculative attempts") == 1
    assert 0 < len(returning) < 24


def test_a_tolerated_error_keeps_the_same_rows(context):
    def results(attempts):
        context.speculative_attempts, context.max_errored_blocks, context.target_max_block_size = attempts, 1, 1600
        stored = data.from_numpy(np.arange(2000)).rename_columns({"data": "id"})
        stored.context.target_max_block_size = 1600
        return ids(
            stored.map_batches(lambda batch: {"id": batch["id"] + 1 // (500 not in batch["id"])}, batch_size=100)
        )

    expected = results(0)
    assert 0 < len(expected) < 2000
    assert results(1) == expected


@pytest.mark.long
def test_a_task_continues_after_its_retries_are_used_up(tmp_path):
    def dies_five_times(row):
        if len(list(tmp_path.iterdir())) < 5:
            (tmp_path / uuid.uuid4().hex).touch()
            os._exit(1)
        return row

    assert ids(data.from_items([{"id": 0}]).map(dies_five_times)) == [0]


@pytest.mark.long
def test_lost_blocks_are_reconstructed(module_cluster):
    lost = module_cluster.add_node(num_cpus=1, resources={"here": 1})
    dataset = (
        data.range(400_000, override_num_blocks=4).map_batches(lambda same: same, resources={"here": 1}).materialize()
    )
    module_cluster.remove_node(lost, allow_graceful=False)
    other = module_cluster.add_node(num_cpus=1, resources={"here": 1})
    assert np.array_equal(dataset.to_pandas()["id"], np.arange(400_000))
    module_cluster.remove_node(other)
