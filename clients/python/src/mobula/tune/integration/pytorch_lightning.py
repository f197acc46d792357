"""Reports from a Lightning Trainer."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from typing import Any

from mobula.tune._text import warn
from mobula.tune.integration._reporting import Names, chosen, report_with_file

__all__ = ["TuneReportCallback", "TuneReportCheckpointCallback"]

# Lightning comes as two packages, whose Trainers each want their own Callback: the one that the program has imported is
# meant.
_OLDER = "lightning.pytorch" not in sys.modules and (
    "pytorch_lightning" in sys.modules or importlib.util.find_spec("lightning") is None
)
_Callback: Any = importlib.import_module("pytorch_lightning" if _OLDER else "lightning.pytorch").Callback


class TuneReportCheckpointCallback(_Callback):  # type: ignore[misc]
    """Reports the model's logged metrics and a checkpoint at each hook in ``on``.

    Examples of hooks are "validation_end" and "train_epoch_end".
    """

    def __init__(
        self,
        metrics: Names = None,
        filename: str = "checkpoint",
        save_checkpoints: bool = True,
        on: str | Sequence[str] = "validation_end",
    ) -> None:
        self._names = metrics
        self._filename = filename
        self._save = save_checkpoints
        self._warned = False
        for hook in [on] if isinstance(on, str) else on:
            if not hasattr(_Callback, f"on_{hook}"):
                raise ValueError(f'Lightning has no hook on_{hook}: on must be a name such as "validation_end"')
            setattr(self, f"on_{hook}", self._handle)

    def _handle(self, trainer: Any, *_args: object, **_kwargs: object) -> None:
        if trainer.sanity_checking:
            return
        if metrics := chosen(trainer.callback_metrics, self._names):
            report_with_file(metrics, self._filename, trainer.save_checkpoint if self._save else None)
        elif not self._warned:
            self._warned = True
            warn(
                f"nothing is reported: the model has logged {list(trainer.callback_metrics)}, "
                f"and {self._names or 'any'} is asked for"
            )


class TuneReportCallback(TuneReportCheckpointCallback):
    """Reports without checkpoints."""

    def __init__(self, metrics: Names = None, on: str | Sequence[str] = "validation_end") -> None:
        super().__init__(metrics, save_checkpoints=False, on=on)
