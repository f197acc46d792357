"""The stored position of a stream has one owner, a level size and a stable format.

stream_format_1 has positions that version 0.5.0 has written. Never change them.
"""

import json
import os
import random
import shutil
import threading
from dataclasses import replace
from pathlib import Path

import pytest
from pyarrow import fs
from support.eventually import eventually

from mobula import data
from mobula._library_api.storage import Store
from mobula.data import streaming
from mobula.data._streaming import new_files
from mobula.data._streaming.checkpoint import Checkpoint

SAMPLES = Path(__file__).parent / "stream_format_1"


class Turns:
    """Lets threads use a store one operation at a time, in a seeded order."""

    def __init__(self, seed, threads):
        self._draws = random.Random(seed)
        self._permits = [threading.Semaphore(0) for _ in range(threads)]
        self._paused = threading.Semaphore(0)
        self._live = list(range(threads))

    def pause(self, number):
        self._paused.release()
        self._permits[number].acquire()

    def run(self, work):
        def run_one(number):
            self._permits[number].acquire()
            try:
                work(number)
            finally:
                self._live.remove(number)
                self._paused.release()

        threads = [threading.Thread(target=run_one, args=(number,)) for number in self._live]
        for thread in threads:
            thread.start()
        number = None
        while self._live:
            if number not in self._live or self._draws.random() < 0.15:
                number = self._draws.choice(self._live)
            self._permits[number].release()
            self._paused.acquire()
        for thread in threads:
            thread.join()


class Bucket:
    """A store of objects in a dict. Like S3 through Arrow, it has no lock and no conditional write."""

    service = "s3"
    is_local = False

    def __init__(self, objects, pause=lambda: None):
        self._objects = objects
        self._pause = pause

    def listing(self, folder):
        self._pause()
        return [fs.FileInfo(path) for path in sorted(self._objects)]

    def read(self, path):
        self._pause()
        if path not in self._objects:
            raise FileNotFoundError(path)
        return self._objects[path]

    def upload(self, source, path):
        self._pause()
        self._objects[path] = source().read()

    def delete_file(self, path):
        self._pause()
        self._objects.pop(path, None)


def race(seed):
    """Lets three runs append to a position. Returns the positions whose writes succeeded, and the final position."""
    objects = {}
    saved = []
    turns = Turns(seed, 3)

    def work(number):
        checkpoint = Checkpoint(Bucket(objects, lambda: turns.pause(number)), "bucket")
        try:
            state = checkpoint.take_over("source", list)
            for _ in range(3):
                checkpoint.save(state := replace(state, position=[*state.position, number]))
                saved.append(state.position)
        except streaming.StreamTakenOverError:
            pass

    turns.run(work)
    final = Checkpoint(Bucket(objects), "bucket").take_over("source", list).position
    assert len(objects) == 3
    return saved, final


def test_the_commits_of_overlapping_runs_form_one_history():
    overlaps = 0
    for seed in range(300):
        saved, final = race(seed)
        assert len(saved) >= 3 and all(position == final[: len(position)] for position in saved), seed
        overlaps += len(set(final)) > 1 and len(saved) % 3 > 0
    assert overlaps > 10


def open_checkpoint(folder, source="Log"):
    return Checkpoint(Store(fs.LocalFileSystem()), str(folder)).take_over(source, dict)


def test_a_damaged_position_and_one_of_a_later_version_are_refused(tmp_path):
    open_checkpoint(tmp_path)
    (path,) = tmp_path.glob("*.position")
    content = path.read_bytes()
    for damaged in *(content[:length] for length in range(len(content))), content.replace(b'_id": 0', b'_id": 1'):
        path.write_bytes(damaged)
        with pytest.raises(streaming.StreamCorruptError):
            open_checkpoint(tmp_path)
    path.write_bytes(content.replace(b"stream 1", b"stream 2"))
    with pytest.raises(streaming.StreamMismatchError, match="upgrade Mobula"):
        open_checkpoint(tmp_path)


def test_a_lost_position_is_refused_but_a_first_run_may_fail_before_it_has_one(tmp_path):
    with pytest.raises(ZeroDivisionError):
        Checkpoint(Store(fs.LocalFileSystem()), str(tmp_path)).take_over("Log", lambda: 1 / 0)
    state = open_checkpoint(tmp_path)
    (path,) = tmp_path.glob("*.position")
    path.rename(tmp_path / "away")
    with pytest.raises(streaming.StreamCorruptError, match="is missing"):
        open_checkpoint(tmp_path)
    (tmp_path / "away").rename(path)
    assert open_checkpoint(tmp_path) == state


@pytest.mark.usefixtures("node")
def test_a_position_of_offsets_in_format_1_continues(tmp_path):
    class Log(streaming.StreamSource):
        def get_name(self):
            return "Log"

        def available(self):
            return {"a": range(5), "b": range(3)}

        def read(self, partition, start, stop):
            yield {"text": [f"{partition}{at}" for at in range(start, stop)]}

    calls = []
    folder = shutil.copytree(SAMPLES / "offsets", tmp_path / "position")
    stream = streaming.Stream(data.read_stream(Log()), lambda rows, at: calls.append((at, *rows["text"])), folder)
    stream.run(until_caught_up=True)
    assert calls == [(1, "a1", "b1"), (2, "a2", "a3", "a4", "b2")]


def put(folder, name, time, content="x"):
    (folder / name).write_text(content)
    os.utime(folder / name, (time, time))


