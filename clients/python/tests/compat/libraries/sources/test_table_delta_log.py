"""Mobula's tasks write the files of a Delta Lake table themselves. deltalake's own writer is the oracle for the log."""

import datetime
import json
import posixpath
from decimal import Decimal

import deltalake
import pyarrow as pa
import pyarrow.fs
import pyarrow.parquet as pq
import pytest
from table_kinds import Delta, by_id, filled, ids, numbers

from mobula import data
from mobula._library_api.storage import Store
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.sink import TableSink

pytestmark = pytest.mark.usefixtures("node")

TIMES = [datetime.datetime(1969, 12, 31, 23, 59, 59, 999_999), datetime.datetime(2026, 1, 1, 12)]
KEYS = {
    "int8": pa.array([-128, 127], pa.int8()),
    "int16": pa.array([-1, 0], pa.int16()),
    "int32": pa.array([-(2**31), 2**31 - 1], pa.int32()),
    "int64": pa.array([-(2**63), 2**63 - 1]),
    "boolean": pa.array([False, True]),
    "text": pa.array(["a b/c%20=:+", "é😀"]),
    "decimal": pa.array([Decimal("-0.50"), Decimal("1000.00")], pa.decimal128(10, 2)),
    "small decimal": pa.array([Decimal("0E-10"), Decimal("1E-10")], pa.decimal128(38, 10)),
    "date": pa.array([datetime.date(1, 1, 1), datetime.date(9999, 12, 31)]),
    "local time": pa.array(TIMES),
    "instant": pa.array(TIMES, pa.timestamp("us", "UTC")),
    "zoned time": pa.array(TIMES, pa.timestamp("us", "Asia/Tokyo")),
    "milliseconds": pa.array([-1, 1], pa.timestamp("ms", "UTC")),
}
VALUES = KEYS | {
    "float": pa.array([-0.1, 0.1], pa.float32()),
    "double": pa.array([-1e300, 1e-300]),
    "bytes": pa.array([b"\0", b"\xff"]),
    "list": pa.array([[1], []]),
    "struct": pa.array([{"a": 1}, {"a": None}]),
    "map": pa.array([[("a", 1)], []], pa.map_(pa.string(), pa.int64())),
}


def actions(path, kind, version):
    lines = (path / "_delta_log" / f"{version:020}.json").read_text().splitlines()
    return [action[kind] for action in map(json.loads, lines) if kind in action]


def both_write(folder, values, partition_by, mode):
    """Returns the folders of Mobula's table and of deltalake's."""
    rows = numbers(1, 2, 3, key=pa.concat_arrays([values, pa.nulls(1, values.type)]))
    data.from_arrow(rows).write_delta(folder / "ours", partition_by=partition_by, mode=mode)
    deltalake.write_deltalake(folder / "theirs", rows, partition_by=partition_by, mode=mode)
    return folder / "ours", folder / "theirs"


def described(path, version):
    """Returns the parts of a commit that do not depend on the time, on chance or on the encoding of files."""
    table = deltalake.DeltaTable(path)
    added = [
        (add["partitionValues"], posixpath.dirname(add["path"]), add["dataChange"], sorted(add))
        for add in actions(path, "add", version)
    ]
    return {
        "protocol": table.protocol(),
        "schema": json.loads(table.schema().to_json()),
        "partitions": table.metadata().partition_columns,
        "added": sorted(added, key=repr),
        "removed": sorted(repr((r["partitionValues"], r["dataChange"])) for r in actions(path, "remove", version)),
        "files": [pq.ParquetFile(file).schema_arrow.types for file in table.file_uris()],
        "rows": by_id(pa.RecordBatchReader.from_stream(table.scan()).read_all().to_pylist()),
    }


@pytest.mark.parametrize("kind", KEYS)
def test_partitions_are_recorded_as_by_deltalake(kind, tmp_path):
    for version, mode in enumerate(["append", "append", "overwrite"]):
        ours, theirs = both_write(tmp_path, KEYS[kind], ["key"], mode)
        assert described(ours, version) == described(theirs, version)


@pytest.mark.parametrize("kind", VALUES)
def test_statistics_are_those_of_deltalake_or_left_out(kind, tmp_path):
    paths = both_write(tmp_path, VALUES[kind], None, "append")
    assert described(paths[0], 0) == described(paths[1], 0)
    (add,) = actions(paths[0], "add", 0)
    assert add["size"] == (paths[0] / add["path"]).stat().st_size
    ours, theirs = (pa.table(deltalake.DeltaTable(path).get_add_actions(flatten=True)).to_pylist()[0] for path in paths)
    assert (ours["num_records"], ours["min.id"], ours["max.id"], ours["null_count.id"]) == (3, 1, 3, 0)
    for name, value in ours.items():
        if name == "max.key" and isinstance(value, datetime.datetime):  # Mobula rounds up to milliseconds.
            assert datetime.timedelta(0) <= value - theirs[name] <= datetime.timedelta(milliseconds=1)
        elif name == "null_count.key":  # deltalake has none for bytes.
            assert value in (None, 1)
        elif name.startswith(("min.", "max.", "null_count.")):
            assert value in (None, theirs[name]), name


