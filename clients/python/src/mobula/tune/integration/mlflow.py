"""Logs trials and trainings to MLflow."""

from __future__ import annotations

import importlib
import os
import re
import time
from collections.abc import Mapping
from typing import Any

from mobula.air import get_context
from mobula.air._metrics import Metrics, flatten
from mobula.tune._trial import Trial
from mobula.tune.logger import LoggerCallback

__all__ = ["MLflowLoggerCallback", "setup_mlflow"]


def _mlflow() -> Any:
    try:
        import mlflow
    except ImportError as e:
        raise ImportError("logging to MLflow needs its package: pip install mlflow-skinny") from e
    return mlflow


def _key(name: str) -> str:
    """Returns a name with only the characters that MLflow allows."""
    return re.sub(r"[^\w\-./ :]", "_", name)


def _params(config: Mapping[str, object]) -> dict[str, str]:
    return {_key(name): str(value) for name, value in flatten(config).items()}


def _experiment_id(client: Any, name: str | None, create: bool, artifact_location: str | None = None) -> str:
    """Returns the id of the experiment with a name.

    Without a name, MLflow's environment variables choose it, as they do for MLflow itself.
    """
    name = name or os.environ.get("MLFLOW_EXPERIMENT_NAME")
    if not name:
        return os.environ.get("MLFLOW_EXPERIMENT_ID", "0")
    if create and client.get_experiment_by_name(name) is None:
        try:
            return str(client.create_experiment(name, artifact_location))
        except _mlflow().MlflowException:
            if client.get_experiment_by_name(name) is None:  # otherwise another trial has created it meanwhile
                raise
    if (experiment := client.get_experiment_by_name(name)) is None:
        raise ValueError(
            f"MLflow has no experiment named {name!r}: create it, or pass create_experiment_if_not_exists=True"
        )
    return str(experiment.experiment_id)


class MLflowLoggerCallback(LoggerCallback):
    """Logs each trial as an MLflow run, from the driver. A restored trial continues its run.

    Args:
        tracking_uri: by default MLflow's own setting.
        registry_uri: by default MLflow's own setting.
        experiment_name: the MLflow experiment, which is created if it is missing.
        tags: are set on every run.
        tracking_token: authenticates with the tracking server.
        save_artifact: the directory of a trial is logged when the trial ends.
        log_params_on_trial_end: the configuration is logged at the end and not at the start, for schedulers that change
            it.
    """

    def __init__(
        self,
        tracking_uri: str | None = None,
        *,
        registry_uri: str | None = None,
        experiment_name: str | None = None,
        tags: Mapping[str, object] | None = None,
        tracking_token: str | None = None,
        save_artifact: bool = False,
        log_params_on_trial_end: bool = False,
    ) -> None:
        if tracking_token:  # not kept here, since callbacks are pickled into the experiment's directory
            os.environ["MLFLOW_TRACKING_TOKEN"] = tracking_token
        self.tracking_uri = tracking_uri
        self.registry_uri = registry_uri
        self.experiment_name = experiment_name
        self.tags = dict(tags or {})
        self._save_artifact = save_artifact
        self._params_at_end = log_params_on_trial_end
        self._client: Any = None
        self._experiment = ""
        self._runs: dict[str, str] = {}

    def __getstate__(self) -> Metrics:
        return {**vars(self), "_client": None, "_runs": {}}

    def setup(
        self, stop: object = None, num_samples: int | None = None, total_num_samples: int | None = None, **info: object
    ) -> None:
        """Connects to MLflow, and finds or creates the experiment."""
        self._client = _mlflow().MlflowClient(self.tracking_uri, self.registry_uri)
        self._experiment = _experiment_id(self._client, self.experiment_name, create=True)

    def log_trial_start(self, trial: Trial) -> None:
        """Begins the trial's run, or finds the one that it had before the experiment was restored."""
        if trial.trial_id in self._runs:
            return
        unique = _key(f"{trial.location.parent.name}/{trial.trial_id}")
        if earlier := self._client.search_runs([self._experiment], f"tags.tune_trial = '{unique}'", max_results=1):
            self._runs[trial.trial_id] = earlier[0].info.run_id
            self._client.update_run(self._runs[trial.trial_id], "RUNNING")
            return
        tags = {**self.tags, "trial_name": str(trial), "tune_trial": unique}
        self._runs[trial.trial_id] = self._client.create_run(
            self._experiment, tags=tags, run_name=str(trial)
        ).info.run_id
        if not self._params_at_end:
            self._log_params(trial)

    def _log_params(self, trial: Trial) -> None:
        param = importlib.import_module("mlflow.entities").Param
        self._client.log_batch(
            self._runs[trial.trial_id], params=[param(*item) for item in _params(trial.config).items()]
        )

    def log_trial_result(self, iteration: int, trial: Trial, result: Metrics) -> None:
        """Logs the numbers of a result, at its timesteps_total or else its training_iteration."""
        metric = importlib.import_module("mlflow.entities").Metric
        now = int(time.time() * 1000)
        step = int(result.get("timesteps_total") or result["training_iteration"])
        numbers = {
            name: value for name, value in flatten({**result, "config": {}}).items() if isinstance(value, int | float)
        }
        self._client.log_batch(
            self._runs[trial.trial_id], [metric(_key(name), float(value), now, step) for name, value in numbers.items()]
        )

    def log_trial_end(self, trial: Trial, failed: bool = False) -> None:
        """Ends the trial's run."""
        if trial.trial_id not in self._runs:
            return
        run_id = self._runs[trial.trial_id]
        # a resumed trial has ended before, and parameters cannot change
        if self._params_at_end and not self._client.get_run(run_id).data.params:
            self._log_params(trial)
        if self._save_artifact:
            self._client.log_artifacts(run_id, trial.local_path)
            for checkpoint, _ in trial.checkpoints.kept if trial.location.remote else ():
                with checkpoint.as_directory() as directory:
                    self._client.log_artifacts(run_id, directory, checkpoint.location.name)
        self._client.set_terminated(self._runs.pop(trial.trial_id), "FAILED" if failed else "FINISHED")

    def on_experiment_end(self, trials: list[Trial], **info: object) -> None:
        """Marks the runs of trials that were interrupted as killed."""
        while self._runs:
            self._client.set_terminated(self._runs.popitem()[1], "KILLED")


