"""The results of an experiment, by its trials (``tune.run``) or as a list of Results (``Tuner.fit``)."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from mobula.air import Checkpoint, Result
from mobula.air._location import locate
from mobula.air._metrics import Metrics, flatten, lookup, number, sign
from mobula.air._result import RESULT_FILE, read_lines
from mobula.air._storage import StrPath
from mobula.tune import _journal
from mobula.tune._errors import summary
from mobula.tune._metric_check import own_metrics
from mobula.tune._text import shown
from mobula.tune._trial import Trial

if TYPE_CHECKING:
    import pandas

_SCOPES = ("last", "avg", "last-5-avg", "last-10-avg", "all")


def _frame(rows: Sequence[Metrics]) -> pandas.DataFrame:
    try:
        import pandas
    except ImportError as e:
        raise ImportError("a table of results needs pandas: pip install pandas") from e
    return pandas.DataFrame([flatten(row) for row in rows])


def _result(trial: Trial) -> Result:
    metrics = trial.last_result or {"trial_id": trial.trial_id, "config": trial.config}
    return Result(
        metrics, trial.checkpoint, trial.error, trial.path, trial.checkpoints.best, None, trial.location.filesystem
    )


def _value(trial: Trial, metric: str, statistic: str) -> float:
    """Returns a statistic of a trial's metric, or NaN."""
    last: Any = lookup(trial.last_result, metric)
    if (last is None or statistic != "last") and (analysis := trial.metric_analysis.get(metric)):
        return analysis[statistic]
    try:
        return math.nan if last is None else float(last)
    except (TypeError, ValueError, OverflowError):
        return math.nan


