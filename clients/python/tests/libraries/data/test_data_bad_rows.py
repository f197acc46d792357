"""With max_errored_rows, a run leaves out exactly the rows that fail, and writes each of them once."""

import json
import os
import random
import signal
from functools import partial
from types import SimpleNamespace

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq
import pytest
from PIL import Image

from mobula import data
from mobula.data._engine.bad_rows import Failure, Skipper
from mobula.data._engine.position import Position
from mobula.data._engine.segments import Segments
from mobula.data._engine.stream import Label
from mobula.data._engine.task import Step, TaskContext
from mobula.data._resume.store import Checkpoint
from mobula.data.expressions import col, udf
from mobula.data.preprocessors import Concatenator

pytestmark = pytest.mark.usefixtures("node")

ROWS = 200


def skipping(ds, folder, limit=100):
    ds.context.max_errored_rows = limit
    ds.context.errored_rows_path = folder / "errors"
    return ds


def errors(folder):
    return [json.loads(line) for path in (folder / "errors").iterdir() for line in path.read_text().splitlines()]


def bad_ids(folder):
    return sorted(each["row"]["id"] for each in errors(folder))


def ids(rows):
    return [row["id"] for row in rows]


def operators(check):
    """Returns operators that pass their rows on, and call a function with the id of each."""

    def of_row(row):
        check(row["id"])
        return row

    def of_batch(batch):
        for number in batch["id"]:
            check(number)
        return batch

    def rows_then_failure(row):
        yield row
        check(row["id"])

    def batches_then_failure(batch):
        yield batch
        of_batch(batch)

    async def async_row(row):
        return of_row(row)

    async def async_batches(batch):
        yield batch
        of_batch(batch)

    class Model:
        def __call__(self, batch):
            return of_batch(batch)

    checked = udf(pa.int64())(lambda values: of_batch({"id": values.to_pylist()})["id"])
    return {
        "map": lambda ds: ds.map(of_row),
        "async map": lambda ds: ds.map(async_row),
        "flat_map": lambda ds: ds.flat_map(rows_then_failure),
        "filter": lambda ds: ds.filter(of_row),
        "whole blocks": lambda ds: ds.map_batches(of_batch, batch_format="pandas"),
        "generator": lambda ds: ds.map_batches(batches_then_failure, batch_size=16),
        "async generator": lambda ds: ds.map_batches(async_batches, batch_size=16),
        "pool": lambda ds: ds.map_batches(Model, batch_size=16, concurrency=1, udf_modifying_row_count=False),
        "add_column": lambda ds: ds.add_column("id", lambda batch: of_batch(batch)["id"], batch_format="numpy"),
        "expression": lambda ds: ds.with_column("id", checked(col("id"))),
    }


def failing(bad):
    def check(number):
        if number in bad:
            raise KeyError(f"bad {number}")

    return check


@pytest.mark.parametrize("operator", operators(None))
def test_exactly_the_rows_that_fail_are_left_out_and_written(operator, tmp_path):
    bad = {0, ROWS - 1, *range(64, 82), *random.Random(operator).sample(range(ROWS), 6)}
    ds = skipping(operators(failing(bad))[operator](data.range(ROWS, override_num_blocks=2)), tmp_path, len(bad))
    ds.context.target_max_block_size = 300
    assert ids(ds.take_all()) == sorted(set(range(ROWS)) - bad)
    assert bad_ids(tmp_path) == sorted(bad) and f"left out: {len(bad)}" in ds.stats()
    assert all(f"bad {each['row']['id']}" in each["error"] in each["traceback"] for each in errors(tmp_path))


@pytest.mark.parametrize("blocks", [1, 4])
def test_one_row_more_than_the_limit_stops_the_run(blocks, tmp_path):
    ds = operators(failing({1, 60, 110, 160}))["map"](data.range(ROWS, override_num_blocks=blocks))
    ds.context.max_errored_blocks = -1
    with pytest.raises(data.TooManyErroredRowsError, match=r"(?s)more than 3 rows.*Map\(of_row\).*KeyError"):
        skipping(ds, tmp_path, 3).take_all()


def test_a_group_that_fails_is_left_out_as_a_whole(tmp_path):
    check = failing({4})
    grouped = data.range(9).with_column("key", col("id") % 3).groupby("key")
    sizes = udf(pa.int64())(lambda values: [check(each) or len(values) for each in values.to_pylist()])
    for ds in (
        grouped.map_groups(lambda group: group.assign(size=[check(each) or len(group) for each in group["id"]])),
        grouped.with_column("size", sizes(col("id"))),
    ):
        assert [(row["key"], row["size"]) for row in skipping(ds, tmp_path).take_all()] == [(0, 3)] * 3 + [(2, 3)] * 3
    assert bad_ids(tmp_path) == [1, 1, 4, 4, 7, 7]


