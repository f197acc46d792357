"""What the libraries promise on every kind of storage.

The slow cases run on real servers, behind a proxy that injects faults.
"""

import contextlib
import gzip
import io
import os
import signal
import subprocess
import sys
import time
import zipfile
import zlib
from functools import partial
from pathlib import Path

import cloudpickle
import psutil
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import fs
from support.eventually import eventually
from support.s3 import SECRET

import mobula
from mobula import data, train, tune
from mobula._library_api import whole_files
from mobula._storage.store import Store, at_once
from mobula.air._location import locate
from mobula.data.checkpoint import CheckpointConfig
from mobula.data.expressions import col, download
from mobula.exceptions import RuntimeEnvSetupError

pytestmark = pytest.mark.usefixtures("node")

SEED = int(os.environ.get("MOBULA_STORAGE_SEED", "1"))
SERVERS = ("s3", "s3fs", "azure", "gcs")
KEYS = ("run#2", "my data", "münchen", "run?2", "100%", "a+b&c=d", "run[1]", "run*")


def on(*kinds, quick=()):
    cases = [
        pytest.param(kind, marks=[] if kind in quick else pytest.mark.long)
        for kind in kinds or ("local", "flat", *SERVERS)
    ]
    return pytest.mark.parametrize("bucket", cases, indirect=True)


@pytest.fixture
def faulty(bucket, request):
    """The bucket, of whose requests one in twenty gets a fault."""
    if bucket.proxy:
        bucket.proxy.configure(SEED + zlib.crc32(request.node.name.encode()), rate=0.05)
    yield bucket
    if bucket.proxy:
        print(f"seed {SEED}: {bucket.proxy.requests()} requests, faults {bucket.proxy.faults()}")


def ids(bucket, key, read=data.read_parquet):
    return sorted(row["id"] for row in read(bucket.path(key), filesystem=bucket.given).take_all())


def sparse(row):
    return {**row, "note": "late" if row["id"] >= 20 else None}


def run_config(bucket, name="run", **options):
    return train.RunConfig(
        name=name, storage_path=bucket.path("runs"), storage_filesystem=bucket.given, verbose=0, **options
    )


def count_to(last, pause=lambda step: None):
    """Reports each step with a checkpoint, and returns the step from which it has resumed."""
    first = resumed.to_dict()["step"] if (resumed := train.get_checkpoint()) else 0
    for step in range(first + 1, last + 1):
        train.report({"step": step}, train.Checkpoint.from_dict({"step": step}))
        pause(step)
    return first


@on(quick=("local", "flat", "s3"))
def test_any_key_names_its_own_files(bucket):
    for key in ("run", "run1", *KEYS):
        bucket.put(f"{key}/old.txt", key.encode())
    texts = data.read_text(
        [bucket.path(f"{key}/old.txt") for key in KEYS], filesystem=bucket.given, override_num_blocks=1
    )
    assert [row["text"] for row in texts.take_all()] == list(KEYS)
    rows = data.from_items([bucket.path(f"{key}/old.txt") for key in KEYS], override_num_blocks=1)
    assert [
        row["b"].decode() for row in rows.with_column("b", download("item", filesystem=bucket.given)).take_all()
    ] == list(KEYS)
    for key in KEYS:
        data.range(1).write_json(bucket.path(key), filesystem=bucket.given, mode="overwrite")
    assert sorted(key.partition("/")[0] for key in bucket.keys() if key.endswith(".json")) == sorted(KEYS)
    for key in KEYS:
        place = locate(f"{bucket.root}/{key}" if bucket.store.is_local else bucket.path(key), bucket.given)
        (place / "state").write(b"new")
        assert (place / "state").read() == b"new" and len(place.entries()) == 2
        place.delete()
    assert bucket.keys() == ["run/old.txt", "run1/old.txt"]


@on(quick=("flat",))
def test_a_write_has_each_row_once(faulty):
    rows = data.range(40, override_num_blocks=4).map(sparse)
    rows.write_parquet(faulty.path("sparse"), filesystem=faulty.given)
    names = data.datasource.FilenameProvider("named", "csv.gz")
    for _ in range(2):
        options = {"filename_provider": names, "mode": "overwrite", "arrow_open_stream_args": {"compression": "gzip"}}
        rows.write_csv(faulty.path("named"), filesystem=faulty.given, **options)
    assert ids(faulty, "sparse") == ids(faulty, "named", data.read_csv) == list(range(40))
    assert len(faulty.keys()) == 8 and all(
        key.startswith("named/named_") or key.endswith(".parquet") for key in faulty.keys()
    )


