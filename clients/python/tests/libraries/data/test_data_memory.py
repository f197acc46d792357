"""Datasets of ten times the object store, and over several nodes."""

import subprocess
import sys
from functools import partial
from pathlib import Path

import numpy as np
import pytest

import mobula
from mobula import data
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

pytestmark = [pytest.mark.usefixtures("binary"), pytest.mark.timeout(360)]

STORE = 80 << 20
ROW = 8 << 10
ROWS = 10 * STORE // ROW


@pytest.fixture
def small_store():
    with mobula.init(num_cpus=2, object_store_memory=STORE):
        yield


def test_a_task_that_gives_ten_stores_waits_for_its_reader(small_store, tmp_path, capsys):
    made = tmp_path / "made"

    def megabytes(batch):
        for _ in range(400):
            with made.open("ab") as log:
                log.write(b".")
            yield {"x": np.ones(1 << 17)}

    plan = data.from_items([1, 2]).map_batches(megabytes)
    read = 0
    for read, _ in enumerate(plan.iter_batches(batch_size=1 << 17), 1):
        assert made.stat().st_size - read < 50  # the budget of 20 MiB, and a few blocks of 2.5 MiB for each task
        if read == 100:
            plan.explain()
    assert read == 800
    assert "Running with a budget of 20.0 MiB" in capsys.readouterr().out


@pytest.mark.long
def test_ten_stores_are_shuffled_and_sorted(small_store):
    rows = data.range_tensor(ROWS, shape=(ROW // 8,)).map_batches(lambda batch: {**batch, "id": batch["data"][:, 0]})
    ends = rows.random_shuffle().sort("id").map_batches(lambda batch: {"end": batch["data"][:, -1]})
    assert np.array_equal(ends.to_pandas()["end"], np.arange(ROWS))


def test_a_dataset_uses_another_node_and_runs_again_without_it(cluster):
    cluster.add_node(num_cpus=1)
    other = cluster.add_node(num_cpus=1)
    with mobula.init(address=cluster.address):

        def mark(batch):
            return {**batch, "node": [mobula.get_runtime_context().get_node_id()] * len(batch["id"])}

        there = NodeAffinitySchedulingStrategy(other.node_id, soft=True)
        plan = data.range(200_000).map_batches(mark, scheduling_strategy=there).sort("id", descending=True)
        with_it = plan.to_pandas()
        kept = data.range(200_000).map_batches(mark, scheduling_strategy=there).materialize()
        cluster.remove_node(other)
        assert list(kept.to_pandas()["id"]) == list(range(200_000))  # its blocks are made again
        without = plan.to_pandas()
    assert other.node_id in set(with_it["node"]) - set(without["node"])
    assert list(with_it["id"]) == list(without["id"]) == list(range(200_000))[::-1]


def test_blocks_that_are_lost_with_a_node_cover_the_same_rows_or_are_an_error(cluster, tmp_path):
    def answer(sizes, row):
        return {**row, "text": "x" * sizes[(tmp_path / "lost").exists()]}

    cluster.add_node(num_cpus=1)
    other = cluster.add_node(num_cpus=1)
    with mobula.init(address=cluster.address):
        numbers = data.range(300, override_num_blocks=1)
        there = NodeAffinitySchedulingStrategy(other.node_id, soft=True)
        numbers.context.target_max_block_size = 1 << 20
        similar, smaller = (
            numbers.map(partial(answer, (10_000, size)), scheduling_strategy=there).materialize()
            for size in (11_000, 5000)
        )
        (tmp_path / "lost").touch()
        cluster.remove_node(other)
        rows = similar.take_all()
        assert [row["id"] for row in rows] == list(range(300)) and len(rows[0]["text"]) == 11_000
        with pytest.raises(RuntimeError, match="gave other rows when it ran again"):
            smaller.take_all()


@pytest.mark.long
def test_a_program_for_ray_runs_as_it_is(tmp_path):
    program = Path(__file__).parents[1] / "acceptance" / "data_19_larger_than_the_store.py"
    done = subprocess.run(
        [sys.executable, "-m", "mobula.ray", program], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
