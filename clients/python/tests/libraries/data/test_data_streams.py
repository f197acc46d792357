"""A stream gives each message to its sink once, keeps its pools, and continues from its stored position."""

import copy
import json
import os
import random
import shutil
import signal
import threading
from collections import Counter

import pyarrow as pa
import pytest
from support.eventually import eventually

import mobula
from mobula import data
from mobula.data import streaming
from mobula.data._streaming import loop
from mobula.data._streaming.checkpoint import Checkpoint
from mobula.data._streaming.sink import StreamSink
from mobula.data.expressions import col, monotonically_increasing_id, uuid

pytestmark = pytest.mark.usefixtures("node")


class Crash(Exception):
    pass


class Sink:
    """Keeps the id and the values of one column for each call. It raises an exception after some batches, once."""

    def __init__(self, column="text", fails_after=()):
        self.calls = []
        self._column = column
        self._fails_after = set(fails_after)

    def __call__(self, batch, batch_id):
        self.calls.append((batch_id, list(batch[self._column])))
        if batch_id in self._fails_after:
            self._fails_after.remove(batch_id)
            raise Crash

    def values(self):
        return [value for _, values in self.calls for value in values]


class Inbox:
    """A folder of files that each contain their own name, and the checkpoint of its streams."""

    def __init__(self, root):
        self.folder = root / "inbox"
        self.folder.mkdir()
        self.checkpoint = root / "checkpoint"
        self._time = 1000

    def add(self, *names):
        for name in names:
            hidden = self.folder / ".partial"
            hidden.write_text(name)
            self._time += 1
            os.utime(hidden, (self._time, self._time))
            hidden.rename(self.folder / name)

    def lines(self, **options):
        return data.read_new_files(self.folder, data.read_text, **options)

    def catch_up(self, dataset, sink, **options):
        stream = streaming.Stream(dataset, sink, self.checkpoint, **options)
        stream.run(until_caught_up=True)
        return stream.progress


@pytest.fixture
def inbox(tmp_path):
    return Inbox(tmp_path)


def log(partitions, *, initial=None, expires_in_task=False, row_bytes=0):
    """Returns a source whose partitions are the ranges in a dict. A message is its partition and its offset."""

    class Log(streaming.StreamSource):
        def available(self):
            return partitions

        def initial_offsets(self):
            return initial or {}

        def read(self, partition, start, stop):
            if expires_in_task:
                raise streaming.MessagesExpiredError("deleted meanwhile")
            yield {
                "text": [f"{partition}{at}" for at in range(start, stop)],
                "pad": [b"x" * row_bytes] * (stop - start),
            }

        def get_name(self):
            return "Journal"

    return Log()


def test_a_stream_continues_from_its_position_with_changed_code(inbox):
    sink = Sink()
    inbox.add("c", "b", "a")
    first = inbox.catch_up(inbox.lines(), sink, max_batch_size=2)
    assert (first.batch_id, first.messages, first.lag) == (1, 3, 0) and first.messages_per_s > 0 < first.batch_s
    assert inbox.catch_up(inbox.lines(), sink) == streaming.Progress(batch_id=1)
    inbox.add("d")
    inbox.catch_up(inbox.lines().map(lambda row: {"text": row["text"].upper()}), sink)
    assert sink.calls == [(0, ["c", "b"]), (1, ["a"]), (2, ["D"])]


def test_a_failed_batch_is_repeated_with_its_id_and_its_range(inbox):
    sink = Sink(fails_after=[0])
    inbox.add("a", "b")
    with pytest.raises(Crash):
        inbox.catch_up(inbox.lines(), sink)
    inbox.add("c")
    inbox.catch_up(inbox.lines(), sink, max_batch_size=1)
    assert sink.calls == [(0, ["a", "b"]), (0, ["a", "b"]), (1, ["c"])]


