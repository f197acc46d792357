"""Ray's environment variables that change the results of Train and Tune."""

import ctypes
import tempfile
import time
from pathlib import Path

import pytest

from mobula import train, tune
from mobula.train import Checkpoint, DataParallelTrainer, FailureConfig, RunConfig, ScalingConfig


def trainer(function, **run):
    return DataParallelTrainer(function, scaling_config=ScalingConfig(1), run_config=RunConfig(name="run", **run))


def test_ray_storage_is_the_default_storage_of_tune_but_not_of_train(node, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("RAY_STORAGE", str(tmp_path / "preset"))
    assert Path(tune.Tuner(lambda config: {"x": 1}).fit().experiment_path).parent == tmp_path / "preset"
    assert Path(tune.run(lambda config: {"x": 1}).experiment_path).parent == tmp_path / "preset"
    assert RunConfig(storage_path=tmp_path).storage_path == str(tmp_path)
    assert Path(trainer(lambda: None).fit().path) == tmp_path / "home/ray_results/run"
    assert Path(trainer(lambda: None, storage_path=tmp_path / "preset").fit().path) == tmp_path / "preset/run"


def test_the_first_version_of_train_runs_a_training_as_a_trial(node, tmp_path, monkeypatch):
    monkeypatch.setenv("RAY_TRAIN_V2_ENABLED", "0")
    monkeypatch.setenv("RAY_STORAGE", str(tmp_path))
    seen = []

    class Watcher(tune.Callback):
        def on_trial_result(self, iteration, trials, trial, result, **info):
            seen.append(result["resumed"])

    def function():
        with tempfile.TemporaryDirectory() as directory:
            train.report({"resumed": bool(train.get_checkpoint())}, Checkpoint.from_directory(directory))

    for _ in range(2):
        result = trainer(function, callbacks=[Watcher()]).fit()
        assert Path(result.checkpoint.path).relative_to(result.path) == Path("checkpoint_000000")
        assert Path(result.path).parent == tmp_path / "run"
    assert seen == [False, False]
    with pytest.raises(train.TrainingFailedError, match="ZeroDivisionError"):
        trainer(lambda: 1 / 0).fit()


def test_a_run_that_has_begun_without_the_first_version_resumes(node, tmp_path, monkeypatch):
    def function():
        with tempfile.TemporaryDirectory() as directory:
            train.report({"resumed": bool(train.get_checkpoint())}, Checkpoint.from_directory(directory))

    trainer(function, storage_path=tmp_path).fit()
    monkeypatch.setenv("RAY_TRAIN_V2_ENABLED", "0")
    assert trainer(function, storage_path=tmp_path).fit().metrics["resumed"]


def test_a_worker_that_does_not_answer_has_failed(node, tmp_path, monkeypatch):
    monkeypatch.setenv("RAY_TRAIN_WORKER_HEALTH_CHECK_TIMEOUT_S", "4")

    def function():
        if not (stuck := tmp_path / "stuck").exists():
            stuck.touch()
            ctypes.PyDLL(None).sleep(600)  # which keeps the GIL
        time.sleep(7)  # A worker that is only slow still answers.
        return "done"

    errors = []

    class Watcher(train.UserCallback):
        def after_exception(self, run_context, worker_exceptions):
            errors.append(str(worker_exceptions[0]))

    run = {"storage_path": tmp_path, "failure_config": FailureConfig(max_failures=1), "callbacks": [Watcher()]}
    assert trainer(function, **run).fit().return_value == "done"
    assert errors == ["it has not answered for 4 s; RAY_TRAIN_WORKER_HEALTH_CHECK_TIMEOUT_S sets this limit"]


def test_a_timeout_that_is_no_number_gives_a_warning(node, tmp_path, monkeypatch):
    monkeypatch.setenv("RAY_TRAIN_WORKER_HEALTH_CHECK_TIMEOUT_S", "soon")
    with pytest.warns(UserWarning, match="'soon' is not a positive number"):
        trainer(lambda: None, storage_path=tmp_path).fit()
