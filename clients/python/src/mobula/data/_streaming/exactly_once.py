"""What the sinks share that let each batch take effect exactly once."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mobula.data._errors import StreamMismatchError, StreamTakenOverError
from mobula.data._streaming.sink import BatchInfo, StreamSink

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset


class ExactlyOnceSink(StreamSink):
    """A sink whose destination gets all rows of a batch, and the batch's id, in one atomic step.

    The destination therefore has the whole result of one attempt or nothing, however the attempts differ. A batch
    without rows leaves no trace.
    """

    def _check_unused(self, batch: BatchInfo) -> None:
        self.is_written(batch)

    def is_written(self, batch: BatchInfo) -> bool:
        written = self._written_id(batch)
        if written is None or written < batch.batch_id:
            return False
        batch.check_owner()
        if written > batch.batch_id or not batch.is_repeated:
            raise StreamMismatchError(
                f"the sink already has batch {written} of this stream, but the checkpoint is only at batch "
                f"{batch.batch_id}. It may be an old copy. Use the latest checkpoint, or start with a new "
                "checkpoint_path and an empty destination"
            )
        return True

    def write(self, rows: Dataset, batch: BatchInfo) -> None:
        stored = rows.materialize()  # This gives all blocks one schema.
        if not stored.count() or self.is_written(batch):
            return
        stored.context.max_errored_blocks = 0  # Otherwise an error of the storage could drop rows.
        try:
            self._publish(stored, batch)
        except StreamTakenOverError:
            raise
        except Exception:
            batch.check_owner()  # A later run may have caused the error, by deleting this run's temporary files.
            raise

    def _written_id(self, batch: BatchInfo) -> int | None:
        """Returns the id of the stream's latest batch in the destination. It may ignore ids other than the batch's."""
        raise NotImplementedError

    def _publish(self, stored: Dataset, batch: BatchInfo) -> None:
        """Adds rows as the result of a batch. If another run has done so meanwhile, only one result remains."""
        raise NotImplementedError