def test_crashes_around_the_writes_of_the_position_lose_and_repeat_nothing(inbox, monkeypatch):
    draws = random.Random(1)
    save = Checkpoint.save
    crashes = Counter()

    def crash_sometimes(moment):
        if draws.random() < 0.2:
            crashes[moment] += 1
            raise Crash

    def crashing(checkpoint, state):
        crash_sometimes(("before", state.open_range is None))
        save(checkpoint, state)
        crash_sometimes(("after", state.open_range is None))

    monkeypatch.setattr(Checkpoint, "save", crashing)
    sink = Sink()
    partitions = {}
    for end in range(1, 13):
        partitions.update(a=range(2 * end), b=range(end))
        while True:
            try:
                inbox.catch_up(data.read_stream(log(partitions)), sink, max_batch_size=draws.randint(1, 3))
                break
            except Crash:
                continue
    batches = dict(sink.calls)
    assert len(crashes) == 4 and len(batches) < len(sink.calls)
    assert all(values == batches[batch_id] for batch_id, values in sink.calls)
    sent = [f"{partition}{at}" for partition, offsets in partitions.items() for at in offsets]
    assert sorted(value for values in batches.values() for value in values) == sorted(sent)
    assert len(os.listdir(inbox.checkpoint)) == 3


def model():
    class Model:
        def __init__(self):
            self.instance = os.urandom(8).hex()

        def __call__(self, batch):
            return {**batch, "model": [f"{self.instance} {os.getpid()}"] * len(batch["text"])}

    return Model


