"""Code of the user's that is told what happens in an experiment."""

from __future__ import annotations

from mobula.air import Checkpoint
from mobula.air._metrics import Metrics
from mobula.tune._trial import Trial


class Callback:
    """The base class of callbacks. The driver calls its methods with keyword arguments.

    ``iteration`` counts the steps of the experiment's loop. An exception in a callback stops the experiment.
    """

    def setup(
        self, stop: object = None, num_samples: int | None = None, total_num_samples: int | None = None, **info: object
    ) -> None:
        """Is called before the first trial."""

    def on_step_begin(self, iteration: int, trials: list[Trial], **info: object) -> None:
        """Is called before each step of the experiment's loop."""

    def on_step_end(self, iteration: int, trials: list[Trial], **info: object) -> None:
        """Is called after each step of the experiment's loop."""

    def on_trial_start(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial starts, including after a pause or a failure."""

    def on_trial_restore(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial has started from a checkpoint."""

    def on_trial_result(
        self, iteration: int, trials: list[Trial], trial: Trial, result: Metrics, **info: object
    ) -> None:
        """Is called with each result, before it is written. The trial waits meanwhile."""

    def on_trial_save(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial has a new checkpoint."""

    def on_checkpoint(
        self, iteration: int, trials: list[Trial], trial: Trial, checkpoint: Checkpoint, **info: object
    ) -> None:
        """Is called with each new checkpoint."""

    def on_trial_complete(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial has finished or was stopped."""

    def on_trial_recover(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial has failed and will start again."""

    def on_trial_error(self, iteration: int, trials: list[Trial], trial: Trial, **info: object) -> None:
        """Is called when a trial has failed permanently."""

    def on_experiment_end(self, trials: list[Trial], **info: object) -> None:
        """Is called after the last trial."""

    def get_state(self) -> Metrics | None:
        """Returns what ``set_state`` gets when the experiment is restored."""
        return None

    def set_state(self, state: Metrics) -> None:
        """Restores the result of ``get_state``."""