@pytest.mark.parametrize("mode", ["append", "overwrite"])
@pytest.mark.parametrize(
    "protocol",
    [
        {"minWriterVersion": 7, "writerFeatures": ["domainMetadata", "rowTracking"]},
        {"minWriterVersion": 7, "writerFeatures": ["aFeatureOfTheFuture"]},
        {"minWriterVersion": 6},
    ],
)
def test_a_table_that_deltalake_cannot_write_is_refused_before_the_work(protocol, mode, tmp_path):
    table = filled(Delta(tmp_path), numbers(1))
    (table.path / "_delta_log" / f"{2:020}.json").write_text(
        json.dumps({"protocol": {"minReaderVersion": 1} | protocol})
    )
    with pytest.raises(deltalake.exceptions.DeltaError, match="Unsupported table features"):
        table.write(data.range(1).map(lambda row: 1 / 0), mode=mode)


def test_an_overwrite_of_a_table_that_only_grows_is_refused_before_the_work(tmp_path):
    table = Delta(tmp_path)
    table.create(numbers().schema, configuration={"delta.appendOnly": "true"})
    table.append(numbers(1))
    with pytest.raises(Exception, match=r"(?i)append.only"):
        table.write(data.range(1).map(lambda row: 1 / 0), mode="overwrite")


def test_a_file_uri_names_a_new_table(tmp_path):
    uri = (tmp_path / "new sales").as_uri()
    data.from_arrow(numbers(1, 2, day=[1, 2])).write_delta(uri, partition_by=["day"])
    rows = data.read_delta(uri)
    assert ids(rows.take_all()) == ids(data.read_delta(tmp_path / "new sales").take_all()) == [1, 2]
    data.from_arrow(numbers(3, day=[1])).write_delta(uri)
    with pytest.raises(Exception, match="conflict"):
        rows.write_delta(tmp_path / "new sales", mode="overwrite")


def test_vacuum_deletes_the_temporary_files_of_a_failed_write(tmp_path, monkeypatch):
    table = filled(Delta(tmp_path), numbers(1))
    before = set(table.path.rglob("*.parquet"))
    monkeypatch.setattr(TableSink, "on_write_complete", lambda *arguments: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        table.write(data.from_arrow(numbers(2, new=[1])))
    assert set(table.path.rglob("*.parquet")) > before
    table.open().vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
    assert set(table.path.rglob("*.parquet")) == before


def test_an_empty_partition_is_also_refused_if_the_rows_are_copied(tmp_path):
    table = Delta(tmp_path)
    table.create(numbers(1, kind=["a"]).schema, ["kind"])
    with pytest.raises(ValueError, match="a text that is not empty"):
        table.write(data.from_arrow(numbers(1, kind=[""], new=[1])))
    assert table.version() == 0


class Unreliable(pa.fs.FileSystemHandler):
    """A local folder in which the first attempt to open each file fails, as in a bucket that is overloaded."""

    def __init__(self):
        self.local, self.opened = pa.fs.LocalFileSystem(), set()

    def _fail_once(self, *attempt):
        if attempt not in self.opened:
            self.opened.add(attempt)
            raise OSError("AWS Error SLOW_DOWN")

    def get_type_name(self):
        return "unreliable"

    def open_input_file(self, path):
        self._fail_once("read", path)
        return self.local.open_input_file(path)

    def open_output_stream(self, path, metadata):
        self._fail_once("write", path)
        return self.local.open_output_stream(path)

    def create_dir(self, path, recursive):
        self.local.create_dir(path)


def test_files_are_opened_with_retries_and_buckets_get_no_folders(tmp_path, monkeypatch):
    monkeypatch.setattr(Unreliable, "__abstractmethods__", frozenset())
    folder = DeltaFolder.of(str(tmp_path), None, pa.fs.PyFileSystem(Unreliable()))
    with folder.create("day=1/a") as stream:
        stream.write(b"rows")
    with folder.open("day=1/a") as stream:
        assert stream.read() == b"rows"
    monkeypatch.setattr(Store, "service", "gcs")
    with pytest.raises(FileNotFoundError), folder.create("day=2/a"):
        pass
