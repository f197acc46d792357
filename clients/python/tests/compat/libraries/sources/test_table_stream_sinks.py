"""DeltaSink and IcebergSink write each batch of a stream once, also after the table's maintenance."""

import datetime
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pyarrow as pa
import pytest
from pyiceberg.exceptions import NoSuchTableError
from pyiceberg.table.update.snapshot import _FastAppendFiles
from support import s3
from support.stream_sinks import STREAM, Crash, ExactlyOnce, batch, codes, crash, repeat, rows_of
from table_kinds import Delta, Iceberg

from mobula import data
from mobula.data import streaming
from mobula.data._io.table_formats.delta_writing import DeltaTransaction
from mobula.data._io.table_formats.iceberg_writing import IcebergTransaction

pytestmark = pytest.mark.usefixtures("node")

SCHEMA = pa.schema({"id": pa.int64(), "code": pa.string()})
NAME = f"mobula.stream.{STREAM}"


class NewDelta(Delta):
    """A table that the first batch creates."""

    COMMIT = DeltaTransaction, "_attempt"

    def sink(self, **options):
        return streaming.DeltaSink(self.path, **options)

    def rows(self):
        return super().rows() if (self.path / "_delta_log").exists() else []

    def maintain(self):
        self.open().optimize.compact()
        self.open().alter.set_table_properties({"delta.logRetentionDuration": "interval 0 seconds"})
        self.open().create_checkpoint()
        self.open().cleanup_metadata()
        self.open().vacuum(0, dry_run=False, enforce_retention_duration=False)
        assert len(list(self.path.glob("_delta_log/*.json"))) <= 3

    def stored_id(self):
        return self.open().transaction_version(NAME)


class ConstrainedDelta(NewDelta):
    """A table whose rows go through deltalake's own writer."""

    def __init__(self, folder):
        super().__init__(folder)
        self.create(SCHEMA)
        self.open().alter.add_constraint({"natural": "id >= 0"})


class EmptyIceberg(Iceberg):
    COMMIT = IcebergTransaction, "_send"

    def __init__(self, folder):
        super().__init__(folder)
        self.create(SCHEMA)

    def sink(self):
        return streaming.IcebergSink("shop.sales", self.catalog_kwargs)

    def maintain(self):
        self.open().overwrite(self.open().scan().to_arrow())
        self.open().maintenance.expire_snapshots().older_than(datetime.datetime.now(datetime.UTC)).commit()
        assert [each.summary.get(NAME) for each in self.open().snapshots()] == [None]

    def stored_id(self):
        return int(self.open().properties[NAME])


@pytest.fixture(params=[NewDelta, ConstrainedDelta, EmptyIceberg])
def destination(request, tmp_path):
    return request.param(tmp_path)


class TestTableSinks(ExactlyOnce):
    pass


def test_a_crash_right_after_the_commit_does_not_repeat_the_batch(destination, monkeypatch):
    commit = getattr(*destination.COMMIT)

    def commit_and_die(*args):
        commit(*args)
        raise Crash

    with monkeypatch.context() as patch, pytest.raises(Crash):
        patch.setattr(*destination.COMMIT, commit_and_die)
        destination.sink().write(rows_of(0, blocks=3), batch(0))
    repeat(destination.sink(), 0, rows_of(0, "new"))
    assert (codes(destination), destination.stored_id()) == (["old"], 0)


def test_compaction_and_expiry_keep_the_id_of_the_last_batch(destination):
    for number in range(4):
        destination.sink().write(rows_of(number), batch(number))
    destination.maintain()
    repeat(destination.sink(), 3, rows_of(3, "new"))
    assert (codes(destination), destination.stored_id()) == (["old"] * 4, 3)


def test_a_batch_commits_after_the_commit_of_another_writer(destination):
    others = [rows_of(1, "other")]
    destination.sink().write(rows_of(0), batch(0))
    destination.sink().write(rows_of(2), batch(1, check=lambda: destination.write(others.pop()) if others else None))
    assert (codes(destination), destination.stored_id()) == (["old", "other", "old"], 1)


def test_streams_that_share_an_iceberg_sink_keep_each_others_commits(tmp_path, monkeypatch):
    table = EmptyIceberg(tmp_path)
    sink = table.sink()
    sink.write(rows_of(0), batch(0))
    others = [rows_of(1, "other")]
    append = _FastAppendFiles.append_data_file

    def let_the_other_stream_commit_first(snapshot, file):
        if others:
            sink.write(others.pop(), replace(batch(0), stream_id="other"))
        return append(snapshot, file)

    monkeypatch.setattr(_FastAppendFiles, "append_data_file", let_the_other_stream_commit_first)
    sink.write(rows_of(2), batch(1))
    assert codes(table) == ["old", "other", "old"]


def test_small_blocks_share_a_file_and_changed_code_may_add_a_column(destination):
    destination.sink().write(rows_of(0, blocks=6), batch(0))
    assert len(list(destination.path.rglob("*.parquet"))) == 1
    destination.sink().write(rows_of(1).map(lambda row: {**row, "score": 0.5}), batch(1))
    assert {row["score"] for row in destination.rows()} == {None, 0.5}
    assert destination.sink().is_written(batch(1, repeated=True))


