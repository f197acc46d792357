"""Groups of workers without a framework: ranks, reports, checkpoints, failures and bad input."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest

import mobula
from mobula import train
from mobula.ray._common.test_utils import wait_for_condition
from mobula.train import (
    Checkpoint,
    CheckpointConfig,
    FailureConfig,
    ScalingConfig,
    TrainingFailedError,
    WorkerGroupError,
)


@pytest.fixture
def fit(node, tmp_path):
    def fit(function, workers=2, options=None, **run):
        scaling = workers if isinstance(workers, ScalingConfig) else ScalingConfig(workers)
        config = train.RunConfig("run", tmp_path, **run)
        return train.DataParallelTrainer(function, scaling_config=scaling, run_config=config, **options or {}).fit()

    yield fit
    wait_for_condition(lambda: mobula.available_resources().get("CPU") == 4, timeout=60)


def rank():
    return train.get_context().get_world_rank()


def steps(end):
    """Yields the steps that are still to do, and reports each with a checkpoint."""
    checkpoint = train.get_checkpoint()
    for step in range(checkpoint.to_dict()["step"] + 1 if checkpoint else 0, end):
        yield step
        train.report({"step": step, "size": train.get_context().get_world_size()}, Checkpoint.from_dict({"step": step}))


class Listener(train.UserCallback):
    def __init__(self):
        self.reports = []
        self.failures = []

    def after_report(self, run_context, metrics, checkpoint):
        self.reports.append(metrics)

    def after_exception(self, run_context, worker_exceptions):
        self.failures.append(worker_exceptions)


def test_workers_know_their_ranks_and_meet(fit):
    def loop(config):
        train.barrier()
        variables = [
            os.environ[name] for name in ("RANK", "LOCAL_RANK", "WORLD_SIZE", "NODE_RANK", "MASTER_ADDR", "GIVEN")
        ]
        train.report({"variables": variables, "heard": train.broadcast_from_rank_zero(rank() + config["x"])})
        return rank(), train.get_context().get_metadata()

    listener = Listener()
    options = {"train_loop_config": {"x": 7}, "metadata": {"a": 1}}
    result = fit(loop, 3, options, callbacks=[listener], worker_runtime_env={"env_vars": {"GIVEN": "yes"}})
    assert listener.reports == [[{"variables": [r, r, "3", "0", "127.0.0.1", "yes"], "heard": 7} for r in "012"]]
    assert (result.metrics, result.return_value, result.checkpoint) == (listener.reports[0][0], (0, {"a": 1}), None)


def test_checkpoints_of_all_ranks_are_merged_and_the_best_are_kept(fit):
    def loop():
        for loss in (3, 1, 4, 2, 5):
            directory = tempfile.mkdtemp()
            Path(directory, "shards").mkdir()
            for name in (f"shards/{rank()}", "common"):
                Path(directory, name).write_text(f"{loss} of {rank()}")
            train.report({"loss": loss}, Checkpoint(directory), delete_local_checkpoint_after_upload=True)
            assert not os.path.exists(directory)
        return [kept.metrics["loss"] for kept in train.get_all_reported_checkpoints()]

    result = fit(loop, checkpoint_config=CheckpointConfig(2, "loss", "min"))
    best = Path(result.get_best_checkpoint("loss", "min"))
    assert [(best / name).read_text() for name in ("shards/0", "shards/1", "common")] == ["1 of 0", "1 of 1", "1 of 0"]
    assert result.return_value == [1, 2, 5]
    assert sum(path.is_dir() for path in Path(result.path).iterdir()) == 3
    assert list(result.metrics_dataframe["loss"]) == [3, 1, 4, 2, 5]
    assert train.Result.from_path(result.path).checkpoint == result.checkpoint


def test_a_group_starts_again_from_its_checkpoint_when_a_worker_is_killed(fit):
    def loop():
        first = train.get_checkpoint() is None
        for step in steps(4):
            if first and step == 2:
                os.kill(os.getpid(), signal.SIGKILL) if rank() else threading.Event().wait()

    listener = Listener()
    result = fit(loop, failure_config=FailureConfig(1), callbacks=[listener])
    assert result.metrics_dataframe[["step", "training_iteration"]].values.tolist() == [[0, 1], [1, 2], [2, 3], [3, 4]]
    assert [list(failures) for failures in listener.failures] == [[1]]


def test_an_error_names_rank_exception_and_line(fit):
    def loop():
        json.loads("{" if rank() else "1")
        train.report({})

    listener = Listener()
    with pytest.raises(WorkerGroupError) as caught:
        fit(loop, failure_config=FailureConfig(2), callbacks=[listener])
    assert str(caught.value).startswith(
        f"rank 1 raised JSONDecodeError at {__file__}:{loop.__code__.co_firstlineno + 1}: Expecting"
    )
    assert isinstance(caught.value.worker_failures[1], json.JSONDecodeError)
    assert len(listener.failures) == 3


def test_a_run_of_the_same_name_goes_on_whatever_a_kill_has_left(fit, tmp_path):
    def loop():
        for step in range(2):
            train.report({}, Checkpoint.from_dict({"step": step}), "latest")

    directory = Path(fit(loop).path)
    (directory / "latest").rename(directory / ".replaced-latest")
    (directory / ".gathering-x").mkdir()
    with open(directory / "result.json", "a") as rows:
        rows.write('{"cut')
    result = fit(lambda: list(steps(4)), options={"resume_from_checkpoint": Checkpoint(tmp_path)})
    assert (result.return_value, len(result.metrics_dataframe), list(directory.glob(".*"))) == ([2, 3], 4, [])
    (directory / "checkpoint_manager_snapshot.json").write_text("{")
    with pytest.raises(TrainingFailedError, match="is damaged"):
        fit(loop)


def test_a_run_begins_at_a_given_checkpoint_and_stops_at_a_bound(fit):
    result = fit(
        lambda: list(steps(99)),
        options={"resume_from_checkpoint": Checkpoint.from_dict({"step": 4})},
        stop={"training_iteration": 2},
    )
    assert result.metrics["step"] == 6


def test_two_runs_cannot_share_a_directory(fit):
    class Again(train.UserCallback):
        def after_report(self, *args):
            fit(lambda: None)

    with pytest.raises(TrainingFailedError, match="another training is running"):
        fit(lambda: train.report({}), callbacks=[Again()])


def test_an_elastic_group_grows_at_a_checkpoint(fit):
    blocker = mobula.util.placement_group([{"CPU": 3}])
    assert blocker.wait(60)

    class MakeRoom(train.UserCallback):
        def after_report(self, run_context, metrics, checkpoint):
            if metrics[0]["step"] == 1:
                mobula.util.remove_placement_group(blocker)
                wait_for_condition(lambda: mobula.available_resources().get("CPU") == 3, timeout=60)

    result = fit(
        lambda: list(steps(4)), ScalingConfig((1, 3), elastic_resize_monitor_interval_s=0), callbacks=[MakeRoom()]
    )
    assert list(result.metrics_dataframe["size"]) == [1, 1, 3, 3]


def test_a_backend_sets_up_another_framework(fit):
    class Numbering(train.Backend):
        def on_start(self, worker_group, backend_config):
            peers = ",".join(worker_group.execute(os.getenv, "RANK"))
            worker_group.execute(lambda: os.environ.update(PEERS=peers))

        def on_shutdown(self, worker_group, backend_config):
            backend_config.last = worker_group.execute_single(1, rank)

    class Config(train.BackendConfig):
        backend_cls = Numbering

    config = Config()
    assert fit(lambda: os.environ["PEERS"], options={"backend_config": config}).return_value == "0,1"
    assert config.last == 1


def test_waiting_ends_and_says_for_what(fit, monkeypatch):
    monkeypatch.setenv("RAY_TRAIN_COLLECTIVE_TIMEOUT_S", "0")
    with pytest.raises(TrainingFailedError, match=r"in vain for ranks \[1\] to call report"):
        fit(lambda: threading.Event().wait() if rank() else train.report({}))
    monkeypatch.setenv("RAY_TRAIN_WORKER_GROUP_START_TIMEOUT_S", "0")
    blocker = mobula.util.placement_group([{"CPU": 3}])
    assert blocker.wait(60)
    with pytest.raises(TrainingFailedError, match="in vain for 1 CPU for each of 2 workers"):
        fit(lambda: None)
    mobula.util.remove_placement_group(blocker)


@pytest.mark.parametrize(
    ("function", "workers", "said"),
    [
        (lambda: rank() or train.report({}), 2, r"ranks \[0\] came to report, ranks \[1\] came to the end"),
        (lambda: sys.exit(3), 1, r"SystemExit\(3\)"),
        (lambda: os._exit(3), 1, "rank 0 died: .*3"),
        (lambda: train.report({}, Checkpoint("/nonexistent")), 1, "is not a directory"),
        (
            lambda: train.report({}, Checkpoint(train.get_context().get_trial_dir())),
            1,
            "contains the directory of the run",
        ),
        (lambda: train.report({}, checkpoint_dir_name="../up"), 1, "without a slash"),
        (lambda: train.report({}, validation=True), 1, "no option 'validation'"),
        (lambda: train.report({"lock": threading.Lock()}), 1, "Could not serialize"),
        (lambda: train.get_dataset_shard("train"), 1, "no dataset 'train'"),
        (lambda a, b: None, 1, "must take one argument"),
        (lambda: None, 0, "at least 1"),
        (lambda: None, (3, 2), "at least 1"),
        (lambda: None, 5, "1 CPU for each of 5 workers; the cluster has 4 CPU"),
        (lambda: None, ScalingConfig(1, True, {"GPU": 512}), "needs 512 GPU"),
        (lambda: None, ScalingConfig(1, False, {"GPU": 1}), "contradicts"),
        (lambda: None, ScalingConfig(2, placement_strategy="STRICT_SPREAD"), "room for 1"),
    ],
)
def test_mistakes_are_named(fit, function, workers, said):
    with pytest.raises((TrainingFailedError, ValueError), match=said):
        fit(function, workers)


def test_settings_of_tune_are_refused(fit):
    with pytest.raises(ValueError, match="log_to_file is a setting of Tune"):
        fit(lambda: None, log_to_file=True)


def test_ctrl_c_frees_the_workers_and_nothing_large_is_imported(binary, tmp_path):
    program = """
import os, signal, sys, threading
import ray.train.torch, ray.util.sgd
from ray.train import DataParallelTrainer, RunConfig
ray.train.torch.TorchTrainer, ray.util.sgd.TorchTrainer
ray.init(num_cpus=1)
driver, run = os.getpid(), RunConfig("run", sys.argv[1])
try:
    DataParallelTrainer(lambda: (os.kill(driver, signal.SIGINT), threading.Event().wait()), run_config=run).fit()
except KeyboardInterrupt:
    print(DataParallelTrainer(lambda: "again", run_config=run).fit().return_value,
        {"numpy", "pandas", "torch"} & set(sys.modules))
"""
    done = subprocess.run(
        [sys.executable, "-m", "mobula.ray", "-c", program, tmp_path], capture_output=True, text=True, timeout=100
    )
    assert done.stdout == "again set()\n", done.stderr