@on(quick=("flat",))
def test_a_write_has_each_row_once_after_its_worker_is_killed(faulty, tmp_path):
    class Dying(data.RowBasedFileDatasink):
        def write_row_to_file(self, row, file):
            file.write(b'{"id": %d}\n' % row["id"])
            if row["id"] == 2 and not (tmp_path / "killed").exists():
                (tmp_path / "killed").touch()
                self._store.upload(
                    lambda: io.BytesIO(b'{"id": 0}\n'), f"{self._target}/{self._id}_only_in_this_attempt.json"
                )
                os.kill(os.getpid(), signal.SIGKILL)

    data.range(4, override_num_blocks=1).write_datasink(
        Dying(faulty.path("out"), file_format="json", filesystem=faulty.given)
    )
    assert ids(faulty, "out", data.read_json) == [0, 1, 2, 3]


@on(*SERVERS)
def test_large_files_arrive_whole(faulty):
    content = os.urandom(24 << 20)
    faulty.put("large.bin.gz", gzip.compress(content, 0))
    assert data.read_binary_files(faulty.path("large.bin.gz"), filesystem=faulty.given).take_all() == [
        {"bytes": content}
    ]
    pq.write_table(pa.table({"id": range(200_000)}), file := io.BytesIO(), row_group_size=5000)
    faulty.put("large.parquet", file.getvalue())
    assert ids(faulty, "large.parquet") == list(range(200_000))


def killed_at_mark(program, folder):
    """Runs a function in a driver with a node of its own, and kills all of their processes when the file "mark"
    appears.
    """
    (folder / "program").write_bytes(cloudpickle.dumps(program))
    code = "import mobula, pickle; mobula.init(num_cpus=2); pickle.load(open('program', 'rb'))()"
    variables = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join(map(str, [Path(__file__).parent, Path(__file__).parents[2]])),
    }
    with subprocess.Popen([sys.executable, "-c", code], cwd=folder, env=variables) as driver:
        try:
            eventually(lambda: (folder / "mark").exists() or driver.poll() is not None, "the mark", seconds=240)
            assert driver.poll() is None
            for process in [psutil.Process(driver.pid), *psutil.Process(driver.pid).children(recursive=True)]:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
        finally:
            driver.kill()


def mark_and_wait(folder):
    (folder / "mark").touch()
    time.sleep(300)


def checkpointed_write(output, checkpoint, filesystem, folder):
    def convert(row):
        with open(folder / "calls", "a") as calls:
            calls.write("x")
        if row["id"] == 39 and not (folder / "mark").exists():
            eventually(
                lambda: any(name.endswith(".record") for name in locate(checkpoint, filesystem).walk()),
                "a commit",
                seconds=200,
                pause=0.2,
            )
            mark_and_wait(folder)
        return sparse(row)

    rows = data.range(40).map(convert)
    rows.context.checkpoint_config = CheckpointConfig(
        "id", checkpoint, override_filesystem=filesystem, checkpoint_version=os.getpid()
    )
    rows.write_parquet(output, filesystem=filesystem)


@on()
def test_a_write_resumes_after_its_driver_is_killed(faulty, tmp_path):
    write = partial(checkpointed_write, faulty.path("out"), faulty.path("checkpoint"), faulty.given, tmp_path)
    killed_at_mark(write, tmp_path)
    (tmp_path / "calls").unlink()
    write()
    assert ids(faulty, "out") == list(range(40)) and len((tmp_path / "calls").read_text()) < 40
    assert all(key.startswith("out/") for key in faulty.keys())


@on()
def test_a_training_resumes_after_its_driver_is_killed(faulty, tmp_path):
    def pause(step):
        if step == 3:  # The driver has stored the report before this one.
            mark_and_wait(tmp_path)

    config = run_config(faulty, checkpoint_config=train.CheckpointConfig(num_to_keep=1))
    killed_at_mark(lambda: train.DataParallelTrainer(lambda: count_to(5, pause), run_config=config).fit(), tmp_path)
    result = train.DataParallelTrainer(lambda: count_to(5), run_config=config).fit()
    assert result.return_value == 3 and result.checkpoint.to_dict() == {"step": 5}


@on("flat", "azure", quick=("flat",))
def test_a_training_resumes_if_a_kill_has_emptied_its_files(bucket):
    train.DataParallelTrainer(lambda: count_to(2), run_config=run_config(bucket)).fit()
    for name in "checkpoint_manager_snapshot.json", "result.json":
        bucket.put(f"runs/run/{name}", b"")
    result = train.DataParallelTrainer(lambda: count_to(3), run_config=run_config(bucket)).fit()
    assert result.return_value == 2 and list(result.metrics_dataframe["step"]) == [1, 2, 3]