def test_a_limit_counts_only_the_rows_that_are_left(tmp_path):
    ds = operators(failing({0, 2}))["map"](data.range(10))
    assert ids(skipping(ds, tmp_path).take(3)) == [1, 3, 4]
    assert ids(ds.limit(4).select_columns("id").limit(3).take_all()) == [1, 3, 4]


def test_a_row_is_written_whatever_values_it_has(tmp_path):
    row = {"id": 1, "bytes": b"\xff", "tensor": np.eye(2), "nan": float("nan"), "object": {1j}}
    assert skipping(data.from_items([row]).map(lambda row: 1 / 0), tmp_path, -1).take_all() == []
    ((written),) = errors(tmp_path)
    assert written["row"] == {"id": 1, "bytes": "/w==", "tensor": [[1, 0], [0, 1]], "nan": None, "object": "{1j}"}
    assert (written["operator"], written["error_type"]) == ("Map(<lambda>)", "ZeroDivisionError")


def test_settings_that_cannot_be_honoured_are_refused(tmp_path):
    with pytest.raises(ValueError, match="needs max_errored_rows"):
        skipping(data.range(1), tmp_path, 0).take_all()
    with pytest.raises(ValueError, match="number of rows"):
        skipping(data.range(1), tmp_path, 0.5)
    with pytest.raises(ValueError, match="outside the destination"):
        skipping(data.range(1), tmp_path).write_parquet(tmp_path, mode="overwrite")
    with pytest.raises(ValueError, match="retries every exception"):
        skipping(data.range(1).map(lambda row: row, retry_exceptions=True), tmp_path).take_all()

    class Broken:
        def __init__(self):
            raise OverflowError

        def __call__(self, row):
            return row

    with pytest.raises(OverflowError):
        skipping(data.range(1).map(Broken, concurrency=1), tmp_path).take_all()


def test_an_exception_that_is_retried_is_not_skipped(tmp_path):
    def flaky(row):
        if row["id"] == 3 and not (tmp_path / "failed").exists():
            (tmp_path / "failed").touch()
            raise ConnectionError
        return {"id": row["id"], "inverse": 1 / row["id"]}

    ds = data.range(5, override_num_blocks=1).map(flaky, retry_exceptions=[ConnectionError])
    assert ids(skipping(ds, tmp_path).take_all()) == [1, 2, 3, 4] and bad_ids(tmp_path) == [0]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
def test_each_row_is_either_output_or_error_when_workers_die(seed, tmp_path):
    deaths = random.Random(seed).sample(range(40, ROWS), 2)

    def check(number):
        if number in deaths and not (tmp_path / str(number)).exists():
            (tmp_path / str(number)).touch()
            os.kill(os.getpid(), signal.SIGKILL)
        assert random.SystemRandom().random() > 0.1  # Each attempt fails for other rows.

    ds = skipping(operators(check)["map"](data.range(ROWS, override_num_blocks=1)), tmp_path)
    ds.context.target_max_block_size = 200
    assert sorted(ids(ds.take_all()) + bad_ids(tmp_path)) == list(range(ROWS))


def test_a_block_of_one_attempt_is_not_accepted_with_the_bad_rows_of_another():
    def first_label(failing):
        def leave_out(blocks, context):
            for block in blocks:
                context._skipper.skip("Map", Failure("ValueError", "", ""), block.slice(failing, 1))
                yield block.take([at for at in range(len(block)) if at != failing])

        work = SimpleNamespace(repeatable=True, make=lambda: [pa.table({"id": range(10)})])
        context = TaskContext(0, 1000, _skipper=Skipper(-1, ()))
        ((output, _),) = Segments([Step("Map", leave_out)], [work], context, Position(), None).outputs()
        return Label(output.origin, len(output.block), 0, output.block.schema, (), 0, 0, {}, 0)

    assert first_label(3).matches(first_label(3))
    assert not first_label(3).matches(first_label(4))


@pytest.fixture
def images(tmp_path):
    """A folder of 24 images, of which the first, the eighth and the last are truncated."""
    (folder := tmp_path / "images").mkdir()
    for number in range(24):
        path = folder / f"{number:02}.png"
        Image.fromarray(np.random.default_rng(number).integers(255, size=(16, 16, 3), dtype=np.uint8)).save(path)
        if number in (0, 7, 23):
            path.write_bytes(path.read_bytes()[:200])
    return folder


def bad_files(folder):
    return sorted(each["row"]["path"][-6:-4] for each in errors(folder) if each["operator"] == "ReadImage")


