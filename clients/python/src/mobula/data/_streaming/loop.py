"""One run of a stream, from taking over its checkpoint to its last commit."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace

from mobula.data._dataset import Dataset
from mobula.data._engine.series import Series
from mobula.data._streaming.checkpoint import Checkpoint
from mobula.data._streaming.pipeline import Pipeline
from mobula.data._streaming.progress import Progress, Rate
from mobula.data._streaming.sink import BatchInfo, StreamSink
from mobula.data.context import DataContext
from mobula.exceptions import RayTaskError

_BATCH_BYTES = 256 << 20  # limits.md: dataStreamBytes
"""The output of its largest stage that a batch aims at, as far as the previous batch predicts it."""


class Loop:
    """Runs the batches of a stream. ``report`` gets the figures whenever they change."""

    def __init__(
        self,
        pipeline: Pipeline,
        context: DataContext,
        sink: StreamSink,
        checkpoint: Checkpoint,
        batch_size_max: int,
        report: Callable[[Progress], None],
    ) -> None:
        self._pipeline = pipeline
        self._feed = feed = pipeline.feed
        self._sink = sink
        self._checkpoint = checkpoint
        self._report = report
        self._size_max = batch_size_max
        self._limit = min(batch_size_max, feed.first_batch_size)
        self._series = Series(pipeline.pooled_steps())
        self._context = context.copy()
        self._context._series = self._series
        self._context.enable_progress_bars = False
        self._context.enable_optimizer = False  # It would give a pool other steps in each batch.
        self._state = checkpoint.take_over(feed.identity, feed.initial_position)
        self._rate = Rate(time.monotonic())
        self._progress = Progress(batch_id=self._state.batch_id - 1 if self._state.batch_id else None)

    def repeat_open_batch(self) -> None:
        """Finishes the batch that an earlier run has started and not committed, if there is one."""
        if (batch := self._state.open_range) is None:
            return
        began = time.monotonic()
        self._publish(replace(self._progress, lag=self._feed.size(batch)))
        info = BatchInfo(self._state.stream_id, self._state.batch_id, True, self._checkpoint.check_owner)
        if not self._sink.is_written(info):
            self._feed.check(batch)
            self._write(info)
        self._commit(began, 0)

    def run_batch(self) -> bool:
        """Runs a batch if the source has new messages. Reports whether it has more than the batch could take."""
        cut = self._feed.cut(self._state.position, self._limit)
        began = time.monotonic()
        self._publish(replace(self._progress, lag=self._feed.size(cut.range) + cut.backlog))
        if not cut.range:
            if cut.position == self._state.position:
                self._checkpoint.check_owner()
            else:  # There is a new partition without messages, or files were deleted.
                self._state = replace(self._state, position=cut.position)
                self._checkpoint.save(self._state)
            return False
        info = BatchInfo(self._state.stream_id, self._state.batch_id, False, self._checkpoint.check_owner)
        # Once the range is stored, the next run would take any batch with this id in the sink for this batch.
        self._sink._check_unused(info)
        self._state = replace(self._state, position=cut.position, open_range=cut.range)
        self._checkpoint.save(self._state)
        self._write(info)
        self._commit(began, cut.backlog)
        return cut.backlog > 0

    def _write(self, info: BatchInfo) -> None:
        batch = self._state.open_range
        self._series.stage_bytes = 0
        while True:
            try:
                self._sink.write(Dataset(self._pipeline.reading(self._feed.reader(batch)), self._context), info)
                break
            except RayTaskError as error:
                if not isinstance(error, FileNotFoundError):
                    raise
                self._feed.check(batch)  # The source may have deleted a file since the batch was planned.
                if (rest := self._feed.without_deleted(batch, error)) == batch:
                    raise
                batch = rest
        if self._series.stage_bytes:
            fitting = self._feed.size(batch) * _BATCH_BYTES // self._series.stage_bytes
            self._limit = max(1, min(self._size_max, fitting))

    def _commit(self, began: float, backlog: int) -> None:
        state = self._state
        self._state = replace(state, batch_id=state.batch_id + 1, open_range=None)
        self._checkpoint.save(self._state)
        self._publish(
            Progress(
                batch_id=state.batch_id,
                messages=self._progress.messages + self._feed.size(state.open_range),
                lag=backlog,
                batch_s=time.monotonic() - began,
                errored_rows=self._series.errored_rows,
            )
        )

    def _publish(self, progress: Progress) -> None:
        self._progress = replace(progress, messages_per_s=self._rate.update(time.monotonic(), progress.messages))
        self._report(self._progress)

    def close(self) -> None:
        """Stops the pools of actors."""
        self._series.close()
