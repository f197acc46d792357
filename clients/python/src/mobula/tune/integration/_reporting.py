"""What the callbacks for training libraries have in common."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from mobula.air import Checkpoint, report
from mobula.air._metrics import Metrics

Names: TypeAlias = str | Sequence[str] | Mapping[str, str] | None
"""Which of a library's metrics are reported: all, some, or a dict from Tune's names to the library's."""


def chosen(logged: Metrics, names: Names) -> Metrics:
    """Returns those of the named metrics that a library has logged."""
    listed = [names] if isinstance(names, str) else names or list(logged)
    renamed = listed if isinstance(listed, Mapping) else {name: name for name in listed}
    return {ours: logged[theirs] for ours, theirs in renamed.items() if theirs in logged}


def report_with_file(metrics: Metrics, filename: str, save: Callable[[str], object] | None) -> None:
    """Reports metrics; with save, also a checkpoint of the one file that it writes."""
    if save is None:
        report(metrics)
        return
    with tempfile.TemporaryDirectory() as directory:
        save(os.path.join(directory, filename))
        report(metrics, checkpoint=Checkpoint(directory))


class BoosterReporter:
    """Reports each round of boosting, with metrics named as "eval-logloss". It saves the model every frequency rounds, and after the last."""

    CHECKPOINT_NAME = ""

    def __init__(
        self,
        metrics: Names = None,
        filename: str | None = None,
        frequency: int = 0,
        checkpoint_at_end: bool = True,
        results_postprocessing_fn: Callable[[Metrics], Metrics] | None = None,
    ) -> None:
        self._names, self._filename, self._postprocess = metrics, filename or self.CHECKPOINT_NAME, results_postprocessing_fn or dict
        self._frequency, self._at_end = frequency, checkpoint_at_end

    def _due(self, rounds: int) -> bool:
        return self._frequency > 0 and rounds % self._frequency == 0

    def _report(self, logged: Metrics, save: Callable[[str], object] | None) -> None:
        report_with_file(self._postprocess(chosen(logged, self._names)), self._filename, save)