@pytest.mark.usefixtures("node")
def test_a_position_of_files_in_format_1_continues(tmp_path):
    (tmp_path / "inbox").mkdir()
    for time, name in enumerate("abcde"):
        put(tmp_path / "inbox", name, 1000 + time, name)
    calls = []
    system = fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem())
    shutil.copytree(SAMPLES / "files", tmp_path / "position")
    rows = data.read_new_files("inbox", data.read_text, filesystem=system, remembered_files=2)
    stream = streaming.Stream(rows, lambda rows, at: calls.append((at, *rows["text"])), "position", filesystem=system)
    stream.run(until_caught_up=True)
    assert calls == [(1, "c", "d"), (2, "e")]


class Reader:
    """Takes batches from a folder, and passes the position through JSON."""

    def __init__(self, folder, remembered, **options):
        self._feed = data.read_new_files(folder, data.read_text, remembered_files=remembered, **options)._plan.feed
        self.stored = json.dumps(self._feed.initial_position())

    def take(self, limit=100):
        cut = self._feed.cut(json.loads(self.stored), limit)
        self.stored = json.dumps(cut.position)
        return cut.range


def test_each_file_is_read_once_while_the_position_stays_level(tmp_path):
    draws = random.Random(1)
    reader = Reader(tmp_path, 20)
    sent, read, sizes = [], [], []
    for step in range(150):
        for _ in range(draws.randint(0, 4)):  # Times are equal or out of order, but only among the latest files.
            sent.append(name := f"{draws.getrandbits(32):08x}")
            put(tmp_path, name, 1000 + step - draws.randint(0, 2))
        read += reader.take(draws.randint(1, 5))
        if read and draws.random() < 0.5:
            (tmp_path / draws.choice(read)).unlink(missing_ok=True)
        sizes.append(len(reader.stored))
    assert sorted(read + reader.take()) == sorted(sent) and len(sent) > 250
    assert max(sizes) < 20 * 23 + 170


def test_a_file_that_is_older_than_all_remembered_files_is_an_error_until_it_is_touched(tmp_path):
    reader = Reader(tmp_path, 1)
    for time, name in enumerate("abc"):
        put(tmp_path, name, 1000 + time)
    assert reader.take() == ["a", "b", "c"]
    put(tmp_path, "late", 900)
    with pytest.raises(streaming.StreamError, match="whether it has read late in"):
        reader.take()
    (tmp_path / "a").unlink()
    with pytest.raises(streaming.StreamError, match="whether it has read some files in"):
        reader.take()
    put(tmp_path, "late", 2000)
    assert reader.take() == ["late"]


def wait_for_a_later_time_of_files(probe):
    probe.touch()
    before = probe.stat().st_ctime_ns
    eventually(lambda: probe.touch() or probe.stat().st_ctime_ns > before, "the next tick of the file system")


@pytest.mark.parametrize("moved", ["late", "day"])
def test_a_deletion_does_not_hide_an_old_file_that_is_moved_in(tmp_path, moved):
    (folder := tmp_path / "inbox/old").mkdir(parents=True)
    (tmp_path / "day").mkdir()
    put(tmp_path, "late", 900)
    put(tmp_path, "day/late", 900)
    for time, name in enumerate("abcde"):
        put(folder, name, 1000 + time)
    reader = Reader(folder.parent, 1)
    assert len(reader.take()) == 5
    wait_for_a_later_time_of_files(tmp_path / "probe")
    (folder / "a").unlink()
    assert reader.take() == []
    (tmp_path / moved).rename(folder / moved)
    (folder / "b").unlink()
    (folder / "c").unlink()
    with pytest.raises(streaming.StreamError, match=r"whether it has read old/(day/)?late in"):
        reader.take()


def test_a_file_that_was_read_half_written_is_an_error_until_it_is_renamed(tmp_path):
    reader = Reader(tmp_path, 10)
    put(tmp_path, "a", 1000, "half")
    assert reader.take() == ["a"]
    put(tmp_path, "a", 1001, "half and the rest")
    with pytest.raises(streaming.StreamError, match="a had 4 bytes when the stream took it, and now has 17"):
        reader.take()
    (tmp_path / "a").rename(tmp_path / "b")
    assert reader.take() == ["b"]


def test_the_partition_filter_gets_no_hidden_files(tmp_path):
    given = []
    for name in "a", ".partial", "_SUCCESS":
        put(tmp_path, name, 1000)
    assert Reader(tmp_path, 10, partition_filter=lambda paths: given.extend(paths) or paths).take() == ["a"]
    assert given == [str(tmp_path / "a")]


def test_a_folder_that_is_unmounted_for_a_while_repeats_nothing(tmp_path):
    (folder := tmp_path / "inbox").mkdir()
    reader = Reader(folder, 1)
    put(folder, "a", 1000)
    put(folder, "b", 1001)
    assert reader.take() == ["a", "b"]
    folder.rename(tmp_path / "away")
    assert reader.take() == []
    (tmp_path / "away").rename(folder)
    assert reader.take() == []


def test_a_batch_of_files_has_a_limited_size_and_waits_for_empty_files(tmp_path, monkeypatch):
    monkeypatch.setattr(new_files, "_BATCH_BYTES_MAX", 10)
    reader = Reader(tmp_path, 10)
    for time, size in enumerate([0, 11, 5, 5, 5]):
        put(tmp_path, str(time), 1000 + time, "x" * size)
    assert [reader.take() for _ in range(4)] == [["1"], ["2", "3"], ["4"], []]
    put(tmp_path, "0", 2000)
    assert reader.take() == ["0"]
