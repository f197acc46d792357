"""Reports from ``lightgbm.train``."""

from __future__ import annotations

import os

import lightgbm

from mobula.air import Checkpoint
from mobula.air._metrics import Metrics
from mobula.tune.integration._reporting import BoosterReporter

__all__ = ["TuneReportCallback", "TuneReportCheckpointCallback"]


class TuneReportCheckpointCallback(BoosterReporter):
    """A LightGBM callback that reports metrics and checkpoints.

    Pass it in the ``callbacks`` of ``lightgbm.train``. It reports after each round, and names each metric after its
    dataset, such as "valid-l2". `get_model` reads the model from a checkpoint.

    Args:
        metrics: the metrics to report: a name, a list of names, or a dict whose keys are new names for its values. By
            default, all are reported.
        filename: the name of the model's file in a checkpoint. The default is "model.txt".
        frequency: the number of rounds between two checkpoints. With the default, 0, there are no periodic checkpoints.
        checkpoint_at_end: whether the final model is saved. The default is True.
            After an early stop, you must call `after_training` to save it.
        results_postprocessing_fn: a function that takes the metrics of a round, and returns those to report. By
            default, they are not changed.
    """

    CHECKPOINT_NAME = "model.txt"
    _unsaved: Metrics | None = None

    @classmethod
    def get_model(cls, checkpoint: Checkpoint, filename: str = CHECKPOINT_NAME) -> lightgbm.Booster:
        """Returns the model of a checkpoint."""
        with checkpoint.as_directory() as directory:
            return lightgbm.Booster(model_file=os.path.join(directory, filename))

    def __call__(self, env: lightgbm.callback.CallbackEnv) -> None:
        """Reports a round. In cross validation, "valid-l2" also comes as "valid-l2-mean" and "valid-l2-stdv"."""
        rounds = env.iteration + 1
        due = self._due(rounds) or (self._at_end and rounds == env.end_iteration)
        logged = {}
        for data, metric, value, _, *spread in env.evaluation_result_list or ():
            # before version 4.6, the metric names its data
            name = metric.replace(" ", "-", 1) if data == "cv_agg" else f"{data}-{metric}"
            logged[name] = value
            if spread and spread[0] is not None:
                logged.update({f"{name}-mean": value, f"{name}-stdv": spread[0]})
        self._unsaved = None if due else logged
        self._report(logged, env.model.save_model if due else None)

    def after_training(self, model: lightgbm.Booster) -> None:
        """Reports the last round again with the model, unless that was saved.

        Call it yourself, because LightGBM does not notify callbacks of an early stop.
        """
        if self._at_end and self._unsaved is not None:
            self._report(self._unsaved, model.save_model)
            self._unsaved = None


TuneReportCallback = TuneReportCheckpointCallback
