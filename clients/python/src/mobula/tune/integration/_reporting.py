"""What the callbacks for training libraries have in common."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from mobula._library_api.ray_options import ray_keywords
from mobula.air import Checkpoint, get_context, report
from mobula.air._metrics import Metrics
from mobula.tune._text import warn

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
    """Reports each round of boosting, with metrics named as "eval-logloss".

    It saves the model every frequency rounds, and after the last.
    """

    CHECKPOINT_NAME = ""
    _warned = False

    @ray_keywords(refuse_others=True)
    def __init__(
        self,
        metrics: Names = None,
        filename: str | None = None,
        frequency: int = 0,
        checkpoint_at_end: bool = True,
        results_postprocessing_fn: Callable[[Metrics], Metrics] | None = None,
    ) -> None:
        self._names, self._filename, self._postprocess = (
            metrics,
            filename or self.CHECKPOINT_NAME,
            results_postprocessing_fn or dict,
        )
        self._frequency = frequency
        self._at_end = checkpoint_at_end

    def _due(self, rounds: int) -> bool:
        return self._frequency > 0 and rounds % self._frequency == 0

    def _report(self, logged: Metrics, save: Callable[[str], object] | None) -> None:
        names = [self._names] if isinstance(self._names, str) else self._names or ()
        missing = [name for name in (names.values() if isinstance(names, Mapping) else names) if name not in logged]
        if missing and not self._warned:
            self._warned = True
            warn(f"{', '.join(missing)} cannot be reported: the model has logged {', '.join(logged) or 'nothing'}")
        # In a distributed training every rank has the same model, so rank 0 saves it.
        report_with_file(
            self._postprocess(chosen(logged, self._names)), self._filename, None if get_context().world_rank else save
        )
