"""The stream as a program runs and stops it."""

from __future__ import annotations

import inspect
import math
import threading
import time
from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING, Any, TypeAlias

from mobula.data._arguments import check_count
from mobula.data._blocks.formats import BatchFormat, check_format
from mobula.data._dataset import Dataset
from mobula.data._engine.functions import is_async
from mobula.data._errored_rows import ErrorFolder
from mobula.data._io.paths import Path, Places
from mobula.data._streaming.checkpoint import Checkpoint
from mobula.data._streaming.feed import Feed
from mobula.data._streaming.loop import Loop
from mobula.data._streaming.new_files import FileFeed
from mobula.data._streaming.pipeline import Pipeline
from mobula.data._streaming.progress import Progress
from mobula.data._streaming.reporting import Reporter
from mobula.data._streaming.sink import FunctionSink, StreamSink
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

SinkFunction: TypeAlias = Callable[[Any, int], object]
"""Takes the rows of a batch, whose type depends on ``batch_format``, and the batch's id."""

_STOP_CHECK_S = 0.05


class Stream:
    """Applies the steps of an endless dataset to each batch of new messages, and gives the rows to a sink.

    Args:
        dataset: a dataset that starts with `read_stream` or `read_new_files`. Its pools of actors stay loaded between
            batches. An operator that needs state across batches, such as ``sort`` or ``groupby``, raises ValueError.
        sink: one of this module's sinks, or a function that takes the rows of a batch and the batch's id. The function
            runs in the driver, and is not called for a batch without rows. After a crash, it may get the latest batch
            again, with the same id.
        checkpoint_path: a folder or a URI for the stream's position. Each stream needs its own.
        filesystem: the file system of ``checkpoint_path``. By default, the path or the URI determines it.
        max_batch_size: the greatest number of messages in a batch, by default 500,000, or of files, by default 1,000.
            The first batch of a run has at most 1,000 messages or 16 files. Later batches are also limited to about
            256 MiB, as estimated from the previous batch.
        interval_s: the least time between the starts of two batches, unless there is a backlog. The default is 0.05
            seconds for messages, and 0.5 seconds for files.
        batch_format: what a function gets as the sink: "numpy", which is the default, "pandas", "polars" or "pyarrow".

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> from mobula.data import streaming
        >>> Path("inbox").mkdir()
        >>> _ = Path("inbox/note.txt").write_text("hello")
        >>> lengths = data.read_new_files("inbox", data.read_text).map(lambda row: {"length": len(row["text"])})
        >>> stream = streaming.Stream(lengths, print, "inbox-position")
        >>> stream.run(until_caught_up=True)
        {'length': array([5])} 0
        >>> stream.progress.messages, stream.progress.lag
        (1, 0)
    """

    def __init__(
        self,
        dataset: Dataset,
        sink: StreamSink | SinkFunction,
        checkpoint_path: Path,
        *,
        filesystem: FileSystem | None = None,
        max_batch_size: int | None = None,
        interval_s: float | None = None,
        batch_format: BatchFormat = "default",
    ) -> None:
        if not isinstance(dataset, Dataset):
            raise TypeError(f"a Stream needs a dataset, not {type(dataset).__name__}")
        check_count("max_batch_size", max_batch_size)
        if interval_s is not None and not 0 < interval_s < math.inf:
            raise ValueError(f"interval_s must be a positive number of seconds, not {interval_s!r}")
        if dataset.context.checkpoint_config is not None:
            raise ValueError("a stream has its own checkpoint_path, so its DataContext.checkpoint_config must be None")
        self._pipeline = Pipeline(dataset._plan)
        self._context = dataset.context.copy()
        self._name = dataset.name or self._pipeline.feed.name
        self._sink = _as_sink(sink, batch_format)
        _check_no_cycle(self._pipeline.feed, self._sink, self._context)
        self._place = Places(filesystem, self._context.retried_io_errors).resolve(checkpoint_path)
        self._batch_size_max = int(max_batch_size or self._pipeline.feed.batch_size_max)
        self._interval_s = interval_s or self._pipeline.feed.interval_s
        self._progress = Progress()
        self._running = threading.Lock()
        self._must_stop = False  # It is no Event, because a signal handler may interrupt the holder of an Event's lock.

    @property
    def progress(self) -> Progress:
        """The figures of the latest run. Any thread may read them."""
        return self._progress

    def run(self, *, until_caught_up: bool = False) -> None:
        """Continues from the stored position, and processes batches until `stop` is called.

        It takes the checkpoint over from any other run. If a batch raises an exception, so does this method, and the
        next run repeats that batch.

        Args:
            until_caught_up: with True, it also returns after a batch that has taken all messages that the source had.

        Raises:
            MessagesExpiredError: if the source has deleted messages that the stream has not processed.
            StreamTakenOverError: if a later run has opened the checkpoint.
            StreamMismatchError: if the checkpoint belongs to another source.
            StreamCorruptError: if the stored position is damaged or missing.
        """
        if not self._running.acquire(blocking=False):
            raise RuntimeError("this stream is already running")
        reporter = Reporter(self._name)
        try:
            with closing(self._pipeline.feed), closing(self._open(reporter)) as loop:
                self._repeat(loop, until_caught_up)
        except BaseException as error:
            reporter.close(error)
            raise
        else:
            reporter.close(None)
        finally:
            self._must_stop = False
            self._running.release()

    def stop(self) -> None:
        """Makes `run` return once the current batch is committed. It does not wait for that.

        A signal handler, another thread or the sink may call it. If the stream is not running, its next run stops.
        """
        self._must_stop = True

    def _open(self, reporter: Reporter) -> Loop:
        def report(progress: Progress) -> None:
            self._progress = progress
            reporter.update(progress)

        checkpoint = Checkpoint(*self._place)
        return Loop(self._pipeline, self._context, self._sink, checkpoint, self._batch_size_max, report)

    def _repeat(self, loop: Loop, until_caught_up: bool) -> None:
        if not self._must_stop:
            loop.repeat_open_batch()
        while not self._must_stop:
            due = time.monotonic() + self._interval_s
            if loop.run_batch():
                continue
            if until_caught_up:
                return
            while not self._must_stop and (left_s := due - time.monotonic()) > 0:
                time.sleep(min(left_s, _STOP_CHECK_S))


def _check_no_cycle(feed: Feed, sink: StreamSink, context: DataContext) -> None:
    """The checkpoint needs no check, because the names of its files are hidden."""
    if not isinstance(feed, FileFeed):
        return
    for writer, files in ("the sink", sink._example_files()), ("errored_rows_path", ErrorFolder(context).examples()):
        if any(map(feed.reads, files)):
            raise ValueError(
                f"{writer} writes among {feed.identity}, so the stream would read its own output for ever: "
                f"give {writer} a folder outside it"
            )


def _as_sink(sink: StreamSink | SinkFunction, batch_format: BatchFormat) -> StreamSink:
    check_format(batch_format)
    if isinstance(sink, StreamSink):
        if batch_format != "default":
            raise ValueError(f"batch_format is for a function as the sink, not for a {type(sink).__name__}")
        return sink
    if isinstance(sink, type) or not callable(sink):
        raise TypeError(f"the sink must be a function or an instance of a sink of mobula.data.streaming, not {sink!r}")
    if is_async(sink) or inspect.isgeneratorfunction(sink):
        raise TypeError("the sink must finish its work before it returns, so it cannot be async or a generator")
    return FunctionSink(sink, batch_format)