def test_the_options_of_a_delta_table_apply(tmp_path):
    table = NewDelta(tmp_path)
    sink = table.sink(partition_by=["code"], schema_mode="error")
    sink.write(rows_of(0), batch(0))
    assert table.open().metadata().partition_columns == ["code"]
    with pytest.raises(ValueError, match="lacks columns"):
        sink.write(rows_of(1).map(lambda row: {**row, "score": 0.5}), batch(1))
    with pytest.raises(TypeError, match="mode"):
        table.sink(mode="overwrite")


def test_a_delta_table_must_lie_outside_the_source_and_lack_the_next_batch(tmp_path):
    sink = NewDelta(tmp_path).sink()
    [(_, example)] = sink._example_files()
    assert example.startswith(str(tmp_path))
    with pytest.raises(ValueError, match="its own output"):
        streaming.Stream(data.read_new_files(tmp_path, data.read_parquet), sink, tmp_path / "_position")
    sink.write(rows_of(0), batch(0))
    sink._check_unused(batch(1))
    with pytest.raises(streaming.StreamMismatchError, match="old copy"):
        sink._check_unused(batch(0))


@pytest.mark.parametrize("ending", ["parquet", "json", "avro"])
def test_an_iceberg_table_must_lie_outside_the_source(tmp_path, ending):
    sink = EmptyIceberg(tmp_path).sink()
    with pytest.raises(ValueError, match="its own output"):
        streaming.Stream(data.read_new_files(tmp_path, data.read_text, file_extensions=ending), sink, tmp_path)
    streaming.Stream(data.read_new_files(tmp_path, data.read_text, file_extensions="txt"), sink, tmp_path)


@pytest.mark.parametrize("kind", ["delta", "iceberg"])
def test_a_table_in_a_bucket_must_lie_outside_the_source(tmp_path, kind):
    if kind == "delta":
        sink = streaming.DeltaSink("s3://lake/in/table")
    else:
        table = EmptyIceberg(tmp_path)
        table.open().transaction().set_properties({"write.data.path": "s3a://lake/in/table"}).commit_transaction()
        sink = table.sink()
    with s3.s3_server(tmp_path) as address:
        keys = {"access_key": s3.USER, "secret_key": s3.SECRET, "region": "us-east-1"}
        store = pa.fs.S3FileSystem(**keys, endpoint_override=f"http://{address}")
        with pytest.raises(ValueError, match="its own output"):
            streaming.Stream(data.read_new_files("lake/in", data.read_text, filesystem=store), sink, tmp_path)
        streaming.Stream(data.read_new_files("lake/inbox", data.read_text, filesystem=store), sink, tmp_path)


def test_a_missing_iceberg_table_is_refused_before_the_stream_starts(tmp_path):
    with pytest.raises(NoSuchTableError, match="IcebergSink needs an existing table"):
        streaming.IcebergSink("shop.sales", Iceberg(tmp_path).catalog_kwargs)


def test_the_sinks_hand_on_the_options_of_their_tasks(tmp_path):
    for sink in [
        partial(streaming.ParquetSink, tmp_path / "files"),
        partial(streaming.DeltaSink, tmp_path / "delta"),
        partial(streaming.IcebergSink, "shop.sales", catalog_kwargs=EmptyIceberg(tmp_path).catalog_kwargs),
    ]:
        with pytest.raises(ValueError, match="which no node of the cluster has"):
            sink(resources={"absent": 1}).write(rows_of(0), batch(0))


@pytest.mark.parametrize("kind", ["files", "delta", "delta with a file system"])
def test_a_bucket_has_each_batch_once_after_a_crash_and_a_race(kind, tmp_path):
    with s3.s3_server(tmp_path) as address:
        keys = {"access_key": s3.USER, "secret_key": s3.SECRET, "region": "us-east-1"}
        store = pa.fs.S3FileSystem(**keys, endpoint_override=f"http://{address}", allow_bucket_creation=True)
        store.create_dir("lake")
        options = {
            "aws_access_key_id": s3.USER,
            "aws_secret_access_key": s3.SECRET,
            "aws_endpoint": f"http://{address}",
            "aws_region": "us-east-1",
            "allow_http": "true",
        }
        if kind == "files":
            sink = streaming.ParquetSink("lake/out", filesystem=store)
            read = partial(data.read_parquet, "lake/out", filesystem=store)
        else:
            filesystem = None if kind == "delta" else store
            sink = streaming.DeltaSink("s3://lake/out", storage_options=options, filesystem=filesystem)
            read = partial(data.read_delta, "s3://lake/out", storage_options=options)
        with pytest.raises(Crash):
            sink.write(rows_of(0, blocks=3), batch(0, check=crash))
        repeat(sink, 0, rows_of(0, "new"))
        sink.write(rows_of(1), batch(1, check=lambda: repeat(sink, 1, rows_of(1, "new", blocks=2))))
        assert codes(SimpleNamespace(rows=read().take_all)) == ["new", "old" if kind == "files" else "new"]
