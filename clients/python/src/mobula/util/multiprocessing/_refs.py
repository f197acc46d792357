"""Lets an ``AsyncResult`` wait for refs that its creator made, in place of the batches of a pool."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Any

import mobula
from mobula.util.multiprocessing.processes import Failure
from mobula.util.outcomes import when_known


class RefBatch:
    """A batch whose results are the list that a ref resolves to."""

    def __init__(self, ref: mobula.ObjectRef[Any]) -> None:
        self.ref = ref

    def outcomes(self) -> list[Any]:
        """Returns the results, or one Failure if the ref resolves to an error."""
        try:
            return list(mobula.get(self.ref))
        except Exception as error:
            return [Failure(error)]


class RefWaiter:
    """Waits for RefBatches, with the methods that ``Processes`` has for its own batches."""

    def wait(self, batches: Sequence[RefBatch], timeout: float | None) -> RefBatch | None:
        """Returns a batch that has finished, or None if none finishes within ``timeout`` seconds."""
        by_ref = {batch.ref: batch for batch in batches}
        ready, _ = mobula.wait(list(by_ref), timeout=None if timeout is None else max(0.0, timeout))
        return by_ref[ready[0]] if ready else None

    def ended(self, batches: Iterable[RefBatch]) -> list[RefBatch]:
        """Returns those of the batches that have finished, without waiting."""
        return [batch for batch in batches if self.wait([batch], 0)]

    def when_ended(self, batches: Sequence[RefBatch], tell: Callable[[], object]) -> None:
        """Calls ``tell`` once, when all batches have finished."""
        finished = count(1)

        def on_finished() -> None:
            if next(finished) == len(batches):
                tell()

        for batch in batches:
            when_known(batch.ref, on_finished)
