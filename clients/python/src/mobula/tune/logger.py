"""Callbacks that log results. JSON, CSV and TensorBoard files are always written, and need no callback."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics
from mobula.tune._callback import Callback
from mobula.tune._trial import Trial

__all__ = ["CSVLoggerCallback", "JsonLoggerCallback", "LoggerCallback", "TBXLoggerCallback", "pretty_print"]


class LoggerCallback(Callback):
    """A callback that looks at one trial at a time: a subclass overrides the ``log_`` methods."""

    def log_trial_start(self, trial: Trial) -> None:
        """Is called when a trial starts, also after a pause or a failure."""

    def log_trial_restore(self, trial: Trial) -> None:
        """Is called when a trial has started from a checkpoint."""

    def log_trial_save(self, trial: Trial) -> None:
        """Is called when a trial has a new checkpoint."""

    def log_trial_result(self, iteration: int, trial: Trial, result: Metrics) -> None:
        """Is called with each result."""

    def log_trial_end(self, trial: Trial, failed: bool = False) -> None:
        """Is called when a trial has ended."""

    def on_trial_start(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Calls ``log_trial_start``."""
        self.log_trial_start(trial)

    def on_trial_restore(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Calls ``log_trial_restore``."""
        self.log_trial_restore(trial)

    def on_trial_save(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Calls ``log_trial_save``."""
        self.log_trial_save(trial)

    def on_trial_result(
        self, iteration: int, trials: list[Trial], trial: Trial, result: Metrics, **info: object
    ) -> None:
        """Calls ``log_trial_result``."""
        self.log_trial_result(iteration, trial, result)

    def on_trial_complete(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Calls ``log_trial_end``."""
        self.log_trial_end(trial, failed=False)

    def on_trial_error(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Calls ``log_trial_end``."""
        self.log_trial_end(trial, failed=True)


@refuse_attributes("update_config")
class JsonLoggerCallback(LoggerCallback):
    """Has no effect, because every trial writes result.json."""


class CSVLoggerCallback(LoggerCallback):
    """Has no effect, because every trial writes progress.csv."""


@refuse_attributes("VALID_HPARAMS VALID_NP_HPARAMS")
class TBXLoggerCallback(LoggerCallback):
    """Has no effect, because every trial writes TensorBoard events."""


def pretty_print(result: Metrics, exclude: Collection[str] | None = None) -> str:
    """Returns a result as indented lines, without its configuration."""
    left_out = {"config", "hist_stats", *(exclude or ())}
    return "".join(
        _lines({name: value for name, value in result.items() if name not in left_out and value is not None}, "")
    )


def _lines(values: Metrics, indent: str) -> Iterator[str]:
    for name in sorted(values, key=str):
        if isinstance(values[name], dict) and values[name]:
            yield f"{indent}{name}:\n"
            yield from _lines(values[name], indent + "  ")
        else:
            yield f"{indent}{name}: {values[name]}\n"
