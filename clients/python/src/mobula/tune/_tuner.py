"""The Tuner."""

from __future__ import annotations

import dataclasses

from mobula.air import RunConfig
from mobula.air._location import locate
from mobula.air._storage import StrPath
from mobula.tune import _journal, _settings
from mobula.tune._analysis import ExperimentAnalysis, ResultGrid
from mobula.tune._errors import TuneError
from mobula.tune._experiment import conduct
from mobula.tune._plan import Plan, Resume, Space, TuneConfig
from mobula.tune._registry import Tunable


def _completed(run: RunConfig, of_trainer: RunConfig) -> RunConfig:
    """Returns a RunConfig with the trainer's settings where it has none.

    Train's own callbacks stay with the trainer, which calls them.
    """
    callbacks = [callback for callback in of_trainer.callbacks or () if not hasattr(callback, "after_report")]
    default = RunConfig()
    given = {
        field.name: getattr(run, field.name)
        for field in dataclasses.fields(run)
        if getattr(run, field.name) != getattr(default, field.name)
    }
    if "storage_path" in given:  # a path belongs to the file system that was given with it
        given["storage_filesystem"] = run.storage_filesystem
    return dataclasses.replace(dataclasses.replace(of_trainer, callbacks=callbacks), **given)


class Tuner:
    """An experiment, which runs a trainable with configurations from a search space.

    Args:
        trainable: what each trial runs. It is a function that takes the configuration, a subclass of `Trainable`, a
            trainer of ``mobula.train``, or a registered name such as "PPO".
        param_space: a dict of constants and of values that vary, such as ``tune.uniform(0, 1)``. It may be nested, or
            be a configuration of ``mobula.rl``. By default, the configuration is empty.
        tune_config: the metric, the number of samples, the searcher and the scheduler. By default, the grid runs once.
        run_config: the storage, the stopping conditions and the callbacks. The default is ``RunConfig()``. The
            ``run_config`` of a trainer supplies the settings that this one leaves at their defaults.

    Examples:
        >>> from mobula import tune
        >>> def objective(config):
        ...     return {"loss": (config["x"] - 2) ** 2}
        >>> tuner = tune.Tuner(
        ...     objective,
        ...     param_space={"x": tune.grid_search([1, 2, 3])},
        ...     tune_config=tune.TuneConfig(metric="loss", mode="min"),
        ...     run_config=tune.RunConfig(verbose=0),
        ... )
        >>> tuner.fit().get_best_result().config
        {'x': 2}
    """

    def __init__(
        self,
        trainable: Tunable,
        *,
        param_space: Space | None = None,
        tune_config: TuneConfig | None = None,
        run_config: RunConfig | None = None,
    ) -> None:
        self._trainable = trainable
        self._space = param_space
        self._tune = tune_config or TuneConfig()
        self._run = run_config or RunConfig()
        if not isinstance(self._tune, TuneConfig) or not isinstance(self._run, RunConfig):
            raise TypeError(
                "tune_config and run_config must be a TuneConfig and a RunConfig, "
                f"not {tune_config!r} and {run_config!r}"
            )
        if isinstance(own := getattr(trainable, "run_config", None), RunConfig):
            self._run = _completed(self._run, own)
        self._options: dict[str, object] = {}  # those of a restored experiment that `tune.run` has started
        self._resume: Resume | None = None
        self._results: ResultGrid | None = None

    def fit(self) -> ResultGrid:
        """Runs the trials. Failures are listed in the results' ``errors``. After Ctrl-C, it returns the results so far.

        Raises:
            TuneError: a trial needs resources that the cluster does not have, or does not report the metric.
            OSError: the results cannot be written.
        """
        self._results = ResultGrid(
            conduct(Plan(self._trainable, self._space, self._tune, self._run, self._options), self._resume)
        )
        return self._results

    def get_results(self) -> ResultGrid:
        """Returns the results of ``fit``, or those in the directory of a restored experiment."""
        if self._results is not None:
            return self._results
        if self._resume is None:
            raise RuntimeError("there are no results before fit()")
        directory = self._run.storage / str(self._run.name)
        return ResultGrid(ExperimentAnalysis(directory.path, storage_filesystem=directory.filesystem))

    @classmethod
    def can_restore(cls, path: StrPath, storage_filesystem: object = None) -> bool:
        """Reports whether a directory contains an experiment.

        Args:
            path: the directory or URI of the experiment, which is ``storage_path/name``.
            storage_filesystem: the pyarrow file system that contains ``path``. By default, the path determines it.

        Examples:
            >>> from mobula import tune
            >>> tune.Tuner.can_restore("results/never_started")
            False
        """
        directory = locate(path, storage_filesystem)
        return (directory / _settings.FILE).is_file() and bool(_journal.events(directory))

    @classmethod
    def restore(
        cls,
        path: StrPath,
        trainable: Tunable,
        resume_unfinished: bool = True,
        resume_errored: bool = False,
        restart_errored: bool = False,
        param_space: Space | None = None,
        storage_filesystem: object = None,
    ) -> Tuner:
        """Restores an experiment from its directory, so that ``fit`` continues it.

        Finished trials are not repeated. The method reads pickles, so the directory must be trusted.

        Args:
            path: the directory or URI of the experiment, which may have been moved.
            trainable: the trainable that the experiment ran.
            resume_unfinished: whether unfinished trials resume from their latest checkpoints, and the remaining trials
                are created. The default is True.
            resume_errored: whether failed trials resume from their latest checkpoints. The default is False.
            restart_errored: whether failed trials restart from the beginning. The default is False.
            param_space: the same search space again. It is needed if the space has refs or other objects that did not
                outlive the earlier program. By default, the stored space is used.
            storage_filesystem: the pyarrow file system that contains ``path``. By default, the path determines it.

        Raises:
            TuneError: the directory has no experiment, or its settings cannot be read.

        Examples:
            The trial fails after its first checkpoint, and resumes from that checkpoint in the restored experiment:

            >>> from mobula import tune
            >>> def fail_once(config):
            ...     if tune.get_checkpoint() is None:
            ...         tune.report({"resumed": False}, checkpoint=tune.Checkpoint.from_dict({}))
            ...         raise RuntimeError("a simulated failure")
            ...     tune.report({"resumed": True})
            >>> run_config = tune.RunConfig(name="first", storage_path="results", verbose=0)
            >>> tune.Tuner(fail_once, run_config=run_config).fit().num_errors
            1
            >>> tune.Tuner.restore("results/first", fail_once, resume_errored=True).fit()[0].metrics["resumed"]
            True
        """
        directory = locate(path, storage_filesystem)
        if not cls.can_restore(directory.path, directory.filesystem):
            raise TuneError(
                f"{directory} has no experiment to restore: give the directory that has {_settings.FILE} and "
                f"{_journal.FILE}"
            )
        space, tune, run, options = _settings.read(directory, trainable, param_space)
        tuner = cls(trainable, param_space=space, tune_config=tune, run_config=run)
        tuner._options = options
        tuner._run = dataclasses.replace(
            run, storage_path=directory.parent.path, storage_filesystem=directory.filesystem, name=directory.name
        )
        tuner._resume = Resume(resume_unfinished, resume_errored, restart_errored)
        return tuner