class _Disabled:
    """Stands for the module mlflow on a rank that does not log. Every attribute and every call gives this object."""

    def __getattr__(self, name: str) -> _Disabled:
        return self

    def __call__(self, *args: object, **kwargs: object) -> _Disabled:
        return self


def setup_mlflow(
    config: Metrics | None = None,
    tracking_uri: str | None = None,
    registry_uri: str | None = None,
    experiment_id: str | None = None,
    experiment_name: str | None = None,
    tracking_token: str | None = None,
    artifact_location: str | None = None,
    run_name: str | None = None,
    create_experiment_if_not_exists: bool = False,
    tags: Mapping[str, object] | None = None,
    rank_zero_only: bool = True,
) -> Any:
    """Starts an MLflow run in a trial or a training function, and returns the module mlflow.

    It logs config as the run's parameters.

    The experiment and the run are by default named after those of Tune or Train. With rank_zero_only, other ranks get
    an object that logs nothing.
    """
    context = get_context()
    if rank_zero_only and context.world_rank:
        return _Disabled()
    mlflow = _mlflow()
    if tracking_token:
        os.environ["MLFLOW_TRACKING_TOKEN"] = tracking_token
    if tracking_uri:
        mlflow.set_tracking_uri(tracking_uri)
    if registry_uri:
        mlflow.set_registry_uri(registry_uri)
    if experiment_id is None:
        name = experiment_name or (
            None if {"MLFLOW_EXPERIMENT_NAME", "MLFLOW_EXPERIMENT_ID"} & set(os.environ) else context.experiment_name
        )
        experiment_id = _experiment_id(mlflow.MlflowClient(), name, create_experiment_if_not_exists, artifact_location)
    if mlflow.active_run():  # of the previous trial in this process
        mlflow.end_run()
    mlflow.set_experiment(experiment_id=experiment_id)
    mlflow.start_run(run_name=run_name or context.trial_name, tags=dict(tags or {}))
    mlflow.log_params(_params(config or {}))
    return mlflow