class ExperimentAnalysis:
    """The trials of an experiment. Given only a directory, it reads them from there, also while the experiment runs.

    The arguments ``metric`` and ``mode`` of all methods default to those of the experiment.
    """

    _filesystem: object = None  # of remote storage

    def __init__(
        self,
        experiment_checkpoint_path: StrPath,
        *,
        storage_filesystem: object = None,
        trials: list[Trial] | None = None,
        default_metric: str | None = None,
        default_mode: str | None = None,
    ) -> None:
        location = locate(experiment_checkpoint_path, storage_filesystem)
        location = location.parent if location.is_file() else location
        self.experiment_path = location.path
        self._filesystem = location.filesystem
        if trials is None:
            state = _journal.read(location)
            trials = list(state.trials.values())
            default_metric = default_metric or state.metric
            default_mode = default_mode or state.mode
        self.trials = trials
        self.default_metric = default_metric
        self.default_mode = default_mode

    def _goal(self, metric: str | None, mode: str | None) -> tuple[str, str]:
        metric = metric or self.default_metric
        mode = mode or self.default_mode
        if not metric or not mode:
            raise ValueError("the best trial depends on metric and mode: give them here, or to TuneConfig or tune.run")
        return metric, mode

    def get_best_trial(
        self, metric: str | None = None, mode: str | None = None, scope: str = "last", filter_nan_and_inf: bool = True
    ) -> Trial | None:
        """Returns the best trial, or None if none has a value.

        scope says which value of a trial counts: the "last", the best of "all", or a mean: "avg", "last-5-avg",
        "last-10-avg".
        """
        if len(self.trials) == 1 and not (metric or self.default_metric):
            return self.trials[0]
        metric, mode = self._goal(metric, mode)
        if scope not in _SCOPES:
            raise ValueError(f"scope must be one of {', '.join(_SCOPES)}, not {scope!r}")
        scores = {trial: sign(mode) * _value(trial, metric, mode if scope == "all" else scope) for trial in self.trials}
        ranked = (
            trial
            for trial, score in scores.items()
            if math.isfinite(score) or not (filter_nan_and_inf or math.isnan(score))
        )
        return max(ranked, key=scores.__getitem__, default=None)

    def get_best_config(
        self, metric: str | None = None, mode: str | None = None, scope: str = "last"
    ) -> Metrics | None:
        """Returns the configuration of the best trial."""
        trial = self.get_best_trial(metric, mode, scope)
        return trial.config if trial else None

    def get_best_logdir(self, metric: str | None = None, mode: str | None = None, scope: str = "last") -> str | None:
        """Returns the directory of the best trial."""
        trial = self.get_best_trial(metric, mode, scope)
        return trial.path if trial else None

    def get_best_checkpoint(
        self, trial: Trial, metric: str | None = None, mode: str | None = None
    ) -> Checkpoint | None:
        """Returns the best checkpoint of a trial, or None if no checkpoint was reported with the metric."""
        try:
            return _result(trial).get_best_checkpoint(
                *self._goal(metric or self.default_metric or "training_iteration", mode)
            )
        except RuntimeError:
            return None

    def get_last_checkpoint(
        self, trial: Trial | None = None, metric: str = "training_iteration", mode: str = "max"
    ) -> Checkpoint | None:
        """Returns the latest checkpoint of a trial, by default of the one that is best by metric and mode."""
        trial = trial or self.get_best_trial(metric, mode)
        return trial.checkpoint if trial else None

    def get_trial_checkpoints_paths(self, trial: Trial, metric: str | None = None) -> list[tuple[str, float | None]]:
        """Returns the path of each checkpoint of a trial, with its value of a metric."""
        metric = metric or self.default_metric or "training_iteration"
        return [(checkpoint.path, number(result, metric)) for checkpoint, result in trial.checkpoints.kept]

    def get_all_configs(self, prefix: bool = False) -> dict[str, Metrics]:
        """Returns the configurations by trial id. With ``prefix``, the keys are flattened, as in "config/lr"."""
        return {trial.trial_id: flatten({"config": trial.config}) if prefix else trial.config for trial in self.trials}

    def dataframe(self, metric: str | None = None, mode: str | None = None) -> pandas.DataFrame:
        """Returns a row for each trial that has reported: its last result, or with a mode its best."""
        rows = []
        for trial in self.trials:
            row = (
                self._best_row(trial, *self._goal(metric, mode))
                if mode or (metric and self.default_mode)
                else trial.last_result
            )
            if row:
                rows.append({**row, "config": trial.config, "logdir": trial.trial_id})
                rows[-1].pop("experiment_tag", None)
        return _frame(rows)

    def _best_row(self, trial: Trial, metric: str, mode: str) -> Metrics:
        rows = (row for row in read_lines(trial.location / RESULT_FILE) if number(row, metric) is not None)
        return max(rows, key=lambda row: sign(mode) * lookup(row, metric), default=trial.last_result)

    def why_no_best(self, metric: str | None = None) -> str:
        """Returns the reason why no trial is the best."""
        reported = (
            ", ".join({name: None for trial in self.trials for name in own_metrics(trial.last_result)}) or "nothing"
        )
        reason = (
            f"none of {len(self.trials)} trials has a finite value of {metric or self.default_metric!r}; "
            f"they reported {shown(reported, 1000)}"
        )
        return f"{reason}\n{summary(self.trials)}".rstrip()

    @property
    def best_trial(self) -> Trial:
        """The trial with the best last result. Raises RuntimeError if there is none."""
        trial = self.get_best_trial()
        if trial is None:
            raise RuntimeError(self.why_no_best())
        return trial

    @property
    def best_config(self) -> Metrics:
        """The configuration of the best trial."""
        return self.best_trial.config

    @property
    def best_result(self) -> Metrics:
        """The last result of the best trial."""
        return self.best_trial.last_result

    @property
    def best_logdir(self) -> str:
        """The directory of the best trial."""
        return self.best_trial.path

    @property
    def best_checkpoint(self) -> Checkpoint | None:
        """The best checkpoint of the best trial."""
        return self.get_best_checkpoint(self.best_trial)

    @property
    def best_dataframe(self) -> pandas.DataFrame:
        """All results of the best trial."""
        return _result(self.best_trial).metrics_dataframe

    @property
    def best_result_df(self) -> pandas.DataFrame:
        """The last result of the best trial, as a table."""
        return _frame([self.best_result]).set_index("trial_id")

    @property
    def results(self) -> dict[str, Metrics]:
        """The last results by trial id."""
        return {trial.trial_id: trial.last_result for trial in self.trials}

    @property
    def results_df(self) -> pandas.DataFrame:
        """The last results, indexed by trial id."""
        return _frame([_result(trial).metrics for trial in self.trials]).set_index("trial_id")

    @property
    def trial_dataframes(self) -> dict[str, pandas.DataFrame]:
        """All results by trial id."""
        return {trial.trial_id: _result(trial).metrics_dataframe for trial in self.trials}


