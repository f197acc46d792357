"""The parts of the storage layer, without a server."""

import errno
import fcntl
import io
import itertools
import os
import shutil
import sys
import tempfile
from functools import partial

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from buckets import Flat, flat_bucket
from pyarrow import fs

from mobula import data, train
from mobula._library_api import disk, whole_files
from mobula._storage import retries
from mobula._storage.store import Store
from mobula._storage.uris import Resolver, Uri, redact
from mobula.data._io import encoders
from mobula.data._io.parquet_batches import RowGroups
from mobula.data._io.paths import File, Places, find
from mobula.data._io.sink import FileSink
from mobula.data.checkpoint import CheckpointConfig

BUSY = "AWS Error SLOW_DOWN during GetObject operation"
OFFLINE = "region=us-east-1&endpoint_override=127.0.0.1:1"


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(retries, "PAUSES_S", [0] * len(retries.PAUSES_S))


class Killed(BaseException):
    """Stops an operation without a retry."""


@pytest.mark.parametrize(
    ("text", "path", "options"),
    [
        ("s3://b/run#2", "b/run#2", ""),
        ("s3://b/run?2", "b/run?2", ""),
        ("s3://b/why?/x=1?region=r&scheme=http", "b/why?/x=1", "region=r&scheme=http"),
        ("s3://u:p@b/my%20data", "b/my data", ""),
        ("gs://b/top10%files", "b/top10%files", ""),
        ("abfss://box@account.dfs.core.windows.net/a b", "box/a b", ""),
        ("file:///data/a?b=c", "/data/a?b=c", ""),
    ],
)
def test_a_uri_has_any_key(text, path, options):
    assert (Uri.parse(text).path, Uri.parse(text).options) == (path, options)


def test_the_uris_of_a_bucket_share_a_client():
    resolver = Resolver()
    (first, path), (second, _) = (resolver.resolve(f"s3://u:p@b/{key}?{OFFLINE}") for key in ("a#1/", "b"))
    assert first is second and path == "b/a#1"
    assert resolver.resolve(f"s3://anonymous@b/a?{OFFLINE}")[0].__reduce__()[1][0]["anonymous"]
    assert data.Partitioning("dir", f"s3://u:p@b/a%20b?{OFFLINE}", ["k"]).parse("b/a b/1/x") == {"k": "1"}


@pytest.mark.parametrize(
    "text",
    [f"s3://user:secret@b/a?wrong=1&{OFFLINE}", f"s3://user:secret/secret@b/a?{OFFLINE}", "other://user:secret@b/a#1"],
)
def test_an_invalid_uri_is_refused_without_its_password(text):
    with pytest.raises(ValueError, match=r"\*\*\*@b/a") as caught:
        Resolver().resolve(text)
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize("text", ["s3://user:secret@b/a", "gs://b/a?signature=secret"])
def test_a_uri_with_settings_is_refused_beside_a_file_system(tmp_path, text):
    with pytest.raises(ValueError, match="give the path within it") as caught:
        data.read_csv(text, filesystem=flat_bucket(tmp_path).filesystem)
    assert "secret" not in str(caught.value)


def test_a_denied_request_says_once_where_credentials_are_needed():
    def denied():
        raise OSError("AWS Error ACCESS_DENIED during HeadObject operation: No response body.")

    with pytest.raises(OSError, match="Each node needs its own") as caught:
        retries.retry(lambda: retries.retry(denied, "b/a"), "b/a")
    assert len(caught.value.__notes__) == 1


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("https://ann:p@ss@host/a.zip?sig=x: refused", "https://***@host/a.zip?***: refused"),
        ("git+https://token@host/repo@v1", "git+https://***@host/repo@v1"),
        ("http://host:80/a@b", "http://host:80/a@b"),
        ("s3://id:/secret@b/a", "s3://***@b/a"),
        ("s3://id:7/secret@b/a", "s3://***@b/a"),
        ("abfss://box@account.dfs.core.windows.net/a", "abfss://box@account.dfs.core.windows.net/a"),
    ],
)
def test_logins_and_queries_are_hidden(text, shown):
    assert redact(text) == shown