@on(quick=("flat",))
def test_an_experiment_starts_and_is_restored(faulty, tmp_path):
    def trial(config):
        if not count_to(3 if (tmp_path / "repaired").exists() else 2):
            raise KeyError("broken")

    assert tune.Tuner(trial, run_config=run_config(faulty)).fit().errors
    (tmp_path / "repaired").touch()
    (result,) = tune.Tuner.restore(
        faulty.path("runs/run"), trial, resume_errored=True, storage_filesystem=faulty.given
    ).fit()
    assert list(result.metrics_dataframe["step"]) == [1, 2, 3] and result.checkpoint.to_dict() == {"step": 3}


@on(quick=("flat",))
def test_a_checkpoint_keeps_its_empty_folders_and_its_metadata(faulty, tmp_path):
    (tmp_path / "source/empty").mkdir(parents=True)
    checkpoint = train.Checkpoint(faulty.path("saved"), faulty.given)
    locate(tmp_path / "source").copy_to(checkpoint.location)
    checkpoint.set_metadata({"a": 1})
    with checkpoint.as_directory() as directory:
        assert sorted(os.listdir(directory)) == [".metadata.json", "empty"] and not os.listdir(f"{directory}/empty")


@on(quick=("local", "flat", "s3"))
def test_a_small_file_is_replaced_and_deleted(bucket):
    path = f"{bucket.root}/state"
    for content in b"first", b"", b"third", b"fourth":
        whole_files.write(bucket.store, path, content)
        assert whole_files.read(bucket.store, path) == content
    whole_files.delete(bucket.store, path)
    assert not bucket.keys()


@on("s3", "azure", quick=("s3",))
def test_throttling_outlasts_the_attempts_of_the_client(bucket):
    upload = "POST" if bucket.template else "PUT"
    bucket.put("in.txt", b"text")
    for method, part in ("GET", "in.txt"), (upload, "/out/"), (upload, "snapshot.json"):
        bucket.proxy.throttle(method, part)
    data.read_text(bucket.path("in.txt"), filesystem=bucket.given).write_json(
        bucket.path("out"), filesystem=bucket.given
    )
    assert data.read_json(bucket.path("out"), filesystem=bucket.given).take_all() == [{"text": "text"}]
    train.DataParallelTrainer(lambda: count_to(1), run_config=run_config(bucket)).fit()
    assert bucket.proxy.faults()["throttle"] == 12


@on("s3", quick=("s3",))
def test_a_working_dir_is_fetched_from_a_bucket(bucket):
    with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
        archive.writestr("project/answer.txt", "42")
    bucket.put("code #1.zip", content.getvalue())
    bucket.proxy.throttle("GET", "code")
    read = mobula.remote(lambda: Path("answer.txt").read_text())
    assert mobula.get(read.options(runtime_env={"working_dir": bucket.path("code #1.zip")}).remote()) == "42"
    with pytest.raises(RuntimeEnvSetupError, match=r"absent\.zip") as caught:
        mobula.get(read.options(runtime_env={"working_dir": bucket.path("absent.zip")}).remote())
    assert SECRET not in str(caught.value)


@on("s3")
@pytest.mark.parametrize(
    "layout", ["table/{}.parquet", "table/day={}/part.parquet"], ids=["one folder", "a folder each"]
)
def test_a_read_of_2000_listed_objects_starts_within_five_seconds(bucket, layout):
    pq.write_table(pa.table({"id": [1]}), file := io.BytesIO())
    keys = list(map(layout.format, range(2000)))
    at_once(lambda key: bucket.put(key, file.getvalue()), keys)
    data.read_parquet(bucket.path(keys[0])).take(1)  # This starts a worker, which imports Arrow.
    # A run over all columns of Parquet files must fetch every footer first.
    for read, options in (data.read_binary_files, {}), (data.read_parquet, {"columns": ["id"]}):
        bucket.proxy.configure(delay_s=0.03)
        began = time.monotonic()
        rows = read([bucket.path(key) for key in keys], **options)
        requests = bucket.proxy.requests()
        assert len(rows.take(1)) == 1
        seconds = time.monotonic() - began
        print(f"{read.__name__}: {requests} requests before the first task, and the first row after {seconds:.1f} s")
        assert requests < 64 and seconds < 5
    bucket.proxy.configure()
    assert rows.count() == 2000


@on(quick=("local", "flat"))
def test_an_empty_object_is_read_as_a_file(bucket):
    bucket.put("empty", b"")
    assert [
        row["bytes"] for row in data.read_binary_files(bucket.path("empty"), filesystem=bucket.given).take_all()
    ] == [b""]


