"""ParquetSink writes each batch once. The folder compat/libraries/sources has the tests of the sinks for tables."""

import contextlib
import errno
import os
from itertools import count

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from support.stream_sinks import STREAM, Crash, ExactlyOnce, batch, codes, repeat, rows_of, taken_over

from mobula import data
from mobula._library_api.storage import Store
from mobula.data import streaming
from mobula.data._streaming import file_sink
from mobula.data._streaming.exactly_once import ExactlyOnceSink

pytestmark = pytest.mark.usefixtures("node")


class Folder:
    def __init__(self, path):
        self.path = path

    def sink(self, **options):
        return streaming.ParquetSink(self.path, **options)

    def rows(self):
        return pq.read_table(self.path).to_pylist() if self.path.exists() else []

    def names(self):
        return sorted(str(path.relative_to(self.path)) for path in self.path.rglob("*") if path.is_file())


@pytest.fixture
def destination(tmp_path):
    return Folder(tmp_path / "out")


class TestParquetSink(ExactlyOnce):
    @pytest.mark.parametrize(("number", "later"), [(0, 0), (1, 1)])
    def test_an_old_run_that_has_passed_its_last_check_adds_nothing(self, destination, number, later):
        # A later batch deletes the file that the old run wants to publish.
        with pytest.raises(FileNotFoundError) if later else contextlib.nullcontext():
            super().test_an_old_run_that_has_passed_its_last_check_adds_nothing(destination, number, later)
        assert codes(destination) == ["old"] * number + ["new"] * (1 + later)


@contextlib.contextmanager
def dying_at(step):
    """Fails one operation on the storage and all later ones, so that nothing is cleaned up."""
    steps = count()

    def mortal(function):
        def call(*args, **options):
            if next(steps) >= step:
                raise Crash
            return function(*args, **options)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for owner, names in [(Store, "make_folder move delete_folder"), (file_sink, "sync sync_folders _link")]:
            for name in names.split():
                patch.setattr(owner, name, mortal(getattr(owner, name)))
        yield


def test_a_crash_at_any_step_leaves_all_rows_of_a_batch_or_none_and_no_files_for_long(destination):
    for number in count():
        with contextlib.suppress(Crash):
            with dying_at(number):
                destination.sink().write(rows_of(number, blocks=3), batch(number))
            break
        assert len(codes(destination)) in (number, number + 1)
        repeat(destination.sink(), number, rows_of(number, "new", blocks=2))
    found = codes(destination)
    assert len(found) == number + 1 and found.count("new") >= 4 and found.count("old") >= 3
    assert destination.names() == [f"{STREAM}_{each:012}.parquet" for each in range(number + 1)]


def test_without_hard_links_a_late_attempt_replaces_the_whole_batch(destination, monkeypatch):
    def refuse(source, target):
        raise OSError(errno.EPERM, "no links")

    monkeypatch.setattr(os, "link", refuse)
    late = batch(0, check=lambda: repeat(destination.sink(), 0, rows_of(0, "new", blocks=2)))
    destination.sink().write(rows_of(0), late)
    assert codes(destination) == ["old"]

    monkeypatch.setattr(Store, "rename", lambda *args: False)
    with pytest.raises(streaming.StreamError, match="refuses to rename"):
        destination.sink().write(rows_of(1), batch(1))
    assert codes(destination) == ["old"]


def test_the_file_has_the_given_schema_and_compression(destination):
    schema = pa.schema({"id": pa.int32(), "code": pa.string()})
    destination.sink(schema=schema, compression="zstd").write(rows_of(0), batch(0))
    file = pq.ParquetFile(destination.path / destination.names()[0])
    assert (file.schema_arrow, file.metadata.row_group(0).column(0).compression) == (schema, "ZSTD")
    with pytest.raises(TypeError, match="partition_cols"):
        destination.sink(partition_cols=["code"])


def test_a_write_that_fails_is_not_taken_for_a_bad_block(destination):
    rows = rows_of(0)
    rows.context.max_errored_blocks = -1
    with pytest.raises(ValueError, match="code"):
        destination.sink(schema=pa.schema({"id": pa.int64(), "code": pa.int64()})).write(rows, batch(0))
    assert (codes(destination), rows.context.max_errored_blocks) == ([], -1)


def test_blocks_with_different_columns_give_one_file(destination):
    rows = data.range(4, override_num_blocks=4).map(lambda row: {**row, **({"odd": 1} if row["id"] % 2 else {})})
    destination.sink().write(rows, batch(0))
    assert [row["odd"] for row in destination.rows()] == [None, 1, None, 1] and len(destination.names()) == 1


@pytest.mark.parametrize("error", [FileNotFoundError, streaming.StreamError])
def test_an_error_of_a_run_that_was_taken_over_names_the_takeover(error):
    class Failing(ExactlyOnceSink):
        def _written_id(self, batch):
            return None

        def _publish(self, stored, batch):
            raise error("the files are gone")

    assert not Failing().is_written(batch(0, repeated=True))
    with pytest.raises(error, match="the files are gone"):
        Failing().write(rows_of(0), batch(0))
    with pytest.raises(streaming.StreamTakenOverError):
        Failing().write(rows_of(0), batch(0, check=taken_over))