def test_a_truncated_image_loses_only_its_own_row(images, tmp_path):
    ds = skipping(data.read_images(images, include_paths=True), tmp_path, 3)
    assert ds.count() == 21 and bad_files(tmp_path) == ["00", "07", "23"]
    assert [row["path"][-6:-4] for row in ds.take(2)] == ["01", "02"]


def test_a_write_that_resumes_has_each_row_and_each_error_once(images, tmp_path, monkeypatch):
    def numbered(row):
        number = int(row["path"][-6:-4])
        return {"id": number, "inverse": 1 / (number % 5)}

    def write(limit=7):
        ds = skipping(data.read_images(images, include_paths=True).map(numbered), tmp_path, limit)
        ds.context.checkpoint_config = {"id_column": "path", "checkpoint_path": tmp_path / "checkpoint"}
        ds.context.execution_options.resource_limits = data.ExecutionResources(cpu=1)
        ds.write_parquet(tmp_path / "out")

    commit = Checkpoint.commit

    def crash_before_the_second_error(self, keys, portions, tasks, bad_rows):
        if bad_rows and self.bad_rows:
            raise OverflowError
        commit(self, keys, portions, tasks, bad_rows)

    with monkeypatch.context() as patch, pytest.raises(OverflowError):
        patch.setattr(Checkpoint, "commit", crash_before_the_second_error)
        write()
    with pytest.raises(data.TooManyErroredRowsError):  # The rows of earlier runs count too.
        write(limit=6)
    write()
    assert pq.read_table(tmp_path / "out")["id"].to_pylist() == [n for n in range(23) if n % 5 and n != 7]
    written = sorted(each["row"]["path"][-6:-4] for each in errors(tmp_path))
    assert written == ["00", "05", "07", "10", "15", "20", "23"] and bad_files(tmp_path) == ["00", "07", "23"]


CSV_LINES = [b"%d,x,2024-01-02 03:04:05", b"%d", b"%d,x,y,z", b"no %d,x,", b"%d,\xff,"]
JSON_LINES = [
    b'{"id": %d, "s": "x", "at": "2024-01-02 03:04:05"}',
    b'{"id": %d, "s":',
    b"%d,",
    b'{"id": %d, "s": "\xff"}',
]


def text_table(folder, kind, bad, rows=ROWS):
    """Returns a reader of a file in which some rows are bad in several ways, and the number and text of their lines."""
    good, *wrong = {"csv": CSV_LINES, "json": JSON_LINES}[kind]
    lines = [b"id,s,at"] if kind == "csv" else []
    expected = []
    for number in range(rows):
        lines.append((wrong[len(expected) % len(wrong)] if number in bad else good) % number)
        if number in bad:
            expected.append((len(lines), lines[-1].decode(errors="backslashreplace")))
        if number % 50 == 49:
            lines.append(b"")
    (folder / "table").write_bytes(b"\n".join(lines))
    if kind == "json":
        return partial(data.read_json, folder / "table"), expected
    types = pa.csv.ConvertOptions(column_types={"id": pa.int64(), "s": pa.string()})
    return partial(data.read_csv, folder / "table", convert_options=types), expected


def bad_lines(folder):
    return sorted((each["row"]["line"], each["row"]["text"]) for each in errors(folder) if "line" in each["row"])


@pytest.mark.parametrize("infer_bytes", [None, 1])
@pytest.mark.parametrize(("kind", "first"), [("csv", 5), ("json", 5), ("json", 0)])
def test_a_bad_line_loses_only_its_own_row(kind, first, infer_bytes, tmp_path):
    bad = {first, 49, 50, 51, 120, 121, ROWS - 1}
    read, expected = text_table(tmp_path, kind, bad)
    ds = skipping(read(infer_bytes=infer_bytes), tmp_path)
    rows = ds.take_all()
    assert ids(rows) == [number for number in range(ROWS) if number not in bad] and rows[0]["at"].year == 2024
    assert bad_lines(tmp_path) == expected
    assert ds.sum("id") == sum(ids(rows))
    with pytest.raises(data.TooManyErroredRowsError):
        skipping(ds, tmp_path, len(bad) - 1).count()
    ds.context.max_errored_rows, ds.context.errored_rows_path = 0, None
    with pytest.raises(ValueError, match="table"):
        ds.take_all()


def test_a_bad_row_of_csv_may_have_several_lines(tmp_path):
    (tmp_path / "table").write_bytes(b'id,s\r\n1,"a\r\nb"\r\n2,"c\r\nd",e\r\n3,f\r\n')
    assert ids(skipping(data.read_csv(tmp_path / "table"), tmp_path).take_all()) == [1, 3]
    assert bad_lines(tmp_path) == [(4, '2,"c\r\nd",e')]


