"""A write with a checkpoint resumes, refuses what cannot resume, and notices changes and damage."""

import os
import shutil
import signal
import subprocess
import sys
import types
from fractions import Fraction
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import fs
from support.eventually import eventually
from support.nodes import environment, nodes
from support.s3 import SECRET, USER, s3_server

import mobula
from mobula import data
from mobula.data._resume import portions
from mobula.data._resume.ids import KeySet, from_bytes
from mobula.data.checkpoint import (
    CheckpointConfig,
    CheckpointCorruptError,
    CheckpointError,
    CheckpointMismatchError,
    InvalidCheckpointingConfig,
    InvalidCheckpointingOperators,
)
from mobula.data.expressions import col, random

pytestmark = pytest.mark.usefixtures("node")

ROWS = 6


@pytest.fixture(scope="module")
def node(binary):
    """A node whose workers, like this process, never ask a cloud for credentials."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        with mobula.init(num_cpus=4):
            yield


class Job:
    """A write of a few rows on one CPU, so that each row is a portion and they run in order."""

    def __init__(self, folder):
        self.folder = folder
        self.out = folder / "out"
        self.checkpoint = folder / "checkpoint"
        (folder / "in").mkdir()
        self.add_input("a", range(ROWS))

    def add_input(self, name, ids):
        pq.write_table(pa.table({"id": ids}), self.folder / "in" / f"{name}.parquet")

    def checkpointed(self, ds, **config):
        ds.context.checkpoint_config = {"id_column": "id", "checkpoint_path": self.checkpoint, **config}
        ds.context.execution_options.resource_limits = data.ExecutionResources(cpu=1)
        return ds

    def dataset(self, weights=(1,), source=None, **config):
        folder = self.folder

        def weigh(row):
            if (folder / "fail").exists() and len(self.calls()) == 4:
                raise OverflowError
            with (folder / "calls").open("a") as file:
                file.write(f"{row['id']}\n")
            return {**row, "weight": int(np.max(weights))}

        return self.checkpointed(source or data.read_parquet(folder / "in"), **config).map(weigh)

    def interrupt(self, write=None):
        """Runs a write, which fails after four rows."""
        (self.folder / "fail").touch()
        with pytest.raises(OverflowError):
            (write or self.run)()
        (self.folder / "fail").unlink()

    def run(self, **options):
        self.dataset(**options).write_parquet(self.out)

    def calls(self):
        return (self.folder / "calls").read_text().split() if (self.folder / "calls").exists() else []

    def column(self, name="id"):
        return [value for path in sorted(self.out.iterdir()) for value in pq.ParquetFile(path).read()[name].to_pylist()]


@pytest.fixture
def job(tmp_path):
    return Job(tmp_path)


@pytest.mark.parametrize(
    ("read", "text"), [(data.read_csv, "id,x\n1,5\n2,6\n"), (data.read_json, '[{"id": 1, "x": 5}, {"id": 2, "x": 6}]')]
)
def test_the_ids_of_a_text_table_may_be_a_column_that_is_not_selected(job, read, text):
    (job.folder / "table").write_text(text)
    job.checkpointed(read(job.folder / "table")).select_columns("x").write_parquet(job.out)
    assert job.column("x") == [5, 6]


def test_arrays_of_several_runs_have_one_type(job):
    lengths = [2, 0, 2, 2, 3, 3]

    def write():
        job.dataset().map(lambda row: {"tokens": np.arange(lengths[row["id"]])}).write_parquet(job.out)

    job.interrupt(write)
    write()
    assert len({pq.read_schema(file).field("tokens").type for file in job.out.iterdir()}) == 1
    assert [len(row["tokens"]) for row in data.read_parquet(job.out).take_all()] == lengths


@pytest.mark.long
def test_rows_that_a_filter_dropped_are_not_computed_again(job):
    def write():
        job.dataset().filter(col("id") % 2 == 1).write_parquet(job.out)

    job.interrupt(write)
    write()
    assert job.column() == [1, 3, 5] and len(job.calls()) == ROWS
    assert not list(job.checkpoint.iterdir())


def test_a_slow_row_delays_no_commit_and_the_files_keep_the_order_of_the_rows(job):
    def fail_late(row):
        if row["id"] == 1 and not (job.folder / "failed").exists():
            eventually(lambda: len(list(job.checkpoint.glob("*/*.record"))) >= 2, "two commits")
            (job.folder / "failed").touch()
            raise OverflowError
        return row

    ds = job.checkpointed(data.range(ROWS)).map(fail_late, concurrency=2).map(lambda row: row, concurrency=1)
    ds.context.execution_options.resource_limits = data.ExecutionResources()
    with pytest.raises(OverflowError):
        ds.write_parquet(job.out)
    ds.write_parquet(job.out)
    assert job.column() == list(range(ROWS))


def test_a_checkpoint_that_is_kept_skips_the_whole_write(job):
    filesystem = fs.SubTreeFileSystem(str(job.folder), fs.LocalFileSystem())
    config = {
        "id_column": "id",
        "checkpoint_path": "kept",
        "delete_checkpoint_on_success": False,
        "override_filesystem": filesystem,
    }
    assert job.dataset(**config).context.checkpoint_config == CheckpointConfig(**config)
    job.run(**config)
    job.run(**config)
    assert job.column() == list(range(ROWS)) and len(job.calls()) == ROWS and list(job.folder.glob("kept/*/manifest"))
    shutil.rmtree(job.out)
    with pytest.raises(CheckpointCorruptError, match=r"output file .* is missing"):
        job.run(**config)
    job.add_input("b", [10])
    with pytest.raises(CheckpointMismatchError, match=r"b\.parquet is new\nAll its rows are written"):
        job.run(**config, checkpoint_version=1)


@pytest.mark.long
def test_a_retried_submission_repeats_none_of_its_writes(job, monkeypatch):
    def attempt(uid, number, sizes):
        monkeypatch.setenv("MOBULA_SUBMISSION_UID", uid)
        monkeypatch.setenv("MOBULA_SUBMISSION_ATTEMPT", str(number))
        for size in sizes:
            job.run(source=data.range(size))
        return job.column()

    assert attempt("a", 1, [1, 1]) == [0, 0]
    assert attempt("a", 2, [1, 1, 2]) == attempt("a", 3, [1, 1, 2]) == [0, 0, 0, 1]
    with pytest.raises(CheckpointMismatchError, match="the reader has changed"):
        attempt("a", 4, [3])
    assert attempt("b", 1, [1]) == [0, 0, 0, 1, 0]
    shutil.rmtree(job.out)
    with pytest.raises(CheckpointCorruptError, match="is missing"):
        attempt("b", 2, [1])


IN_TASKS = """
import sys, mobula
from mobula import data

