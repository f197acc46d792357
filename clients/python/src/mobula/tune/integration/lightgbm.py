"""Reports from ``lightgbm.train``."""

from __future__ import annotations

import os

import lightgbm

from mobula.air import Checkpoint
from mobula.tune.integration._reporting import BoosterReporter

__all__ = ["TuneReportCallback", "TuneReportCheckpointCallback"]


class TuneReportCheckpointCallback(BoosterReporter):
    """A callback of LightGBM that reports metrics and checkpoints."""

    CHECKPOINT_NAME = "model.txt"

    @classmethod
    def get_model(cls, checkpoint: Checkpoint, filename: str = CHECKPOINT_NAME) -> lightgbm.Booster:
        """Returns the model of a checkpoint."""
        return lightgbm.Booster(model_file=os.path.join(checkpoint.path, filename))

    def __call__(self, env: lightgbm.callback.CallbackEnv) -> None:
        """Reports a round."""
        rounds = env.iteration + 1
        due = self._due(rounds) or (self._at_end and rounds == env.end_iteration)
        self._report({f"{data}-{name}": value for data, name, value, *_ in env.evaluation_result_list}, env.model.save_model if due else None)


TuneReportCallback = TuneReportCheckpointCallback