@pytest.mark.parametrize("text", ['[\n{"id": 1}\n{"id": 2}\n', '{"a":\n{"id": 1}\n}\n{"a":\n{"id": 2}\n'])
def test_the_lines_of_other_json_are_not_taken_for_rows(text, tmp_path):
    (tmp_path / "table").write_text(text)
    with pytest.raises(ValueError, match="not valid JSON"):
        skipping(data.read_json(tmp_path / "table"), tmp_path).take_all()


@pytest.mark.parametrize("kind", ["csv", "json"])
def test_a_bad_line_is_written_once_when_a_write_resumes(kind, tmp_path):
    read, expected = text_table(tmp_path, kind, {3, 4, 17}, 24)

    def fail_once(row):
        if row["id"] == 12 and not (tmp_path / "failed").exists():
            (tmp_path / "failed").touch()
            raise OverflowError
        return row

    def write():
        ds = skipping(read().map(fail_once, retry_exceptions=[OverflowError], max_retries=0), tmp_path, 3)
        ds.context.checkpoint_config = {"id_column": "id", "checkpoint_path": tmp_path / "checkpoint"}
        ds.context.execution_options.resource_limits = data.ExecutionResources(cpu=1)
        ds.write_parquet(tmp_path / "out")

    with pytest.raises(OverflowError):
        write()
    write()
    assert pq.read_table(tmp_path / "out")["id"].to_pylist() == [n for n in range(24) if n not in (3, 4, 17)]
    assert bad_lines(tmp_path) == expected


def test_a_bad_line_is_written_once_when_its_task_dies(tmp_path):
    read, expected = text_table(tmp_path, "json", {3, 60, 170})

    def die_once(row):
        if row["id"] == 150 and not (tmp_path / "died").exists():
            (tmp_path / "died").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return row

    ds = skipping(read(override_num_blocks=1).map(die_once), tmp_path)
    ds.context.target_max_block_size = 200
    assert ids(ds.take_all()) == [n for n in range(ROWS) if n not in (3, 60, 170)] and bad_lines(tmp_path) == expected


MISSPELLED = {
    "filter": lambda ds: ds.filter(col("idd") > 3),
    "text filter": lambda ds: ds.filter(expr="idd > 3"),
    "with_column": lambda ds: ds.with_column("next", col("idd") + 1),
    "udf": lambda ds: ds.with_column("same", udf(pa.int64())(lambda values: values)(col("idd"))),
    "after a function": lambda ds: ds.map(lambda row: row).filter(col("idd") > 3),
    "in groups": lambda ds: ds.groupby("id").with_column("next", col("idd") + 1),
    "preprocessor": lambda ds: Concatenator(["idd"]).transform(ds),
}


@pytest.mark.parametrize("operator", MISSPELLED)
def test_a_misspelled_column_is_no_bad_row(operator, tmp_path):
    with pytest.raises(ValueError, match="there is no column 'idd'"):
        MISSPELLED[operator](skipping(data.range(4), tmp_path, -1)).take_all()
    assert errors(tmp_path) == []


@pytest.mark.parametrize("how", ["rows", "tasks", "materialized", "checkpoint"])
def test_an_overwrite_whose_rows_have_all_failed_changes_nothing(how, tmp_path):
    data.range(4).write_parquet(tmp_path / "in")
    data.range(2).write_parquet(tmp_path / "out")
    before = sorted((tmp_path / "out").glob("*.parquet"))

    def rows(bad):
        ds = operators(failing(bad))["map"](data.read_parquet(tmp_path / "in"))
        setattr(ds.context, "max_errored_blocks" if how == "tasks" else "max_errored_rows", -1)
        if how == "checkpoint":
            ds.context.checkpoint_config = {"id_column": "id", "checkpoint_path": tmp_path / f"checkpoint{len(bad)}"}
        return ds.materialize().repartition(1).materialize() if how == "materialized" else ds

    for _ in range(2 if how == "checkpoint" else 1):  # The second run finds that all rows are done.
        with pytest.raises(data.TooManyErroredRowsError, match="no row is left"):
            rows(range(4)).write_parquet(tmp_path / "out", mode="overwrite")
    rows(range(5)).write_parquet(tmp_path / "out", mode="append")
    assert sorted((tmp_path / "out").glob("*.parquet")) == before
    rows({3}).write_parquet(tmp_path / "out", mode="overwrite")
    assert ids(data.read_parquet(tmp_path / "out").take_all())[:3] == [0, 1, 2]
