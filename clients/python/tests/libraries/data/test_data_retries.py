"""Every input row counts exactly once when workers die, also if the function gives something else each time it runs."""

import os
import random
import signal
from itertools import groupby

import pytest

from mobula import data
from mobula.data.expressions import col

ROWS = 600
OPERATORS = ["map", "flat_map", "map_batches", "generator", "whole blocks"]
# Each death costs the start of a worker, so the quick cases have each operator once.
CASES = [
    pytest.param(
        operator,
        workers,
        seed,
        marks=[] if seed == 0 and at % 2 == (workers == "actors") else pytest.mark.long,
    )
    for at, operator in enumerate(OPERATORS)
    for workers in ("tasks", "actors")
    for seed in range(10)
]


@pytest.fixture
def killer(tmp_path):
    """A class whose instances are called with row numbers.

    They kill the worker once at each of some rows, and return how many have died.
    """

    class Killer:
        def __init__(self, rows):
            self.rows = set(rows)

        def __call__(self, *rows):
            for row in self.rows.intersection(rows):
                if not (tmp_path / str(row)).exists():
                    (tmp_path / str(row)).touch()
                    os.kill(os.getpid(), signal.SIGKILL)
            return self.deaths()

        def deaths(self):
            return len(os.listdir(tmp_path))

    return Killer


def numbers(block_bytes, blocks=1):
    dataset = data.range(ROWS, override_num_blocks=blocks)
    dataset.context.target_max_block_size = block_bytes
    return dataset


def assert_each_once(rows):
    """Checks that each input row has all the copies of one call, in order."""
    runs = [(number, list(copies)) for number, copies in groupby(rows, lambda row: row["id"])]
    assert [number for number, _ in runs] == list(range(ROWS))
    assert all([row["copy"] for row in copies] == list(range(copies[0]["copies"])) for _, copies in runs)


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize(("operator", "workers", "seed"), CASES)
def test_each_row_counts_once_when_workers_die_at_random_rows(operator, workers, seed, killer):
    rng = random.Random(f"{operator} {workers} {seed}")
    compute = data.ActorPoolStrategy(size=1) if workers == "actors" else None
    kill = killer(rng.sample(range(ROWS // 5, ROWS), 2))
    sizes = rng.sample([100, 250, 700], 3)

    def answers(number, most=3):
        size = sizes[kill(number)]
        copies = random.SystemRandom().randint(1, most)
        return [{"id": number, "copy": copy, "copies": copies, "text": "x" * size} for copy in range(copies)]

    def of_batch(batch):
        rows = [row for number in batch["id"] for row in answers(int(number))]
        return {name: [row[name] for row in rows] for name in rows[0]}

    def pieces(batch):
        yield from (of_batch({"id": batch["id"][at : at + 10]}) for at in range(0, len(batch["id"]), 10))

    source = numbers(20_000, blocks=2)
    plan = {
        "map": lambda: source.map(lambda row: answers(row["id"], 1)[0], compute=compute),
        "flat_map": lambda: source.flat_map(lambda row: answers(row["id"]), compute=compute).filter(col("id") >= 0),
        "map_batches": lambda: source.map_batches(of_batch, batch_size=7, compute=compute),
        "generator": lambda: source.map_batches(pieces, batch_size=100, compute=compute),
        "whole blocks": lambda: source.map_batches(pieces, compute=compute).map(lambda row: row),
    }[operator]()
    assert_each_once(plan.take_all())
    assert kill.deaths() == 2


@pytest.mark.usefixtures("node")
def test_a_limit_counts_the_rows_of_all_attempts(killer):
    kill = killer([300])
    plan = (
        numbers(20_000)
        .flat_map(lambda row: [{**row, "text": "x" * [500, 200][kill(row["id"])]}], concurrency=1)
        .limit(450)
    )
    assert [row["id"] for row in plan.take_all()] == list(range(450))


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("is_deterministic", [True, False])
def test_output_that_is_too_large_to_hold_back_must_come_again(is_deterministic, killer):
    kill = killer([80])

    def expand(batch):
        for number in range(100):
            yield {"id": [number], "text": ["ab"[0 if is_deterministic else kill.deaths()] * 1000]}
            kill(number)

    plan = data.range(1).map_batches(expand)
    plan.context.target_max_block_size = 5000
    plan.context.execution_options.resource_limits = data.ExecutionResources(object_store_memory=40_000)
    if is_deterministic:
        assert [row["id"] for row in plan.take_all()] == list(range(100))
    else:
        with pytest.raises(data.RecomputationError, match="its retry gave other rows"):
            plan.take_all()


@pytest.mark.usefixtures("node")
def test_a_source_that_gives_another_order_when_it_is_read_again_is_an_error(killer):
    kill = killer([400])

    def read():
        order = list(range(ROWS))[:: -1 if kill.deaths() else 1]
        for start in range(0, ROWS, 50):
            kill(*order[start : start + 50])
            yield {"id": order[start : start + 50]}

    class Unordered(data.Datasource):
        def get_read_tasks(self, parallelism):
            return [data.ReadTask(read, data.datasource.BlockMetadata())]

    plan = data.read_datasource(Unordered())
    plan.context.target_max_block_size = 400
    with pytest.raises(data.RecomputationError, match="its source gave other rows when it was read again"):
        plan.take_all()
