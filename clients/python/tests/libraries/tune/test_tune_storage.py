"""Tune and Train write and restore through file systems of pyarrow, and through a real S3 server on loopback."""

import os
import pickle
import tempfile
from pathlib import Path
from typing import NamedTuple

import pyarrow.fs
import pytest
from support.eventually import eventually
from support.s3 import SECRET, USER, s3_server
from tuning import Counting, counting, run

import mobula
from mobula import train, tune
from mobula.air._location import RemoteLocation, locate
from mobula.tune.schedulers import PopulationBasedTraining
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")


@pytest.fixture(scope="module")
def node(binary):
    """A node whose workers, like this process, never ask a cloud for credentials."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        mobula.init(num_cpus=4)
        yield
        mobula.shutdown()


@pytest.fixture(scope="module")
def s3_endpoint(tmp_path_factory):
    with s3_server(tmp_path_factory.mktemp("minio")) as address:
        yield address


class Storage(NamedTuple):
    """How a test names its storage, and where that is."""

    filesystem: object
    template: str

    def path(self, name=""):
        return self.template.format(name)

    @property
    def options(self):
        return {"storage_path": self.path(), "storage_filesystem": self.filesystem}

    def files(self):
        root = locate(self.path(), self.filesystem)
        return {name: (root / name).read() for name, size in root.walk().items() if size is not None}


def subtree(root):
    return Storage(pyarrow.fs.SubTreeFileSystem(str(root), pyarrow.fs.LocalFileSystem()), "bucket/runs/{}")


@pytest.fixture(params=["subtree", "s3", pytest.param("fsspec", marks=pytest.mark.long)])
def storage(request, tmp_path):
    if request.param == "subtree":
        return subtree(tmp_path)
    if request.param == "fsspec":
        from fsspec.implementations.local import LocalFileSystem

        return Storage(pyarrow.fs.PyFileSystem(pyarrow.fs.FSSpecHandler(LocalFileSystem())), f"{tmp_path}/runs/{{}}")
    endpoint = request.getfixturevalue("s3_endpoint")
    query = f"endpoint_override={endpoint}&scheme=http&region=us-east-1&allow_bucket_creation=true"
    return Storage(None, f"s3://{USER}:{SECRET}@b{os.urandom(6).hex()}/runs/{{}}?{query}")


def test_an_experiment_is_written_read_and_restored(storage, tmp_path):
    (broken := tmp_path / "broken").touch()
    space = {"x": tune.uniform(1, 2), "steps": 4, "fail_at": 3, "broken": str(broken)}
    search = tune.TuneConfig(
        metric="score", mode="max", num_samples=2, search_alg=OptunaSearch(seed=0), reuse_actors=True
    )
    config = tune.RunConfig(
        name="e", checkpoint_config=tune.CheckpointConfig(num_to_keep=1), verbose=0, **storage.options
    )
    assert not tune.Tuner.can_restore(storage.path("e"), storage_filesystem=storage.filesystem)
    failed = tune.Tuner(counting, param_space=space, tune_config=search, run_config=config).fit()
    assert isinstance(tune.Result.from_path(failed[0].path, storage_filesystem=failed.filesystem).error, KeyError)
    broken.unlink()
    results = tune.Tuner.restore(
        storage.path("e"), counting, resume_errored=True, storage_filesystem=storage.filesystem
    ).fit()
    read = tune.ExperimentAnalysis(storage.path("e"), storage_filesystem=storage.filesystem)
    for result in (*results, *tune.ResultGrid(read), tune.Result.from_path(results[0].path, results[0].filesystem)):
        assert (
            list(result.metrics_dataframe["step"]) == [1, 2, 3, 4] and result.metrics["iterations_since_restore"] == 2
        )
        assert result.checkpoint.to_dict()["step"] == 4 and result.error is None
    files = storage.files()
    assert sum(name.endswith("dict_checkpoint.pkl") for name in files) == 2
    assert not any(SECRET.encode() in content for content in files.values()) and not Path("bucket").exists()


@pytest.mark.long
def test_classes_are_paused_and_cloned(storage):
    pbt = PopulationBasedTraining("step", perturbation_interval=2, custom_explore_fn=dict)
    options = {
        "scheduler": pbt,
        "stop": {"step": 4},
        "max_concurrent_trials": 1,
        "metric": "score",
        "mode": "max",
        "reuse_actors": True,
    }
    analysis = run(None, Counting, [10, 1], **options, **storage.options)
    assert list(analysis.trial_dataframes.values())[1]["score"].tolist() == [1, 2, 30, 40]
    assert "e/pbt_global.txt" in storage.files()


@pytest.mark.quick_cases("subtree-False")
@pytest.mark.parametrize("tuned", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_training_merges_keeps_and_resumes_its_checkpoints(storage, tuned):
    def loop():
        rank = train.get_context().get_world_rank()
        start = 0
        if resumed := train.get_checkpoint():
            with resumed.as_directory() as directory:
                start = int(Path(directory, "shards", f"{rank}.gz").read_text()) + 1
        for step in range(start, 4):
            assert resumed or step < 2, "once"
            with tempfile.TemporaryDirectory() as directory:
                Path(directory, "shards").mkdir()
                Path(directory, "shards", f"{rank}.gz").write_text(str(step))
                Path(directory, "common").write_text(str(rank))
                train.report({"step": step}, train.Checkpoint(directory), "best" if step in (0, 1) else None)

    config = train.RunConfig(
        "run", checkpoint_config=train.CheckpointConfig(2, "step", "min"), verbose=0, **storage.options
    )
    trainer = train.DataParallelTrainer(loop, scaling_config=train.ScalingConfig(2), run_config=config)
    if tuned:
        config.failure_config = train.FailureConfig(max_failures=1)
    else:
        with pytest.raises(train.WorkerGroupError, match="once"):
            trainer.fit()
    result = tune.Tuner(trainer).fit()[0] if tuned else trainer.fit()
    assert list(result.metrics_dataframe["step"]) == [0, 1, 2, 3]
    best = result.get_best_checkpoint("step", "min")
    stored = {name.partition("/best/")[2]: content for name, content in storage.files().items() if "/best/" in name}
    assert stored == {"common": b"0", "shards/0.gz": b"1", "shards/1.gz": b"1"} and best.path.endswith("/best")
    assert not [name for name in storage.files() if "/." in name and not name.endswith(".json")]


def test_a_checkpoint_is_used_where_it_is(storage, tmp_path):
    first = Counting()
    first.train()
    saved = first.save(tune.Checkpoint(storage.path("saved"), filesystem=storage.filesystem))
    checkpoint = pickle.loads(pickle.dumps(saved.checkpoint))
    checkpoint.update_metadata({"a": 1})
    assert checkpoint == saved.checkpoint and checkpoint.get_metadata() == {"a": 1}
    assert tune.Checkpoint(checkpoint.to_directory(path=tmp_path / "copy")).to_dict() == {"score": 1}
    with checkpoint.as_directory() as directory:
        assert os.listdir(directory)
    assert not os.path.exists(directory)
    with pytest.raises(TypeError, match="use as_directory"):
        os.fspath(checkpoint)
    assert run(tmp_path, Counting, [10], restore=checkpoint, stop={"step": 2}).trials[0].last_result["score"] == 11


@pytest.mark.parametrize(
    ("sync", "early", "late"),
    [
        ({}, False, False),
        ({"sync_artifacts": True}, True, True),
        ({"sync_artifacts": True, "sync_artifacts_on_checkpoint": False}, False, True),
    ],
)
def test_artifacts_are_uploaded_when_asked_for_and_output_always(tmp_path, sync, early, late):
    def write(config, checkpoint_dir=None):
        Path(tune.get_context().get_trial_dir(), "artifact").touch()
        print("a line")
        with tune.checkpoint_dir(step=1) as directory:
            Path(directory, "state").touch()
        tune.report(early=False)
        tune.report(early=any(tmp_path.rglob("artifact")))

    storage = subtree(tmp_path)
    (trial,) = run(None, write, sync_config=tune.SyncConfig(**sync), log_to_file="output", **storage.options).trials
    files = {name.split("/", 2)[-1]: content for name, content in storage.files().items()}
    assert (trial.last_result["early"], "artifact" in files, files["output"], files["checkpoint_000000/state"]) == (
        early,
        late,
        b"a line\n",
        b"",
    )


def test_what_a_callback_writes_into_the_directory_of_a_trial_is_uploaded(tmp_path):
    class Writing(tune.Callback):
        def on_experiment_end(self, trials, **info):
            Path(trials[0].local_path, "own").touch()
            Path(trials[0].local_path, "link").symlink_to("nowhere")

    (trial,) = run(None, lambda config: 1, callbacks=[Writing()], **subtree(tmp_path).options).trials
    assert (tmp_path / trial.path / "own").exists()


def test_results_are_uploaded_every_sync_period_while_a_trial_runs(tmp_path):
    def wait(config):
        for count in range(1, 4):
            tune.report(n=count)
            eventually(
                lambda count=count: [file.read_text().count("\n") for file in tmp_path.rglob("result.json")] == [count]
            )

    run(None, wait, sync_config=tune.SyncConfig(sync_period=0), **subtree(tmp_path).options)


@pytest.mark.parametrize("error", [OSError, RuntimeError])
def test_after_an_outage_of_the_storage_the_stored_experiment_still_has_its_checkpoint(tmp_path, monkeypatch, error):
    class Outage(tune.Callback):
        def on_trial_result(self, iteration, trials, trial, result, **info):
            if result["step"] == 3:
                patch.setattr(RemoteLocation, "write", fail)

        def __reduce__(self):
            return tune.Callback, ()  # the restored experiment has no outage

    def fail(*args):
        raise error("no route")

    storage = subtree(tmp_path)
    monkeypatch.setattr("mobula.air._workspace._SHARE", 1)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="cannot be uploaded") as caught:
        run(None, counting, config={"steps": 5}, keep_checkpoints_num=1, callbacks=[Outage()], **storage.options)
    assert tune.ExperimentAnalysis(str(caught.value).split()[-1]).trials[0].last_result["step"] == 5
    (result,) = tune.Tuner.restore(storage.path("e"), counting, storage_filesystem=storage.filesystem).fit()
    assert (result.metrics["step"], result.metrics["iterations_since_restore"]) == (5, 3)


def test_a_training_finishes_replacing_a_checkpoint_after_a_kill(tmp_path):
    config = train.RunConfig("run", **subtree(tmp_path).options)
    train.DataParallelTrainer(
        lambda: train.report({}, train.Checkpoint.from_dict({"whole": True}), "latest"), run_config=config
    ).fit()
    directory = tmp_path / "bucket/runs/run"
    (directory / "latest").rename(directory / ".gathering-latest")
    (directory / "latest").mkdir()
    (directory / ".complete-latest").touch()
    assert train.DataParallelTrainer(
        lambda: train.get_checkpoint().to_dict(), run_config=config
    ).fit().return_value == {"whole": True}
    assert not list(directory.glob(".*"))


def test_a_wrong_key_is_an_error_before_any_trial(s3_endpoint):
    filesystem = pyarrow.fs.S3FileSystem(
        access_key=USER, secret_key="wrong", endpoint_override=s3_endpoint, scheme="http", region="us-east-1"
    )
    with pytest.raises(OSError, match="check the credentials"):
        run("bucket/runs", counting, storage_filesystem=filesystem)