@pytest.mark.parametrize("password", ["/secret", "7/secret", "secret/a"])
@pytest.mark.parametrize("filesystem", [None, fs.LocalFileSystem()])
def test_a_password_with_a_slash_is_refused_and_hidden(password, filesystem):
    with pytest.raises(ValueError, match="password") as raised:
        Places(filesystem).resolve(f"s3://id:{password}@b/a")
    assert "secret" not in str(raised.value)


def test_a_write_does_not_miss_a_partition_whose_name_has_an_escape(tmp_path):
    (tmp_path / "k=New%20York").mkdir()
    with pytest.raises(ValueError, match="%25"):
        Places(None).resolve_target(f"file://{tmp_path}/k=New%20York")
    assert Places(None).resolve_target(f"file://{tmp_path}/k=New%2520York")[1] == f"{tmp_path}/k=New%20York"
    assert Places(None).resolve_target(f"file://{tmp_path}/my%20data")[1] == f"{tmp_path}/my data"


def test_an_upload_whose_source_fails_leaves_no_partial_file(tmp_path):
    class Failing(io.BytesIO):
        def read(self, _):
            if self.tell():
                raise OSError("the disk has failed")
            return super().read(3)

    bucket = flat_bucket(tmp_path)
    with pytest.raises(OSError, match="the disk has failed"):
        bucket.store.upload(lambda: Failing(b"content"), bucket.path("a"))
    assert not bucket.keys()


@pytest.mark.parametrize("good_reads", [0, 1, 3])
def test_an_upload_whose_source_fails_keeps_the_earlier_file(tmp_path, good_reads):
    class Failing(io.BytesIO):
        def read(self, _):
            if self.tell() == good_reads:
                raise OSError("the disk has failed")
            return super().read(1)

    (bucket := flat_bucket(tmp_path)).put("a", b"earlier")
    with pytest.raises(OSError, match="the disk has failed"):
        bucket.store.upload(lambda: Failing(b"content"), bucket.path("a"))
    assert bucket.store.read("bucket/a") == b"earlier"
    good_reads = None
    bucket.store.upload(lambda: Failing(b"content"), bucket.path("a"))
    assert bucket.store.read("bucket/a") == b"content"


def test_the_client_for_gcs_retries_only_briefly_unless_the_program_sets_a_limit():
    def limit(filesystem):
        return getattr(filesystem, "base_fs", filesystem).__reduce__()[1][0]["retry_time_limit"].total_seconds()

    uri = "gs://anonymous@b/a?scheme=http&endpoint_override=127.0.0.1:1"
    given, _ = fs.FileSystem.from_uri(uri)
    assert Store(given).filesystem is Store(given).filesystem
    assert limit(Store(given).filesystem) == limit(Store(fs.SubTreeFileSystem("b", given)).filesystem) == 5
    assert limit(Places(None).resolve(uri)[0].filesystem) == 5
    assert limit(Places(None).resolve(f"{uri}&retry_limit_seconds=70")[0].filesystem) == 70


def test_missing_credentials_for_gcs_are_no_outage():
    outage = "google::cloud::Status(UNAVAILABLE: Retry policy exhausted, with a last message of "
    error = OSError(f"{outage}Could not create a OAuth2 access token to authenticate the request.")
    assert retries.is_transient(OSError(outage)) and not retries.Attempts("b/a").pause(error)
    assert "Each node needs its own" in error.__notes__[0]
    assert retries.is_transient(error, [*retries.TRANSIENT_ERRORS, "OAuth2"])


def test_fsspec_lists_the_keys_that_have_two_slashes_in_a_row():
    from fsspec import AbstractFileSystem

    keys = ["b/t//1", "b/t//deep/2", "b/t/3", "b/t/sub//4"]

    class LikeS3fs(AbstractFileSystem):
        def ls(self, path, detail):
            prefix = path.rstrip("/") + "/"
            parts = {key.removeprefix(prefix).partition("/")[:2] for key in keys if key.startswith(prefix)}
            return [{"name": prefix + name, "size": 1, "type": "directory" if more else "file"} for name, more in parts]

        def find(self, path, detail):
            return {key: {"size": 1, "type": "file"} for key in keys if key.startswith(f"{path}/")}

    store = Store(fs.PyFileSystem(fs.FSSpecHandler(LikeS3fs())))
    assert [info.path for info in store.listing("b/t", recursive=True) if info.is_file] == keys
    assert [info.path for info in store.listing("b/t")] == ["b/t/", "b/t/3", "b/t/sub"]


