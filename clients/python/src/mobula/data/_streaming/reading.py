"""Datasets that never end."""

from __future__ import annotations

from collections.abc import Callable
from typing import Unpack

from mobula.data._arguments import check_count
from mobula.data._dataset import Dataset
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._io.paths import Path
from mobula.data._streaming.new_files import FileFeed
from mobula.data._streaming.offsets import OffsetFeed
from mobula.data._streaming.pipeline import Endless
from mobula.data._streaming.source import StreamSource

_REMEMBERED_FILES = 10_000  # limits.md: dataRememberedFiles


def read_stream(source: StreamSource, **options: Unpack[ComputeOptions]) -> Dataset:
    """Returns the messages of a source as an endless dataset, which only a `streaming.Stream` can run.

    Args:
        source: an instance of a subclass of `streaming.StreamSource`.
        **options: the resources and the concurrency of the tasks that read. See `ComputeOptions`.

    Examples:
        >>> from mobula import data
        >>> from mobula.data import streaming
        >>> class Letters(streaming.StreamSource):
        ...     def get_name(self):
        ...         return "Letters"
        ...
        ...     def available(self):
        ...         return {"alphabet": range(3)}
        ...
        ...     def read(self, partition, start, stop):
        ...         yield {"letter": list("abc"[start:stop])}
        >>> def show(batch, batch_id):
        ...     print(batch_id, *batch["letter"])
        >>> letters = data.read_stream(Letters())
        >>> streaming.Stream(letters, show, "letters-position", max_batch_size=2).run(until_caught_up=True)
        0 a b
        1 c
    """
    if not isinstance(source, StreamSource):
        raise TypeError(f"read_stream needs an instance of a subclass of StreamSource, not {source!r}")
    return Dataset(Endless(OffsetFeed(source, Compute.of("read_stream", options))))


def read_new_files(
    folder: Path, read: Callable[..., Dataset], *, remembered_files: int = _REMEMBERED_FILES, **options: object
) -> Dataset:
    """Returns the present and future files of a folder as an endless dataset, which only a `streaming.Stream` can run.

    Each file is read once, oldest first. It must be complete when it appears, and must not change afterwards. A
    change of its size is an error. Empty files are skipped, and so are names that start with a dot or an underscore.

    Args:
        folder: a folder or its URI. The folders within it are read too.
        read: a reader such as `read_text` or `read_parquet`, or any function from a list of paths to a dataset.
        remembered_files: the position has the paths of this many files, by default 10,000. Of earlier files it has only
            the latest time of modification, and a new file with an earlier time is an error.
        **options: the options of the reader. The stream itself applies ``file_extensions``, ``partition_filter`` and
            ``ignore_missing_paths``, and lists the folder with ``filesystem``. By default it reads files of any ending.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> from mobula.data import streaming
        >>> Path("letters").mkdir()
        >>> _ = Path("letters/first.txt").write_text("hello")
        >>> lines = data.read_new_files("letters", data.read_text)
        >>> stream = streaming.Stream(lines, lambda batch, batch_id: print(*batch["text"]), "lines-position")
        >>> stream.run(until_caught_up=True)
        hello
        >>> _ = Path("letters/second.txt").write_text("again")
        >>> stream.run(until_caught_up=True)
        again
    """
    if not callable(read):
        raise TypeError(f"read must be a reader such as mobula.data.read_text, not {read!r}")
    check_count("remembered_files", remembered_files or 0)
    return Dataset(Endless(FileFeed(folder, read, remembered_files, options)))
