"""The interface of sinks, and the sink that calls a function."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from mobula.data._blocks import formats
from mobula.data._blocks.formats import BatchFormat

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset
    from mobula.data._streaming.new_files import Location


@dataclass(frozen=True, slots=True)
class BatchInfo:
    """Identifies a batch. Equal ids always mean the same input, but changed code may give other rows for it.

    Attributes:
        stream_id: a random id, which is created with the checkpoint.
        batch_id: the number of earlier batches.
        is_repeated: an earlier run has started this batch, and may have written some or all of it.
        check_owner: raises StreamTakenOverError if a later run has opened the checkpoint.
    """

    stream_id: str
    batch_id: int
    is_repeated: bool
    check_owner: Callable[[], None]


class StreamSink:
    """Receives the batches of a stream in order, in the driver.

    A run that was taken over may still be writing a batch while its successor writes that batch and later ones.
    """

    def _example_files(self) -> list[Location]:
        """Returns a path for each kind of visible file that the sink writes, as far as those are known."""
        return []

    def _check_unused(self, batch: BatchInfo) -> None:
        """Raises StreamMismatchError if the destination already has the id of a batch that has not started."""

    def is_written(self, batch: BatchInfo) -> bool:
        """Reports whether a repeated batch has taken effect completely. Its input is then not read again."""
        return False

    def write(self, rows: Dataset, batch: BatchInfo) -> None:
        """Runs the dataset of a batch once, and returns when its rows are durable. There may be no rows."""
        raise NotImplementedError


class FunctionSink(StreamSink):
    """Calls a function with all rows of each batch that has any, and with the batch's id."""

    def __init__(self, function: Callable[[Any, int], object], batch_format: BatchFormat) -> None:
        self._function = function
        self._batch_format: BatchFormat = batch_format

    def write(self, rows: Dataset, batch: BatchInfo) -> None:
        block = rows._collect(rows._plan)
        if not len(block):
            return
        result = self._function(
            formats.to_batch(block, self._batch_format, arrow_types=rows._has_arrow_frames()), batch.batch_id
        )
        if inspect.iscoroutine(result) or inspect.isgenerator(result):
            result.close()
            raise TypeError(
                f"the sink must finish its work before it returns, but it has returned {result!r}. "
                "Run a coroutine with asyncio.run, and read a generator to its end"
            )