@pytest.fixture(params=["missing", "small", "quota"])
def no_room(request, tmp_path_factory, monkeypatch):
    """Gives this process a temporary directory that holds at most 256 KiB."""
    folder = tmp_path_factory.mktemp("temporary")
    room = 256 << 10

    class Limited(io.FileIO):
        fileno = None  # A write to the descriptor would escape the limit.

        def write(self, content):
            assert request.param == "quota" or self.tell() + len(content) <= room, "the directory was filled"
            if self.tell() >= room:
                raise OSError(errno.EDQUOT, "Disk quota exceeded")
            return super().write(bytes(content)[: room - self.tell()])

    def create(buffering=-1):
        file = Limited(folder / os.urandom(8).hex(), "w+")
        return io.BufferedRandom(file) if buffering else file

    if request.param == "missing":
        monkeypatch.setattr(tempfile, "tempdir", str(folder / "missing"))
    else:
        monkeypatch.setattr(tempfile, "TemporaryFile", create)
    if request.param == "small":
        usage = shutil.disk_usage(folder)
        used = lambda: sum(file.stat().st_size for file in folder.iterdir())  # noqa: E731
        monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=room - used()))


@pytest.mark.parametrize("name", ["a.bin", "a.bin.gz"])
def test_a_file_is_uploaded_although_the_temporary_directory_has_no_room(tmp_path, no_room, name):
    bucket = flat_bucket(tmp_path)
    chunks = [os.urandom(50_000) for _ in range(20)]
    with bucket.store.create(bucket.path(name)) as stream:
        for chunk in chunks:
            stream.write(chunk)
    with bucket.store.open(bucket.path(name), "detect") as stream:
        assert stream.read() == b"".join(chunks)


def test_a_write_without_room_that_fails_leaves_no_partial_file(tmp_path, no_room):
    bucket = flat_bucket(tmp_path)
    with pytest.raises(KeyError), bucket.store.create(bucket.path("a")) as stream:
        stream.write(bytes(1 << 20))
        raise KeyError
    assert not bucket.keys()


def test_a_file_is_rewritten_although_the_temporary_directory_has_no_room(tmp_path, no_room):
    bucket = flat_bucket(tmp_path)
    content = os.urandom(1 << 20)
    pq.write_table(pa.table({"id": [content]}), file := io.BytesIO())
    bucket.put("out/a.parquet", file.getvalue())
    sink = FileSink("bucket/out", "parquet", partial(encoders.parquet, {}), {"filesystem": bucket.given})
    sink.begin()
    sink._rewrite(encoders.parquet_blocks, "a.parquet", pa.schema({"id": pa.binary(), "note": pa.string()}))
    rewritten = pq.read_table(pa.BufferReader(bucket.store.read("bucket/out/a.parquet")))
    assert rewritten.to_pylist() == [{"id": content, "note": None}]


@pytest.mark.skipif(sys.platform == "darwin", reason="the file system refuses such names")
def test_a_listing_names_the_file_whose_name_is_not_utf_8(tmp_path):
    (tmp_path / os.fsdecode(b"caf\xe9.txt")).write_text("tea")
    with pytest.raises(ValueError, match=r"/caf\\xe9\.txt is not UTF-8: rename"):
        Store(fs.LocalFileSystem()).listing(str(tmp_path))


def test_an_empty_object_does_not_hide_the_folder_of_its_name(tmp_path):
    bucket = flat_bucket(tmp_path)
    for key, content in (("p", b""), ("p/a.csv", b"id"), ("empty", b"")):
        bucket.put(key, content)
    found = find([(bucket.store, bucket.path(key)) for key in ("p", "empty")], None, ignore_missing=False)
    assert [file.path for file in found] == [bucket.path("p/a.csv"), bucket.path("empty")]


