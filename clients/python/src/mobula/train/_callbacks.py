"""The callbacks that receive the events of a training run in the driver."""

from __future__ import annotations

from dataclasses import dataclass

from mobula import air
from mobula._library_api.ray_options import refuse_attributes
from mobula.air import Checkpoint, RunConfig, ScalingConfig
from mobula.air._metrics import Metrics

CHECKPOINT_PATH_KEY = "checkpoint_path"


@dataclass(frozen=True, slots=True)
class RunContext:
    """The settings of the training run that calls a callback."""

    run_config: RunConfig
    scaling_config: ScalingConfig
    train_loop_config: Metrics | None

    def get_run_config(self) -> RunConfig:
        """Returns ``run_config``."""
        return self.run_config


@refuse_attributes("after_health_decision")
class UserCallback:
    """The base class of a trainer's ``RunConfig(callbacks=...)``.

    The workers wait while a callback runs, and an exception stops the run.
    """

    def after_report(self, run_context: RunContext, metrics: list[Metrics], checkpoint: Checkpoint | None) -> None:
        """Is called with the metrics of all ranks, when their checkpoint is stored."""

    def after_exception(self, run_context: RunContext, worker_exceptions: dict[int, BaseException]) -> None:
        """Is called when workers have failed, whether or not the group starts again."""


class TuneReportCallback(UserCallback):
    """A callback for a Tune trial that calls ``fit``.

    It reports the metrics of rank 0 to Tune, with ``checkpoint_path``.
    """

    def after_report(self, run_context: RunContext, metrics: list[Metrics], checkpoint: Checkpoint | None) -> None:
        """Reports to Tune."""
        air.report({**metrics[0], **({CHECKPOINT_PATH_KEY: checkpoint.path} if checkpoint else {})})
