"""Checkpoints are made when they are asked for, are deleted only when they are known to be worse, and are found again
from the directory.
"""

import math
import pickle
from pathlib import Path

import pyarrow.fs
import pytest
from tuning import Counting, counting, run

from mobula import train, tune
from mobula.air._keeper import Keeper
from mobula.tune.schedulers import FIFOScheduler

pytestmark = pytest.mark.usefixtures("node")


def ask(result):
    result["should_checkpoint"] = result["step"] in (1, 3)
    return result


class AskingCallback(tune.Callback):
    def on_trial_result(self, iteration, trials, trial, result, **info):
        ask(result)


class AskingScheduler(FIFOScheduler):
    def on_trial_result(self, tune_controller, trial, result):
        ask(result)
        return self.CONTINUE


@pytest.mark.parametrize("who", ["step", "callback", "scheduler", "stopper"])
def test_should_checkpoint_is_obeyed_whoever_sets_it(tmp_path, who):
    class Asking(Counting):
        def step(self):
            return {**super().step(), "should_checkpoint": who == "step" and self.iteration in (0, 2)}

    options = {
        "callback": {"callbacks": [AskingCallback()]},
        "scheduler": {"scheduler": AskingScheduler()},
        "stopper": {"stop": lambda trial_id, result: ask(result)["step"] == 5},
    }
    results = tune.ResultGrid(
        run(tmp_path, Asking, checkpoint_at_end=True, **{"stop": {"step": 5}, **options.get(who, {})})
    )
    for result in (results[0], tune.Result.from_path(results[0].path)):
        assert [(metrics["step"], saved.to_dict()["score"]) for saved, metrics in result.best_checkpoints] == [
            (1, 1),
            (3, 3),
            (5, 5),
        ]


def test_a_function_cannot_be_asked_for_a_checkpoint_and_the_user_is_told(tmp_path, capsys):
    run(tmp_path, lambda config: {"step": 1}, callbacks=[AskingCallback()])
    assert "should_checkpoint needs a class" in capsys.readouterr().err


def report_losses(config=None):
    for loss in (3, 1, 2, 4):
        train.report({"val/loss": loss}, tune.Checkpoint.from_dict({"loss": loss}))


@pytest.mark.parametrize("library", ["tune", "train"])
@pytest.mark.parametrize(("score", "kept"), [("val_loss", [1, 2, 3, 4]), ("val/loss", [1, 4])])
def test_no_checkpoint_is_deleted_for_a_misspelt_score(tmp_path, capsys, library, score, kept):
    keep = tune.CheckpointConfig(num_to_keep=1, checkpoint_score_attribute=score, checkpoint_score_order="min")
    config = tune.RunConfig(storage_path=tmp_path, checkpoint_config=keep)
    (tune.Tuner if library == "tune" else train.DataParallelTrainer)(
        lambda config: report_losses(), run_config=config
    ).fit()
    assert sorted(pickle.loads(file.read_bytes())["loss"] for file in tmp_path.rglob("dict_checkpoint.pkl")) == kept
    assert capsys.readouterr().err.count("checkpoint_score_attribute is 'val_loss'") == (score == "val_loss")


def test_checkpoints_without_the_score_are_the_worst_once_another_has_it():
    keeper = Keeper(tune.CheckpointConfig(1, "score"))
    scores = [None, "high", 2, math.nan, None]
    dropped = [
        [Path(worse).name for worse in keeper.add(tune.Checkpoint(str(n)), {"score": score})]
        for n, score in enumerate(scores)
    ]
    assert dropped == [[], [], ["0", "1"], [], ["3"]]


def test_a_name_that_is_used_again_survives_the_deletion_of_its_earlier_checkpoint(tmp_path):
    def alternate(config):
        for step in range(20):
            tune.report({}, tune.Checkpoint.from_dict({"step": step}), checkpoint_dir_name="ab"[step % 2])

    (trial,) = run(tmp_path, alternate, keep_checkpoints_num=1).trials
    assert (trial.checkpoint.to_dict(), Path(trial.checkpoint).name, Path(trial.path, "a").exists()) == (
        {"step": 19},
        "b",
        False,
    )


def test_an_experiment_that_replaces_one_of_the_same_name_says_so(tmp_path, capsys):
    def fit():
        tune.Tuner(lambda config: {"x": 1}, run_config=tune.RunConfig(name="same", storage_path=tmp_path)).fit()
        return capsys.readouterr().err

    assert "has an earlier experiment" not in fit()
    assert f"{tmp_path / 'same'} has an earlier experiment" in fit()


def test_reporting_a_stored_checkpoint_again_does_not_delete_it(tmp_path):
    def loop():
        asynchronous = {"checkpoint_upload_mode": train.CheckpointUploadMode.ASYNC}
        train.report({}, train.get_checkpoint(), **asynchronous)
        own = train.Checkpoint.from_dict({"own": True})
        train.report({}, own, **asynchronous)
        train.report({}, train.get_all_reported_checkpoints()[0].checkpoint, **asynchronous)
        return Path(own).exists()

    given = train.Checkpoint.from_dict({})
    result = train.DataParallelTrainer(
        loop, resume_from_checkpoint=given, run_config=train.RunConfig(storage_path=tmp_path)
    ).fit()
    assert [saved.to_dict() for saved in (given, *(saved for saved, _ in result.best_checkpoints))] == [
        {},
        {},
        {"own": True},
        {},
    ]
    assert result.return_value is False


def test_a_local_checkpoint_and_result_have_the_local_file_system(tmp_path):
    results = tune.ResultGrid(run(tmp_path, counting, config={"steps": 1}))
    checkpoint = results[0].checkpoint
    assert all(isinstance(owner.filesystem, pyarrow.fs.LocalFileSystem) for owner in (results, results[0], checkpoint))
    with checkpoint.filesystem.open_input_stream(f"{checkpoint.path}/dict_checkpoint.pkl") as file:
        assert pickle.loads(file.read()) == {"step": 1, "score": 1}
    assert tune.Checkpoint(checkpoint.path, filesystem=checkpoint.filesystem) == checkpoint


@pytest.mark.parametrize("fail_at", [1, 2])
def test_a_trial_that_is_read_from_its_directory_has_its_error_until_it_is_resumed(tmp_path, fail_at):
    (broken := tmp_path / "broken").touch()
    (trial,) = run(
        tmp_path, counting, config={"steps": 2, "fail_at": fail_at, "broken": str(broken)}, raise_on_failed_trial=False
    ).trials
    failed = tune.Result.from_path(trial.path)
    assert isinstance(failed.error, KeyError) and failed.config["fail_at"] == fail_at
    broken.unlink()
    tune.Tuner.restore(tmp_path / "e", counting, resume_errored=True).fit()
    assert tune.Result.from_path(trial.path).error is None and not Path(trial.path, "error.pkl").exists()
    Path(trial.path, "error.pkl").write_bytes(pickle.dumps(KeyError()))  # as earlier versions left it
    assert tune.Result.from_path(trial.path).error is None


def test_a_training_that_is_read_from_its_directory_has_its_error_until_it_is_resumed(tmp_path):
    config = train.RunConfig("run", tmp_path)
    with pytest.raises(train.WorkerGroupError):
        train.DataParallelTrainer(lambda: (train.report({"loss": 0}), 1 / 0), run_config=config).fit()
    assert isinstance(train.Result.from_path(tmp_path / "run").error.worker_failures[0], ZeroDivisionError)
    train.DataParallelTrainer(lambda: None, run_config=config).fit()
    assert train.Result.from_path(tmp_path / "run").error is None
