"""Reports from ``xgboost.train``."""

from __future__ import annotations

import os

import xgboost

from mobula.air import Checkpoint
from mobula.air._metrics import Metrics
from mobula.tune.integration._reporting import BoosterReporter

__all__ = ["TuneReportCallback", "TuneReportCheckpointCallback"]


class TuneReportCheckpointCallback(BoosterReporter, xgboost.callback.TrainingCallback):  # type: ignore[misc]
    """An XGBoost callback that reports metrics and checkpoints.

    Pass it in the ``callbacks`` of ``xgboost.train``. It reports after each round, and names each metric after its
    dataset, such as "valid-rmse". `get_model` reads the model from a checkpoint.

    Args:
        metrics: the metrics to report: a name, a list of names, or a dict whose keys are new names for its values. By
            default, all are reported.
        filename: the name of the model's file in a checkpoint. The default is "model.ubj".
        frequency: the number of rounds between two checkpoints. With the default, 0, there are no periodic checkpoints.
        checkpoint_at_end: whether the final model is saved. The default is True.
        results_postprocessing_fn: a function that takes the metrics of a round, and returns those to report. By
            default, they are not changed.
    """

    CHECKPOINT_NAME = "model.ubj"
    _unsaved: Metrics | None = None

    @classmethod
    def get_model(cls, checkpoint: Checkpoint, filename: str = CHECKPOINT_NAME) -> xgboost.Booster:
        """Returns the model of a checkpoint."""
        with checkpoint.as_directory() as directory:
            return xgboost.Booster(model_file=os.path.join(directory, filename))

    def after_iteration(self, model: xgboost.Booster, epoch: int, evals_log: Metrics) -> bool:
        """Reports a round."""
        logged = {
            f"{data}-{name}": values[-1] for data, metrics in evals_log.items() for name, values in metrics.items()
        }
        self._unsaved = None if self._due(epoch + 1) else logged
        self._report(logged, model.save_model if self._unsaved is None else None)
        return False

    def after_training(self, model: xgboost.Booster) -> xgboost.Booster:
        """Reports the last round once more, with the model."""
        if self._at_end and self._unsaved is not None:
            self._report(self._unsaved, getattr(model, "save_model", None))  # cross validation has no model to save
        return model


TuneReportCallback = TuneReportCheckpointCallback