@pytest.mark.parametrize(
    ("uri", "shown"),
    [
        ("s3://user:secret/secret@b/a", "s3://***@b/a"),
        ("gs://b/a?signature=secret", "gs://b/a?***"),
        ("s3://b/a", "s3://b/a"),
    ],
)
@pytest.mark.parametrize(
    ("kind", "name"),
    [(train.RunConfig, "storage_path"), (train.RunConfig, "local_dir"), (CheckpointConfig, "checkpoint_path")],
)
def test_settings_are_printed_without_the_secrets_of_their_uri(kind, name, uri, shown):
    config = kind("first", **{name: uri})
    assert f", {name}='{shown}', " in repr(config) and "secret" not in repr(config)
    assert getattr(config, name) == uri


@pytest.mark.parametrize(
    ("error", "calls"),
    [(OSError(BUSY), 10), (ConnectionResetError(), 10), (OSError("denied"), 1), (FileNotFoundError(BUSY), 1)],
)
def test_only_transient_errors_are_retried_and_nested_retries_do_not_multiply(error, calls):
    made = []

    def fail():
        made.append(1)
        raise error

    with pytest.raises(type(error)):
        retries.retry(lambda: retries.retry(fail, "inner"), "outer")
    assert len(made) == calls


def test_retried_io_errors_chooses_what_is_retried(tmp_path):
    failures = ["odd", "odd", BUSY]

    class Odd(Flat):
        def get_file_info(self, paths):
            if failures:
                raise OSError(failures.pop(0))
            return super().get_file_info(paths)

    bucket = flat_bucket(tmp_path, Odd)
    context = data.DataContext(retried_io_errors=["odd"])
    with data.DataContext.current(context), pytest.raises(OSError, match="SLOW_DOWN"):
        data.read_text(bucket.path("a"), filesystem=bucket.given)
    assert "AWS Error SLOW_DOWN" in data.DataContext().retried_io_errors
    with pytest.raises(TypeError, match="list of strings"):
        context.retried_io_errors = "odd"


def test_reads_continue_where_an_error_has_interrupted_them(tmp_path):
    reads = itertools.count(1)

    class Unsteady(io.BytesIO):
        def read(self, size=-1):
            content = super().read(size)
            if next(reads) in (2, 5):
                raise OSError(BUSY)
            return content

    class Handler(Flat):
        def open_input_file(self, path):
            return pa.PythonFile(Unsteady(self._file(path).read_bytes()), mode="r")

    bucket = flat_bucket(tmp_path, Handler)
    bucket.put("bytes", content := os.urandom(1000))
    with bucket.store.open("bucket/bytes", buffer_size=100) as stream:
        assert b"".join(iter(lambda: stream.read(50), b"")) == content


def test_parquet_yields_no_row_twice_after_an_error(tmp_path, monkeypatch):
    failures = [2, 1, 3]
    original = pq.ParquetFile.iter_batches

    def unsteady(*arguments, **keywords):
        yield from itertools.islice(original(*arguments, **keywords), failures[0] if failures else None)
        if failures and failures.pop(0):
            raise OSError(BUSY)

    monkeypatch.setattr(pq.ParquetFile, "iter_batches", unsteady)
    pq.write_table(pa.table({"id": range(50)}), file := io.BytesIO())
    (bucket := flat_bucket(tmp_path)).put("a", file.getvalue())
    batches = RowGroups(File(bucket.store, "bucket/a", 0), [0], 10).batches(["id"])
    assert pa.Table.from_batches(batches)["id"].to_pylist() == list(range(50))


def dying_bucket(folder, kills):
    """Returns a bucket that takes a value from a list whenever it has emptied a file, and stops the writer if that
    value is true.
    """

    class Dying(Flat):
        def open_output_stream(self, path, metadata):
            stream = super().open_output_stream(path, metadata)
            if not path.endswith(".tmp") and kills and kills.pop(0):
                raise Killed
            return stream

    return flat_bucket(folder, Dying)


