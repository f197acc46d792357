"""A checkpoint whose name is used again replaces the earlier one as a whole, or not at all."""

import os
import shutil
import tempfile
from pathlib import Path

import pyarrow.fs
import pytest
from tuning import run

from mobula import train, tune
from mobula.air._location import Location

pytestmark = pytest.mark.usefixtures("node")


@pytest.fixture(params=["local", "remote"])
def storage(request, tmp_path):
    filesystem = pyarrow.fs.SubTreeFileSystem(str(tmp_path), pyarrow.fs.LocalFileSystem())
    return (
        {"storage_path": tmp_path}
        if request.param == "local"
        else {"storage_path": "", "storage_filesystem": filesystem}
    )


def report_latest(**files):
    with tempfile.TemporaryDirectory() as directory:
        for name, text in files.items():
            Path(directory, name).write_text(text)
        tune.report({}, tune.Checkpoint(directory), checkpoint_dir_name="latest")


def files_of(checkpoint):
    with checkpoint.as_directory() as directory:
        return {file.name: file.read_text() for file in Path(directory).iterdir()}


def test_no_file_of_the_earlier_checkpoint_stays(tmp_path, storage, capsys):
    run(None, lambda config: report_latest(a="long text", b="1") or report_latest(a="2"), **storage)
    assert files_of(tune.ExperimentAnalysis(tmp_path / "e").trials[0].checkpoint) == {"a": "2"}
    assert "truncated" not in capsys.readouterr().err


def test_a_copy_that_shares_its_files_does_not_change(tmp_path):
    def trial(config):
        report_latest(a="1")
        os.link("latest/a", tmp_path / "clone")  # as PopulationBasedTraining clones a checkpoint
        report_latest(a="2")

    run(tmp_path, trial)
    assert (tmp_path / "clone").read_text() == "1"


@pytest.mark.parametrize("goes_on", ["retry", "restore"])
def test_a_trial_that_is_killed_while_it_replaces_its_checkpoint_goes_on_from_a_whole_one(tmp_path, storage, goes_on):
    def dying(function, position):
        def call(*args, **options):
            if "/latest" in str(args[position]):
                os._exit(1)
            return function(*args, **options)

        return call

    def trial(config):
        if checkpoint := tune.get_checkpoint():
            return {"files": files_of(checkpoint)}
        report_latest(a="1", b="1")
        Location._copy_file, shutil.copystat, os.rename = (
            dying(Location._copy_file, 1),
            dying(shutil.copystat, 1),
            dying(os.rename, 1),
        )
        report_latest(a="2", b="2")

    (result,) = tune.ResultGrid(
        run(None, trial, max_failures=int(goes_on == "retry"), raise_on_failed_trial=False, **storage)
    )
    if goes_on == "restore":
        path = "e" if "storage_filesystem" in storage else tmp_path / "e"
        (result,) = tune.Tuner.restore(
            path, trial, resume_errored=True, storage_filesystem=storage.get("storage_filesystem")
        ).fit()
    # the remote one was marked as complete, and the local one was not renamed
    version = "2" if "storage_filesystem" in storage else "1"
    assert result.metrics.get("files") == {"a": version, "b": version}


def test_the_working_directory_can_be_a_named_checkpoint(tmp_path):
    def trial(config):
        for text in "12":
            Path("state").write_text(text)
            tune.report({}, tune.Checkpoint("."), checkpoint_dir_name="latest")

    checkpoint = Path(run(tmp_path, trial).trials[0].checkpoint)
    assert (checkpoint / "state").read_text() == "2" and not any(entry.is_dir() for entry in checkpoint.iterdir())


def test_a_training_goes_on_after_a_kill_during_the_write_of_a_mark(tmp_path, storage):
    config = train.RunConfig("run", **storage)
    train.DataParallelTrainer(lambda: report_latest(a="1"), run_config=config).fit()
    shutil.copytree(tmp_path / "run/latest", tmp_path / "run/.gathering-latest")
    (tmp_path / "run/.complete-latest.partial").touch()
    assert files_of(train.DataParallelTrainer(lambda: None, run_config=config).fit().checkpoint) == {"a": "1"}


@pytest.mark.parametrize("library", ["tune", "train"])
def test_an_upload_of_the_working_directory_does_not_replace_a_stored_checkpoint(tmp_path, library):
    def loop(config):
        for name in ("first", "latest"):
            (directory := Path(train.get_context().get_trial_dir(), name)).mkdir()
            (directory / "weights").write_text("whole")
            train.report({}, train.Checkpoint(directory), name)
        (directory / "weights").write_text("half")

    filesystem = pyarrow.fs.SubTreeFileSystem(str(tmp_path), pyarrow.fs.LocalFileSystem())
    options = {
        "checkpoint_config": train.CheckpointConfig(num_to_keep=1),
        "sync_config": tune.SyncConfig(sync_artifacts=True),
    }
    config = train.RunConfig("run", "bucket", storage_filesystem=filesystem, **options)
    (tune.Tuner if library == "tune" else train.DataParallelTrainer)(loop, run_config=config).fit()
    assert [(file.parent.name, file.read_text()) for file in tmp_path.rglob("weights")] == [("latest", "whole")]