def files_in(directory):
    return {
        str(file.relative_to(directory)): file.read_bytes() for file in Path(directory).rglob("*") if file.is_file()
    }


@on(quick=("flat",))
def test_a_checkpoint_that_another_tool_has_uploaded_has_its_folders(bucket):
    files = {"config.json": b"{}", "tokenizer/vocab.txt": b"a", "unet/blocks/0/weights": b"w", "unet/empty": b""}
    for key, content in files.items():
        bucket.put_as_another_tool(f"model/{key}", content)
    checkpoint = train.Checkpoint(bucket.path("model"), bucket.given)
    with checkpoint.as_directory() as directory:
        assert files_in(directory) == files
    assert checkpoint.location.entries() == {"config.json": 2, "tokenizer": None, "unet": None}
    checkpoint.location.delete()
    assert not bucket.keys() and not checkpoint.location.is_dir()


@on()
def test_a_training_continues_after_another_tool_has_copied_it(bucket, tmp_path):
    local = train.RunConfig(name="run", storage_path=str(tmp_path / "here"), verbose=0)
    train.DataParallelTrainer(lambda: count_to(2), run_config=local).fit()
    for key, content in files_in(tmp_path / "here").items():
        bucket.put_as_another_tool(f"runs/{key}", content)
    assert train.DataParallelTrainer(lambda: count_to(3), run_config=run_config(bucket)).fit().return_value == 2


# MinIO and Azurite hide the keys below an object, or refuse them.
@on("flat", "gcs", quick=("flat",))
def test_an_empty_object_with_the_name_of_a_folder_marks_that_folder(bucket):
    for key, content in {"top": b"", "top/model": b"", "top/model/w.txt": b"w", "top/empty": b""}.items():
        bucket.put_as_another_tool(key, content)
    checkpoint = train.Checkpoint(bucket.path("top"), bucket.given)
    assert checkpoint.location.is_dir() and not checkpoint.location.is_file()
    with checkpoint.as_directory() as directory:
        assert files_in(directory) == {"empty": b"", "model/w.txt": b"w"}
    assert data.read_binary_files(bucket.path("top"), filesystem=bucket.given).count() == 2
    data.range(2).write_parquet(bucket.path("top/model"), filesystem=bucket.given)
    assert ids(bucket, "top/model") == [0, 1]
    checkpoint.location.delete()
    assert not bucket.keys()


@on("flat", "gcs", quick=("flat",))
@pytest.mark.parametrize(("key", "words"), [("top/a/b", "both a file and a folder"), ("top//b", "contain '//'")])
def test_a_checkpoint_whose_keys_no_directory_can_hold_is_refused(bucket, tmp_path, key, words):
    bucket.put_as_another_tool("top/a", b"1")
    bucket.put_as_another_tool(key, b"2")
    with pytest.raises(OSError, match=words):
        train.Checkpoint(bucket.path("top"), bucket.given).to_directory(tmp_path / "copy")
    assert data.read_binary_files(bucket.path("top"), filesystem=bucket.given).count() == 2


@on("gcs")
def test_a_role_that_may_not_read_the_bucket_can_write_its_objects(bucket):
    bucket.proxy.deny(f"/storage/v1/b/{bucket.root}")
    with pytest.raises(OSError, match="PERMISSION_DENIED"):
        bucket.filesystem.create_dir(f"{bucket.root}/out")
    data.range(4).with_column("odd", col("id") % 2).write_parquet(bucket.path("out"), partition_cols=["odd"])
    assert ids(bucket, "out") == [0, 1, 2, 3]
    assert train.DataParallelTrainer(lambda: count_to(1), run_config=run_config(bucket)).fit().checkpoint


@on("gcs")
def test_a_read_outlasts_the_retries_of_the_client_for_gcs(bucket):
    pq.write_table(pa.table({"id": [1]}), file := io.BytesIO())
    bucket.put("a.parquet", file.getvalue())
    impatient, path = fs.FileSystem.from_uri(bucket.path("a.parquet") + "&retry_limit_seconds=1")
    store = Store(impatient)

    def read():
        with store.open_once(path, seekable=True) as stream:
            if not bucket.proxy.faults():  # The file's size is known, so only the requests for its content fail.
                bucket.proxy.throttle("GET", "a.parquet")
            return pq.ParquetFile(stream).read()

    assert store.retry(read, path)["id"].to_pylist() == [1]


@on("gcs")
def test_a_write_creates_a_missing_bucket(bucket):
    uri = bucket.path("out").replace(bucket.root, f"{bucket.root}-new")
    data.range(2).write_parquet(uri)
    assert data.read_parquet(uri).count() == 2
