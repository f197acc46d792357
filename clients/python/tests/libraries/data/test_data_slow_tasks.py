"""A slow source or function gives its rows before they fill a block, and each row still counts once."""

import os
import signal
import time
from itertools import count, islice

import pytest

from mobula import data
from mobula.data._engine import flushing
from mobula.data._engine.parts import Work
from mobula.data._engine.position import Position
from mobula.data._engine.segments import Segments
from mobula.data._engine.task import TaskContext
from mobula.data.datasource import BlockMetadata

PAUSE_S = 0.05
ROWS = 400  # They take 20 s, and a test needs only the first few.


@pytest.fixture
def slow(tmp_path):
    """Returns the pause of a slow row. The test fails if it has waited for the last row."""
    end = tmp_path / "end"

    def pause(number):
        time.sleep(PAUSE_S)
        if number == ROWS - 1:
            end.touch()
        return number

    yield pause
    assert not end.exists(), "the first rows have waited for the last"


def source(read):
    class Source(data.Datasource):
        def get_read_tasks(self, parallelism):
            return [data.ReadTask(read, BlockMetadata())]

    return data.read_datasource(Source(), override_num_blocks=1)


def plans(slow, folder):
    class Lines(data.FileBasedDatasource):
        def _read_stream(self, f, path):
            return ({"id": [slow(number)]} for number in range(ROWS))

    class Same:
        def __call__(self, batch):
            return batch

    def generate(batch):
        for number in batch["id"]:
            yield {"id": [slow(number)]}

    def three_and_then_empty():
        for number in range(ROWS):
            yield {"id": [slow(number)][: number < 3]}

    (folder / "lines").touch()
    messages = source(lambda: ({"id": [slow(number)]} for number in range(ROWS)))
    numbers = data.range(ROWS, override_num_blocks=1)
    return {
        "source": messages,
        "idle source": source(three_and_then_empty),
        "file reader": data.read_datasource(Lines(folder / "lines"), override_num_blocks=1),
        "source and function": messages.filter(lambda row: True),
        "source and actors": messages.map_batches(Same, concurrency=1),
        "map": numbers.map(lambda row: {"id": slow(row["id"])}),
        "flat_map": numbers.flat_map(lambda row: [{"id": slow(row["id"])}]),
        "generator": numbers.map_batches(generate, batch_size=4),
    }


QUICK = ["source", "generator"]
LONG = ["idle source", "file reader", "source and function", "source and actors", "map", "flat_map"]


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("kind", [*QUICK, *(pytest.param(kind, marks=pytest.mark.long) for kind in LONG)])
def test_the_first_rows_arrive_before_the_last_is_made(kind, slow, tmp_path):
    rows = plans(slow, tmp_path)[kind].iter_rows()
    assert [row["id"] for row in islice(rows, 3)] == [0, 1, 2]


@pytest.mark.long
@pytest.mark.usefixtures("node")
def test_take_does_not_wait_for_the_end_of_a_filtered_source(slow, tmp_path):
    assert plans(slow, tmp_path)["source"].filter(lambda row: row["id"] % 2).take(2) == [{"id": 1}, {"id": 3}]


@pytest.mark.long
@pytest.mark.usefixtures("node")
def test_each_row_of_a_slow_source_counts_once_when_its_worker_dies(tmp_path):
    def read():
        is_first = not (tmp_path / "died").exists()
        for number in range(60):
            time.sleep(PAUSE_S if is_first else 0)
            if is_first and number == 50:
                (tmp_path / "died").touch()
                os.kill(os.getpid(), signal.SIGKILL)
            yield {"id": [number]}

    batches = [list(batch["id"]) for batch in source(read).iter_batches(batch_size=None)]
    assert len(batches) > 1 and [number for batch in batches for number in batch] == list(range(60))


@pytest.mark.long
@pytest.mark.usefixtures("node")
def test_only_blocks_that_cannot_be_reconstructed_are_copied_and_only_for_a_waiting_reader():
    def read():
        for number in range(30):
            time.sleep(PAUSE_S)
            yield {"id": [number]}

    assert {part.origin for part in source(read)._parts()} == {None}
    assert all(part.origin for part in data.range(30)._parts())
    assert source(read).materialize().num_blocks() == 1


def sizes_of_batches(rows):
    return [row["size"] for row in rows.map_batches(lambda batch: {"size": [len(batch["id"])]}).iter_rows()]


BLOCK_SIZES = {
    "function": sizes_of_batches,
    "batches": lambda rows: [len(batch["id"]) for batch in rows.iterator().iter_batches(batch_size=None)],
    "bundles": lambda rows: [bundle.num_rows() for bundle in rows.iter_internal_ref_bundles()],
    "limit": lambda rows: [each.num_rows() for each in rows.limit(99).materialize().iter_internal_ref_bundles()],
    "split": lambda rows: [len(batch["id"]) for batch in rows.streaming_split(1)[0].iter_batches(batch_size=None)],
}


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize(
    "kind", [kind if kind == "function" else pytest.param(kind, marks=pytest.mark.long) for kind in BLOCK_SIZES]
)
def test_the_blocks_that_a_program_sees_of_a_bounded_dataset_do_not_depend_on_the_time(kind):
    rows = data.range(50, override_num_blocks=1).filter(lambda row: time.sleep(PAUSE_S) is None)
    assert BLOCK_SIZES[kind](rows) == [50]


def test_a_task_resumes_at_a_position_of_an_attempt_that_has_cut_other_blocks(monkeypatch):
    def outputs(step_s, start):
        ticks = count(1, step_s)
        monkeypatch.setattr(flushing, "time", type("Clock", (), {"monotonic": lambda: next(ticks)}))
        batches = [data.datasource.BlockAccessor.for_block({"id": [number]}).to_arrow() for number in range(20)]
        work = Work(list, repeatable=False, unjoined=lambda: batches)
        return [
            each for each, _ in Segments([], [work], TaskContext(0, 1 << 20, _may_flush=True), start, None).outputs()
        ]

    first = outputs(0.3, Position())[0]
    rest = outputs(0.13, first.origin.stop)
    assert 0 < len(first.block) < 20
    assert [number for each in [first, *rest] for number in each.block["id"].to_pylist()] == list(range(20))