def has_exited(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.parametrize("max_errored_rows", [0, 1])
def test_a_model_is_loaded_once_and_released_at_the_end(inbox, max_errored_rows):
    inbox.add("a", "b", "c")
    rows = inbox.lines().map_batches(model(), concurrency=1, num_cpus=1).filter(col("text") != "b")
    rows.context.max_errored_rows = max_errored_rows
    inbox.catch_up(rows, sink := Sink("model"), max_batch_size=1)
    assert [batch_id for batch_id, _ in sink.calls] == [0, 2]
    (instance,) = set(sink.values())
    eventually(lambda: has_exited(int(instance.split()[1])), "the exit of the actor")


def test_a_sink_that_writes_files_does_not_reload_the_model(inbox, tmp_path):
    class Files(StreamSink):
        def write(self, rows, batch):
            rows.write_json(tmp_path / "out" / str(batch.batch_id))

    inbox.add("a", "b")
    inbox.catch_up(inbox.lines().map_batches(model(), concurrency=1), Files(), max_batch_size=1)
    first, second = (data.read_json(tmp_path / "out" / name).take_all() for name in "01")
    assert second == [{**first[0], "text": "b"}]


def test_an_actor_that_dies_between_batches_is_replaced(inbox):
    inbox.add("a", "b", "c")
    sink = Sink("model")

    def kill_once(batch, batch_id):
        sink(batch, batch_id)
        if batch_id == 0:
            os.kill(int(batch["model"][0].split()[1]), signal.SIGKILL)

    inbox.catch_up(inbox.lines().map_batches(model(), concurrency=1), kill_once, max_batch_size=1)
    first, second, third = sink.values()
    assert first != second == third


def test_stop_commits_the_current_batch_and_leaves_the_backlog(inbox):
    inbox.add("a", "b", "c")
    stream = streaming.Stream(inbox.lines(), lambda batch, batch_id: stream.stop(), inbox.checkpoint, max_batch_size=1)
    stream.run()
    assert (stream.progress.batch_id, stream.progress.lag) == (0, 2)
    stream.run()
    inbox.catch_up(inbox.lines(), sink := Sink())
    assert sink.calls == [(2, ["c"])]


@pytest.mark.parametrize(("interval_s", "texts"), [(0.01, ["a", "b"]), (3600, ["a"])])
def test_a_running_stream_looks_for_files_at_its_interval_until_it_is_stopped(inbox, interval_s, texts):
    inbox.add("a")
    stream = streaming.Stream(inbox.lines(), sink := Sink(), inbox.checkpoint, interval_s=interval_s)
    (thread := threading.Thread(target=stream.run)).start()
    try:
        eventually(lambda: stream.progress.messages == 1, "the first file")
        with pytest.raises(RuntimeError, match="already running"):
            stream.run()
        inbox.add("b")
        eventually(lambda: stream.progress.messages == len(texts), "the second file")
        thread.join(0.7)  # This is longer than the default interval.
    finally:
        stream.stop()
        thread.join()
    assert sink.values() == texts


def test_a_run_that_was_taken_over_cannot_commit(inbox):
    inbox.add("a", "b")
    later = Sink()
    with pytest.raises(streaming.StreamTakenOverError):
        inbox.catch_up(inbox.lines(), lambda batch, batch_id: inbox.catch_up(inbox.lines(), later), max_batch_size=1)
    inbox.add("c")
    inbox.catch_up(inbox.lines(), later)
    assert later.calls == [(0, ["a"]), (1, ["b"]), (2, ["c"])]


def test_an_old_copy_of_the_checkpoint_is_refused_by_every_run(inbox, tmp_path):
    sink = streaming.ParquetSink(tmp_path / "out")
    inbox.catch_up(inbox.lines(), sink)
    shutil.copytree(inbox.checkpoint, tmp_path / "copy")
    inbox.add("a")
    inbox.catch_up(inbox.lines(), sink)
    inbox.add("b")
    for _ in range(2):  # Otherwise the second run takes the file with "a" for a batch with "a" and "b".
        with pytest.raises(streaming.StreamMismatchError, match="old copy"):
            streaming.Stream(inbox.lines(), sink, tmp_path / "copy").run(until_caught_up=True)


def test_a_sink_that_returns_unfinished_work_commits_nothing(inbox):
    async def store(batch):
        pass

    inbox.add("a")
    with pytest.raises(TypeError, match="must finish its work"):
        inbox.catch_up(inbox.lines(), lambda batch, batch_id: store(batch))
    stream = streaming.Stream(inbox.lines(), sink := Sink(), inbox.checkpoint)
    stream.stop()
    stream.run()
    assert sink.calls == []  # A stopped stream does not start to repeat a batch either.
    stream.run(until_caught_up=True)
    assert sink.calls == [(0, ["a"])]


def test_a_sink_whose_files_the_stream_would_read_is_refused(inbox):
    inside = streaming.ParquetSink(inbox.folder / "out")
    with pytest.raises(ValueError, match="its own output"):
        streaming.Stream(inbox.lines(), inside, inbox.checkpoint)
    streaming.Stream(inbox.lines(file_extensions=["txt"]), inside, inbox.checkpoint)
    for folder in inbox.folder / "_out", f"{inbox.folder}-out":
        streaming.Stream(inbox.lines(), streaming.ParquetSink(folder), inbox.checkpoint)


def test_a_link_does_not_hide_that_the_sink_is_in_the_folder(inbox, tmp_path):
    (tmp_path / "alias").symlink_to(inbox.folder)
    (tmp_path / "elsewhere").mkdir()
    (inbox.folder / "link").symlink_to(tmp_path / "elsewhere")
    for folder, out in ("inbox", "alias/out"), ("alias", "inbox/out"), ("inbox", "inbox/link"):
        rows = data.read_new_files(tmp_path / folder, data.read_text)
        with pytest.raises(ValueError, match="its own output"):
            streaming.Stream(rows, streaming.ParquetSink(tmp_path / out), inbox.checkpoint)


def test_bad_rows_whose_files_the_stream_would_read_are_refused(inbox):
    rows = inbox.lines()
    rows.context.max_errored_rows = 1
    rows.context.errored_rows_path = inbox.folder / "errors"
    with pytest.raises(ValueError, match="give errored_rows_path a folder outside"):
        streaming.Stream(rows, print, inbox.checkpoint)
    rows.context.errored_rows_path = inbox.folder / "_errors"
    streaming.Stream(rows, print, inbox.checkpoint)


def test_a_checkpoint_in_the_folder_is_not_read(inbox):
    inbox.checkpoint = inbox.folder / "position"
    sink = Sink()
    for name in "ab":
        inbox.add(name)
        inbox.catch_up(inbox.lines(), sink)
    assert sink.calls == [(0, ["a"]), (1, ["b"])]


def test_new_partitions_are_read_from_their_oldest_message(inbox):
    partitions = {"a": range(5)}
    source = log(partitions, initial={"a": 5, "b": 9})
    inbox.catch_up(data.read_stream(log(partitions, initial={"a": 5})), sink := Sink())
    partitions.update(a=range(6), b=range(3, 5))
    inbox.catch_up(data.read_stream(source), sink)
    assert sink.calls == [(0, ["a5", "b3", "b4"])]


def test_a_source_must_name_its_data():
    class Events(streaming.StreamSource):
        pass

    with pytest.raises(NotImplementedError, match="Events must define get_name"):
        data.read_stream(Events())
    Events.get_name = lambda self: None
    with pytest.raises(TypeError, match="must return a string"):
        data.read_stream(Events())


@pytest.mark.parametrize(
    ("method", "result"),
    [
        ("available", range(2)),
        ("available", {0: range(2)}),
        ("initial_offsets", None),
        ("initial_offsets", {0: 1}),
        ("initial_offsets", {"0": "latest"}),
        ("read", None),
        ("read", {"text": ["a", "b"]}),
        ("read", pa.table({"text": ["a", "b"]})),
    ],
)
def test_a_wrong_result_of_a_source_is_an_error_that_names_the_method(inbox, method, result):
    source = log({"0": range(2)})
    setattr(source, method, lambda *arguments: result)
    with pytest.raises(TypeError, match=rf"Log\.{method} must"):
        inbox.catch_up(data.read_stream(source), Sink())


def test_a_reader_must_return_a_dataset(inbox):
    inbox.add("a")
    with pytest.raises(TypeError, match="must return a dataset"):
        inbox.catch_up(data.read_new_files(inbox.folder, lambda paths: paths), Sink())


def test_a_source_gets_the_calls_of_its_hooks(inbox):
    calls = []

    class Source(streaming.StreamSource):
        def get_name(self):
            return "Source"

        def available(self):
            return {"a": range(1)}

        def read(self, partition, start, stop):
            yield {"text": [f"{partition} {start} {stop}"]}

        def _check_partitions(self, stored):
            calls.append(list(stored))

        def close(self):
            calls.append("close")

    with pytest.raises(Crash):
        inbox.catch_up(data.read_stream(Source()), sink := Sink(fails_after=[0]))
    inbox.catch_up(data.read_stream(Source()), sink)
    assert sink.values() == ["a 0 1"] * 2 and calls == [["a"], "close", ["a"], ["a"], "close"]


def test_a_backlog_in_one_partition_does_not_delay_another(inbox):
    inbox.catch_up(data.read_stream(log({"a": range(6), "b": range(1)})), sink := Sink(), max_batch_size=4)
    assert sink.calls == [(0, ["a0", "a1", "a2", "b0"]), (1, ["a3", "a4", "a5"])]


def test_a_long_range_is_divided_among_tasks_in_order(inbox):
    inbox.catch_up(data.read_stream(log({"a": range(7, 30_000)})), sink := Sink())
    assert sink.values() == [f"a{at}" for at in range(7, 30_000)] and len(sink.calls) == 2


def test_large_messages_make_batches_shorter(inbox, monkeypatch):
    monkeypatch.setattr(loop, "_BATCH_BYTES", 500_000)
    inbox.catch_up(data.read_stream(log({"a": range(2000)}, row_bytes=1000)), sink := Sink())
    first, *later = (len(values) for _, values in sink.calls)
    assert first == 1000 == sum(later) and 450 < max(later) <= 500


@pytest.mark.parametrize("is_open", [False, True])
def test_messages_that_expire_unread_are_an_error(inbox, is_open):
    partitions = {"a": range(2)}
    rows = data.read_stream(log(partitions))
    inbox.catch_up(rows, sink := Sink(fails_after=[1]))
    if is_open:
        partitions["a"] = range(2, 9)
        with pytest.raises(Crash):
            inbox.catch_up(rows, sink)
    partitions["a"] = range(4, 9)
    with pytest.raises(streaming.MessagesExpiredError, match="offsets 2 to 3 of the partition a"):
        inbox.catch_up(rows, sink)


def test_messages_that_expire_during_a_batch_are_never_taken_for_bad_rows(inbox):
    rows = data.read_stream(log({"a": range(2)}, expires_in_task=True))
    rows.context.max_errored_rows = rows.context.max_errored_blocks = -1
    with pytest.raises(streaming.MessagesExpiredError, match="deleted meanwhile"):
        inbox.catch_up(rows, Sink())


def test_a_position_that_does_not_fit_the_source_is_refused(inbox):
    inbox.catch_up(data.read_stream(log({"a": range(2)})), Sink())
    with pytest.raises(streaming.StreamMismatchError, match="ends at 1"):
        inbox.catch_up(data.read_stream(log({"a": range(1)})), Sink())
    names = os.listdir(inbox.checkpoint)
    with pytest.raises(streaming.StreamMismatchError, match="belongs to a stream of Journal"):
        inbox.catch_up(inbox.lines(), Sink())
    assert os.listdir(inbox.checkpoint) == names


def test_a_file_that_is_deleted_before_its_commit_is_an_error_unless_it_is_ignored(inbox):
    inbox.add("a")
    with pytest.raises(Crash):
        inbox.catch_up(inbox.lines(), Sink(fails_after=[0]))
    (inbox.folder / "a").unlink()
    inbox.add("b")
    with pytest.raises(streaming.MessagesExpiredError, match="inbox/a was deleted"):
        inbox.catch_up(inbox.lines(), Sink())
    inbox.catch_up(inbox.lines(ignore_missing_paths=True).map(copy.copy), sink := Sink())
    assert sink.calls == [(1, ["b"])]


@pytest.mark.parametrize("kind", ["csv", "json", "parquet"])
@pytest.mark.parametrize("moment", ["before the plan", "after the plan"])
@pytest.mark.parametrize("is_ignored", [False, True])
def test_a_file_that_is_deleted_during_its_batch_has_expired_unless_it_is_ignored(inbox, kind, moment, is_ignored):
    for name in "ab":
        getattr(data.from_items([{"text": name}]), f"write_{kind}")(inbox.folder / name)
    (doomed,) = (inbox.folder / "a").iterdir()

    def read(paths):
        if moment == "before the plan":
            doomed.unlink(missing_ok=True)
        planned = getattr(data, f"read_{kind}")(paths)
        doomed.unlink(missing_ok=True)
        return planned

    rows = data.read_new_files(inbox.folder, read, ignore_missing_paths=is_ignored)
    if is_ignored:
        inbox.catch_up(rows, sink := Sink())
        assert sink.calls == [(0, ["b"])]
    else:
        with pytest.raises(streaming.MessagesExpiredError, match=f"{doomed.name} was deleted"):
            inbox.catch_up(rows, Sink())


def test_the_name_of_a_deleted_file_is_not_taken_for_a_pattern(inbox):
    def read(paths):
        (inbox.folder / "a[1]").unlink()
        return data.read_text(paths)

    inbox.add("a1")
    inbox.catch_up(inbox.lines(), Sink())
    inbox.add("a[1]")
    with pytest.raises(streaming.MessagesExpiredError, match=r"a\[1\] was deleted"):
        inbox.catch_up(data.read_new_files(inbox.folder, read), Sink())


@pytest.mark.parametrize("is_in_sink", [False, True])
def test_ignore_missing_paths_hides_no_error_of_the_program(inbox, is_in_sink):
    path = inbox.folder / "a"

    def fail(*arguments):
        path.unlink()
        (path if is_in_sink else path.parent / "model").read_bytes()

    inbox.add("a")
    rows = inbox.lines(ignore_missing_paths=True)
    with pytest.raises(FileNotFoundError):
        inbox.catch_up(rows, fail) if is_in_sink else inbox.catch_up(rows.map(fail), Sink())


def test_read_new_files_chooses_files_and_hands_on_the_other_options(inbox):
    inbox.add("a.txt", "b.txt", "c.tmp", "_d.txt")
    rows = data.read_new_files(
        inbox.folder,
        data.read_text,
        file_extensions=["txt"],
        partition_filter=lambda paths: [path for path in paths if not path.endswith("b.txt")],
        include_paths=True,
    )
    inbox.catch_up(rows, sink := Sink("path"))
    assert sink.values() == [str(inbox.folder / "a.txt")]


def test_read_stream_hands_on_its_options_and_the_sink_gets_its_format(inbox):
    class Resources(streaming.StreamSource):
        def get_name(self):
            return "Resources"

        def available(self):
            return {"a": range(1)}

        def read(self, partition, start, stop):
            yield {"token": [mobula.get_runtime_context().get_assigned_resources().get("token")]}

    tables = []
    rows = data.read_stream(Resources(), resources={"token": 1})
    inbox.catch_up(rows, lambda batch, batch_id: tables.append(batch.to_pylist()), batch_format="pyarrow")
    assert tables == [[{"token": 1}]]


def test_bad_rows_are_left_out_up_to_the_limit_of_each_batch(inbox, tmp_path):
    inbox.add("1", "x", "y", "2", "v", "w")
    rows = inbox.lines().map(lambda row: {"text": int(row["text"])})
    rows.context.max_errored_rows = 1
    rows.context.errored_rows_path = tmp_path / "errors"
    stream = streaming.Stream(rows, sink := Sink(), inbox.checkpoint, max_batch_size=2)
    with pytest.raises(data.TooManyErroredRowsError):
        stream.run()
    assert sink.values() == [1, 2] and (stream.progress.errored_rows, stream.progress.lag) == (2, 2)
    lines = [line for path in (tmp_path / "errors").iterdir() for line in path.read_text().splitlines()]
    assert {json.loads(line)["row"]["text"] for line in lines} >= {"x", "y"}


def test_operators_without_state_apply_to_each_batch(inbox):
    inbox.add("a", "b", "c")
    names = data.from_items([{"text": "a", "name": "Ada"}, {"text": "c", "name": "Cy"}]).sort("text")
    rows = inbox.lines().join(names, on="text").with_column("key", uuid()).random_sample(1).repartition(1)
    inbox.catch_up(rows, sink := Sink("name"), max_batch_size=2)
    assert sink.calls == [(0, ["Ada"]), (1, ["Cy"])]


@pytest.mark.parametrize(
    "change",
    [
        lambda rows: rows.sort("text"),
        lambda rows: rows.groupby("text").count(),
        lambda rows: rows.groupby("text").map_groups(copy.copy),
        lambda rows: rows.distinct(),
        lambda rows: rows.map(copy.copy).limit(3).map(copy.copy),
        lambda rows: rows.random_shuffle(),
        lambda rows: rows.random_sample(0.5, seed=1),
        lambda rows: rows.with_column("number", monotonically_increasing_id()),
        lambda rows: rows.union(data.range(1)),
        lambda rows: rows.zip(rows),
        lambda rows: rows.join(rows, on="text"),
        lambda rows: rows.join(data.range(1), "full_outer"),
        lambda rows: data.range(1).join(rows, "left_outer"),
    ],
)
def test_an_operator_that_needs_state_across_batches_is_refused(inbox, change):
    with pytest.raises(ValueError, match="needs state across batches"):
        streaming.Stream(change(inbox.lines()), print, inbox.checkpoint)


def test_an_endless_dataset_runs_only_as_a_stream(inbox, tmp_path):
    (tmp_path / "out").mkdir()
    (kept := tmp_path / "out/kept.json").write_text("{}")
    for action in data.Dataset.count, data.Dataset.take, lambda rows: rows.write_json(kept.parent, mode="overwrite"):
        with pytest.raises(ValueError, match="never ends"):
            action(inbox.lines().map(copy.copy))
    assert kept.exists()
    with pytest.raises(ValueError, match="starts with read_stream"):
        streaming.Stream(data.range(1), print, inbox.checkpoint)


def test_wrong_arguments_are_refused_before_the_checkpoint_is_created(inbox, tmp_path):
    async def unfinished(batch, batch_id):
        pass

    for sink in unfinished, Sink, "folder":
        with pytest.raises(TypeError, match="the sink must"):
            inbox.catch_up(inbox.lines(), sink)
    for name, value in ("max_batch_size", 0), ("interval_s", 0), ("batch_format", "rows"):
        with pytest.raises(ValueError, match=name):
            inbox.catch_up(inbox.lines(), print, **{name: value})
    with pytest.raises(FileNotFoundError, match="create it"):
        data.read_new_files(tmp_path / "missing", data.read_text)
    assert not inbox.checkpoint.exists()