def test_a_file_has_its_old_or_new_content_after_any_series_of_kills(tmp_path):
    for series in itertools.product([[True], [False, True], []], repeat=3):
        store = dying_bucket(tmp_path, kills := []).store
        whole_files.write(store, "bucket/state", old := b"start")
        for number, plan in enumerate(series):
            kills[:] = plan
            try:
                whole_files.write(store, "bucket/state", new := b"%d" % number)
            except Killed:
                allowed = old, new
            else:
                allowed = (new,)
            old = whole_files.read(store, "bucket/state")
            assert old in allowed


def test_a_rewrite_that_is_killed_while_it_copies_is_finished_by_its_retry(tmp_path):
    bucket = dying_bucket(tmp_path, [False, False, True])
    pq.write_table(pa.table({"id": [1]}), file := io.BytesIO())
    bucket.put("out/a.parquet", file.getvalue())
    sink = FileSink(
        "bucket/out", "parquet", lambda stream, first: encoders.parquet({}, stream, first), {"filesystem": bucket.given}
    )
    sink.begin()
    schema = pa.schema({"id": pa.int64(), "note": pa.string()})
    with pytest.raises(Killed):
        sink._rewrite(encoders.parquet_blocks, "a.parquet", schema)
    sink._rewrite(encoders.parquet_blocks, "a.parquet", schema)
    assert bucket.keys() == ["out/a.parquet"]
    assert pq.read_table(pa.BufferReader(bucket.store.read("bucket/out/a.parquet"))).to_pylist() == [
        {"id": 1, "note": None}
    ]


@pytest.mark.parametrize("failure", ["too large", "lost answer"])
def test_a_move_succeeds_if_the_service_refuses_it_or_its_answer_is_lost(tmp_path, failure):
    class Moving(Flat):
        def move(self, source, target):
            if failure == "too large":
                raise OSError("The specified copy source is larger than the maximum allowable size")
            self._file(source).rename(self._file(target))
            raise ConnectionResetError

    (bucket := flat_bucket(tmp_path, Moving)).put("a", b"content")
    bucket.store.move("bucket/a", "bucket/b")
    assert bucket.keys() == ["b"] and bucket.store.read("bucket/b") == b"content"


def test_a_failed_request_of_fsspec_makes_no_file_seem_missing(tmp_path):
    from fsspec.implementations.local import LocalFileSystem

    calls = itertools.count()

    class Unsteady(LocalFileSystem):
        def isfile(self, path):
            return next(calls) % 2 == 1 and super().isfile(path)

        def ls(self, path, **options):
            if next(calls) % 2 == 0:
                raise ConnectionResetError
            return super().ls(path, **options)

    (tmp_path / "a").write_text("content")
    store = Store(fs.SubTreeFileSystem(str(tmp_path.parent), fs.PyFileSystem(fs.FSSpecHandler(Unsteady()))))
    (info,) = store.listing(tmp_path.name, recursive=True)
    assert store.read(info.path) == b"content"


@pytest.mark.parametrize("may_list", [True, False])
def test_many_paths_of_a_folder_are_looked_up_with_one_listing(tmp_path, may_list):
    asked = []

    class Counting(Flat):
        def get_file_info(self, paths):
            asked.extend(paths)
            return [fs.FileInfo(path, fs.FileType.NotFound) for path in paths]

        def get_file_info_selector(self, selector):
            if not may_list:
                raise PermissionError
            return [fs.FileInfo(f"bucket/{number}", fs.FileType.File, size=number) for number in range(299)]

    paths = [f"bucket/{number}" for number in range(300)]
    assert [info.path for info in flat_bucket(tmp_path, Counting).store.infos(paths)] == paths
    assert len(asked) == (1 if may_list else 300)


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_sync_flushes_the_drive_where_the_system_has_a_call_for_that(tmp_path, monkeypatch, is_refused):
    calls = []

    def control(descriptor, command):
        calls.append(command)
        if is_refused:
            raise OSError(errno.ENOTSUP, "not supported")

    with monkeypatch.context() as patch:
        patch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        patch.setattr(fcntl, "fcntl", control)
        patch.setattr(os, "fsync", lambda descriptor: calls.append("fsync"))
        disk.sync([str(tmp_path)])
    assert calls == [51, "fsync"][: 1 + is_refused]