class ResultGrid:
    """The Results of an experiment, one for each trial, in the order in which the trials were created.

    ``Tuner.fit`` returns it. It supports ``len``, indexing and iteration.

    Args:
        experiment_analysis: the experiment. To read an earlier one, pass ``ExperimentAnalysis(directory)``.

    Examples:
        >>> from mobula import tune
        >>> results = tune.Tuner(
        ...     lambda config: {"loss": config["x"] ** 2},
        ...     param_space={"x": tune.grid_search([-2, 1])},
        ...     run_config=tune.RunConfig(verbose=0),
        ... ).fit()
        >>> [result.metrics["loss"] for result in results], results.num_errors
        ([4, 1], 0)
        >>> results.get_dataframe()[["config/x", "loss"]]
           config/x  loss
        0        -2     4
        1         1     1
        >>> len(tune.ResultGrid(tune.ExperimentAnalysis(results.experiment_path)))
        2
    """

    def __init__(self, experiment_analysis: ExperimentAnalysis) -> None:
        self._experiment_analysis = experiment_analysis
        self._results = [_result(trial) for trial in experiment_analysis.trials]
        self.experiment_path = experiment_analysis.experiment_path

    def get_best_result(
        self, metric: str | None = None, mode: str | None = None, scope: str = "last", filter_nan_and_inf: bool = True
    ) -> Result:
        """Returns the result of the best trial. If there is only one trial, it returns that trial's result.

        Args:
            metric: the metric that ranks the trials. The default is that of the TuneConfig.
            mode: "min" or "max". The default is that of the TuneConfig.
            scope: which value of a trial counts. It is the "last" (the default), the best of "all", or one of the means
                "avg", "last-5-avg" and "last-10-avg".
            filter_nan_and_inf: whether trials with an infinite value are left out. The default is True. Trials with NaN
                are always left out.

        Raises:
            ValueError: the metric or the mode is not known.
            RuntimeError: no trial has a value.

        Examples:
            >>> from mobula import tune
            >>> def replay(config):
            ...     for loss in config["losses"]:
            ...         tune.report({"loss": loss})
            >>> space = {"losses": tune.grid_search([[1, 5], [3, 2]])}
            >>> results = tune.Tuner(replay, param_space=space, run_config=tune.RunConfig(verbose=0)).fit()
            >>> results.get_best_result("loss", "min").config
            {'losses': [3, 2]}
            >>> results.get_best_result("loss", "min", scope="all").config
            {'losses': [1, 5]}
        """
        analysis = self._experiment_analysis
        if len(self) == 1:
            return self[0]
        trial = analysis.get_best_trial(metric, mode, scope, filter_nan_and_inf)
        if trial is None:
            raise RuntimeError(analysis.why_no_best(metric))
        return self[analysis.trials.index(trial)]

    def get_dataframe(self, filter_metric: str | None = None, filter_mode: str | None = None) -> pandas.DataFrame:
        """Returns a row for each trial that has reported. The columns of the configuration begin with "config/".

        By default, a row is the trial's last result. The table needs pandas.

        Args:
            filter_metric: makes each row the trial's best result by this metric.
            filter_mode: "min" or "max". If only one of the two arguments is given, the TuneConfig supplies the other.
        """
        return self._experiment_analysis.dataframe(filter_metric, filter_mode)

    @property
    def filesystem(self) -> Any:
        """The ``pyarrow.fs.FileSystem`` that contains ``experiment_path``, or None if pyarrow is not installed."""
        return locate(self.experiment_path, self._experiment_analysis._filesystem).arrow_filesystem()

    @property
    def errors(self) -> list[BaseException]:
        """The exceptions of the trials that failed."""
        return [result.error for result in self if result.error is not None]

    @property
    def num_errors(self) -> int:
        """How many trials failed."""
        return len(self.errors)

    @property
    def num_terminated(self) -> int:
        """How many trials finished without a failure."""
        return sum(trial.status == Trial.TERMINATED for trial in self._experiment_analysis.trials)

    def __len__(self) -> int:
        return len(self._results)

    def __getitem__(self, index: int) -> Result:
        return self._results[index]

    def __iter__(self) -> Iterator[Result]:
        return iter(self._results)

    def __repr__(self) -> str:
        return f"ResultGrid({len(self)} trials, {self.num_errors} failed, in {self.experiment_path})"