@mobula.remote(num_cpus=0)
def write(folder):
    data.DataContext.get_current().checkpoint_config = data.checkpoint.CheckpointConfig("id", folder + "/checkpoint")
    data.range(2).write_parquet(folder + "/out")

for _ in range(2):
    print(mobula.get(write.remote(sys.argv[1])))
"""


@pytest.mark.long
def test_a_write_in_a_task_is_not_repeated_and_a_second_one_is_refused(job, binary):
    with nodes(binary) as group:
        head = group.start("head", "up")
        for attempt in "12":
            env = environment(
                MOBULA_ADDRESS=str(head.directory), MOBULA_SUBMISSION_UID="uid", MOBULA_SUBMISSION_ATTEMPT=attempt
            )
            ran = subprocess.run(
                [sys.executable, "-c", IN_TASKS, job.folder], env=env, capture_output=True, text=True, timeout=120
            )
            assert "None" in ran.stdout and "has already written" in ran.stderr, ran.stderr
            assert job.column() == [0, 1]


@pytest.mark.long
@pytest.mark.parametrize("is_new_process", [False, True])
def test_an_append_never_takes_the_checkpoint_of_a_later_one(job, monkeypatch, is_new_process):
    job.run(source=data.range(2))
    job.interrupt()
    with monkeypatch.context() as patch:
        if is_new_process:
            patch.setattr("mobula.data._resume.write._earlier_writes", {})
        with pytest.raises(CheckpointMismatchError, match="belongs to write 2"):
            job.run(source=data.range(2), checkpoint_version=1)
    job.run()
    assert job.column() == [0, 1, *range(ROWS)]


def test_a_retried_submission_skips_a_write_that_it_has_overwritten(job, monkeypatch):
    monkeypatch.setenv("MOBULA_SUBMISSION_UID", "uid")
    for attempt in "12":
        monkeypatch.setenv("MOBULA_SUBMISSION_ATTEMPT", attempt)
        for size in 1, 2:
            job.dataset(source=data.range(size)).write_parquet(job.out, mode="overwrite")
    assert job.column() == [0, 1] and len(job.calls()) == 3


@pytest.mark.long
def test_a_value_that_a_function_imports_is_compared(job, monkeypatch):
    def scale(row):
        if row["id"] < 0:
            from scale_settings import FACTOR

            return {"id": FACTOR}
        return row

    module = types.ModuleType("scale_settings")
    module.__path__, module.FACTOR = [str(job.folder)], Fraction(1)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    ds = job.dataset().map(scale)
    job.interrupt(lambda: ds.write_parquet(job.out))
    module.FACTOR = Fraction(2)
    with pytest.raises(CheckpointMismatchError, match="FACTOR has changed"):
        ds.write_parquet(job.out)
    monkeypatch.delitem(sys.modules, module.__name__)
    ds.write_parquet(job.out)


def test_without_a_batch_size_each_block_is_one_batch(job):
    job.add_input("b", range(10, 10 + ROWS))
    ds = job.checkpointed(data.read_parquet(job.folder / "in", override_num_blocks=2))
    ds.map_batches(lambda batch: {"id": [len(batch["id"])]}, batch_size=None).write_parquet(job.out)
    assert job.column() == [ROWS, ROWS]


def test_the_written_ids_are_freed_once_their_rows_are_skipped(job, monkeypatch):
    job.interrupt(job.run)
    kept = []
    unwritten = portions.unwritten

    def watched(run, read, id_column, written, rows):
        kept.append(len(written))
        for each in unwritten(run, read, id_column, written, rows):
            kept.append(len(written))
            yield each

    monkeypatch.setattr(portions, "unwritten", watched)
    job.run()
    assert (kept, job.column()) == ([4, 0], list(range(ROWS)))


@pytest.mark.long
def test_a_change_is_an_error_that_names_it(job):
    weights = np.ones(10_000)
    job.interrupt(lambda: job.run(weights=weights))
    ds = job.dataset(weights)
    other = weights.copy()
    other[5000] = 2
    changes = {
        "the variable weights of .*weigh has changed": lambda: job.run(weights=other),
        r"operator 2 \(Filter\) is new": lambda: ds.filter("id > 0").write_parquet(job.out),
        "the writer has changed": lambda: ds.write_parquet(job.out, compression="zstd"),
        "the destination has changed": lambda: ds.write_parquet(job.folder / "elsewhere"),
        "the output has changed from parquet": lambda: job.dataset(weights, checkpoint_version=1).write_csv(job.out),
        "id_column has changed": lambda: job.run(weights=weights, id_column="other", checkpoint_version=1),
        r"a\.parquet has changed": lambda: (os.utime(job.folder / "in/a.parquet", (1, 1)), job.run(weights=weights)),
        "4 rows are written, but 3 rows": lambda: (job.add_input("a", range(1, ROWS)), job.run(checkpoint_version=1)),
    }
    for message, change in changes.items():
        with pytest.raises(CheckpointMismatchError, match=message):
            change()
    assert len(job.calls()) == 4


@pytest.mark.long
def test_a_new_version_accepts_a_change_and_keeps_the_rows(job):
    job.interrupt()
    job.add_input("b", [10])
    job.run(weights=[2], checkpoint_version="fixed")
    assert job.column() == [*range(ROWS), 10] and job.column("weight") == [1, 1, 1, 1, 2, 2, 2]


@pytest.mark.long
def test_any_damaged_or_missing_file_is_an_error(job):
    job.interrupt()
    own = [path for path in job.checkpoint.glob("*/*") if path.name != "owner"]
    outputs = list(job.out.glob("*/*"))
    assert len(own) == 6 and len(outputs) == 4
    for path in [*sorted(own)[3:], outputs[0]]:
        content = path.read_bytes()
        for damaged in [None, b"", content[:-1], *[content[:-1] + bytes([content[-1] ^ 1])] * (path in own)]:
            path.unlink() if damaged is None else path.write_bytes(damaged)
            with pytest.raises(CheckpointCorruptError, match=path.name):
                job.run()
        path.write_bytes(content)
    job.run()
    assert job.column() == list(range(ROWS)) and len(job.calls()) == ROWS


def test_a_run_fails_when_a_later_run_has_taken_over(job):
    class Overtaken(fs.LocalFileSystem):
        def move(self, source, path):
            super().move(source, path)
            if path.endswith("01.record"):
                job.run(delete_checkpoint_on_success=False)

    with pytest.raises(CheckpointError, match="another run"):
        job.run(override_filesystem=Overtaken())
    assert job.column() == list(range(ROWS))


@pytest.mark.long
def test_a_write_begins_while_another_deletes_its_checkpoint_in_the_same_path(job):
    other = job.checkpoint / "write-other"
    other.mkdir(parents=True)
    (other / "manifest").touch()

    class Deleting(fs.LocalFileSystem):
        def open_input_stream(self, path, **options):
            shutil.rmtree(other, ignore_errors=True)
            return super().open_input_stream(path, **options)

    with pytest.raises(CheckpointCorruptError, match="truncated"):
        job.run()
    job.run(override_filesystem=Deleting())
    assert job.column() == list(range(ROWS))


@pytest.mark.parametrize(
    ("ids", "message"),
    [
        ([1, 2, 1], "have the id 1"),
        (["a", "b", "b"], "have the id 'b'"),
        ([1, None, 2], "has nulls"),
        ([0.5, 1.5, 2.5], "its type is double"),
    ],
)
def test_bad_ids_are_an_error_before_any_function_runs(job, ids, message):
    job.add_input("a", ids[:2])
    job.add_input("b", ids[2:])
    with pytest.raises(InvalidCheckpointingConfig, match=message):
        job.run()
    assert not job.calls() and not job.out.exists()


@pytest.mark.parametrize("words", [1, 2])
def test_a_set_of_keys_agrees_with_a_list_also_if_hashes_begin_alike(words):
    draw = np.random.default_rng(0)
    for size in range(40):
        given, asked = (from_bytes(draw.integers(-4, 4, count * words).tobytes(), 8 * words) for count in (size, 100))
        keys = KeySet(np.array_split(given, 3))
        counts = np.array([given.tolist().count(key) for key in asked.tolist()])
        assert np.array_equal(keys.contains(asked), counts > 0) and np.array_equal(
            keys.repeated().contains(asked), counts > 1
        )


def test_what_cannot_resume_is_refused(job):
    ds = job.dataset()
    tolerant = job.dataset()
    tolerant.context.max_errored_blocks = 1
    sources = [
        data.from_items([{"id": 1}]),
        data.read_sql("", dict),
        data.read_parquet(job.folder / "in", shuffle="files"),
    ]
    plans = [
        ds.limit(2),
        ds.random_shuffle(),
        ds.sort("id"),
        ds.repartition(1),
        ds.union(ds),
        ds.with_column("r", random()),
        tolerant,
    ]
    for refused in [*plans, ds.groupby("id").map_groups(len), *map(job.checkpointed, sources)]:
        with pytest.raises(InvalidCheckpointingOperators):
            refused.write_parquet(job.out)
    with pytest.raises(InvalidCheckpointingOperators, match="SQL"):
        ds.write_sql("", dict)
    for write in (
        lambda: job.run(checkpoint_path=job.out / "_checkpoint"),
        lambda: ds.write_parquet(job.folder / "in", mode="overwrite"),
    ):
        with pytest.raises(InvalidCheckpointingConfig, match="outside the destination"):
            write()
    with pytest.raises(InvalidCheckpointingConfig, match="no id column 'weight'"):
        job.run(id_column="weight")
    with pytest.raises(CheckpointError, match="a checkpoint of Ray"):
        job.run(checkpoint_path=job.folder / "in")
    with pytest.raises(TypeError, match="generated_id_column"):
        CheckpointConfig(checkpoint_path="a", generated_id_column="id")
    assert not job.calls() and ds.limit(2).count() == 2


def test_integer_division_in_one_run_and_floats_in_the_next_is_an_error(job):
    def write():
        job.dataset().map(lambda row: {"x": 1 if row["id"] < 4 else 1.0}).with_column(
            "half", col("x") / 2
        ).write_parquet(job.out)

    job.interrupt(write)
    with pytest.raises(TypeError, match="fractions in some blocks and integers"):
        write()


def test_paths_are_ids_and_a_killed_writer_leaves_no_file(job):
    class Texts(data.RowBasedFileDatasink):
        def write_row_to_file(self, row, file):
            file.write(row["bytes"])
            if not (job.folder / "killed").exists():
                (job.folder / "killed").touch()
                os.kill(os.getpid(), signal.SIGKILL)

    for number in range(ROWS):
        (job.folder / f"{number}.txt").write_text(str(number))

    def write():
        source = data.read_binary_files(job.folder / "*.txt", include_paths=True).rename_columns({"path": "id"})
        job.dataset(source=source, id_column="path").write_datasink(Texts(job.out))

    job.interrupt(write)
    write()
    assert [path.read_text() for path in sorted(job.out.iterdir())] == list("012345") and len(job.calls()) == ROWS + 1


def test_min_rows_per_file_holds_after_a_filter_and_an_empty_input_succeeds(job):
    job.checkpointed(data.range(0)).write_parquet(job.out)
    job.checkpointed(data.range(14)).filter(col("id") % 2 == 0).write_parquet(job.out, min_rows_per_file=3)
    assert [pq.read_metadata(path).num_rows for path in sorted(job.out.iterdir())] == [3, 3, 1]


@pytest.mark.long
def test_portions_stay_small_if_a_function_makes_rows_much_larger(job):
    ds = job.checkpointed(data.range(4000))
    ds.context.target_max_block_size = 1 << 20
    large = ds.map(lambda row: {"bytes": bytes(100_000)}).map(lambda row: {"id": len(row["bytes"])}, num_cpus=0.5)
    large.write_parquet(job.out)
    assert len(job.column()) == 4000 and max(stage.held_bytes_max for stage in large._stats.stages) < 2 << 20


@pytest.mark.long
def test_a_write_resumes_on_s3(job):
    with s3_server(job.folder) as address:
        uri = f"s3://{USER}:{SECRET}@bucket/{{}}?endpoint_override={address}&scheme=http&region=us-east-1&allow_bucket_creation=true".format
        s3, _ = fs.FileSystem.from_uri(uri(""))
        s3.create_dir("bucket")
        for folder in "in", "out":
            data.range(ROWS).write_parquet(uri(folder))

        def write():
            job.dataset(source=data.read_parquet(uri("in")), checkpoint_path=uri("checkpoint")).write_parquet(
                uri("out"), mode="overwrite"
            )

        job.interrupt(write)
        write()
        assert (
            data.read_parquet(uri("out")).take_all() == [{"id": id, "weight": 1} for id in range(ROWS)]
            and len(job.calls()) == ROWS
        )
        assert not s3.get_file_info(fs.FileSelector("bucket/checkpoint", allow_not_found=True))


def write_sample(job, name, **config):
    """Is the program that wrote the stored sample, as attempt 1 of the submission "sample".

    Only "complete" was not interrupted.
    """
    filesystem = fs.SubTreeFileSystem(str(job.folder), fs.LocalFileSystem())
    job.add_input("a", list("abcdef"))
    source = None if name == "texts" else data.range(2 if name == "complete" else ROWS)
    ds = job.dataset(source=source, checkpoint_path="checkpoint", override_filesystem=filesystem, **config)
    ds.write_parquet(name, filesystem=filesystem)


@pytest.mark.parametrize("version", [1, 2])
def test_the_stored_sample_of_each_format_resumes(job, monkeypatch, version):
    shutil.copytree(Path(__file__).parent / f"checkpoint_format_{version}", job.folder, dirs_exist_ok=True)
    monkeypatch.setenv("MOBULA_SUBMISSION_UID", "sample")
    for name, ids in {"complete": [0, 1], "integers": list(range(ROWS)), "texts": list("abcdef")}.items():
        write_sample(job, name, checkpoint_version="later")
        job.out = job.folder / name
        assert job.column() == ids
    assert job.calls() == ["4", "5", "e", "f"]
    for path in job.checkpoint.glob("*/*.marker"):
        path.write_bytes(path.read_bytes().replace(b"checkpoint 2\n", b"checkpoint 3\n"))
    with pytest.raises(CheckpointError, match="has format 3"):
        write_sample(job, "complete")


def test_a_checkpoint_is_compared_under_the_rules_that_made_it(job, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("mobula.data._resume.write.RULES", 1)
        job.interrupt()
    with pytest.raises(CheckpointMismatchError, match="weights"):
        job.run(weights=(2,))
    job.run()
    assert job.column() == list(range(ROWS)) and len(job.calls()) == ROWS
