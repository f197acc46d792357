"""The forms of a trial, what it holds, and how it ends."""

import dataclasses
import functools
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import psutil
import pytest
from support.eventually import eventually
from tuning import Counting, counting, last, logged, run

import mobula
from mobula import tune
from mobula.tune._plan import Plan

pytestmark = pytest.mark.usefixtures("node")


@pytest.fixture(autouse=True)
def _nothing_stays_held(node):
    yield
    eventually(lambda: mobula.available_resources().get("CPU") == 4, "all CPUs being free")


def test_every_form_of_a_trainable_reports(tmp_path):
    async def awaited(config):
        return {"score": 1}

    def with_reporter(config, reporter, score):
        reporter(score=score, done=True)
        reporter(score=2)

    class Old(tune.Trainable):
        def _setup(self):
            self.score = 1

        def _train(self):
            return {"score": self.score, "done": True}

    class Trainer:
        def as_trainable(self):
            return lambda config: (yield {"score": 1})

    for trainable in (
        awaited,
        functools.partial(with_reporter, score=1),
        tune.with_parameters(with_reporter, score=1),
        Old,
        Trainer(),
    ):
        assert logged(run(tmp_path, trainable).trials[0], "score") == [1]
    assert run(tmp_path, lambda config: config["x"], [2, 1], mode="min").best_result["_metric"] == 1


def test_the_older_form_of_checkpoints_survives_a_failure(tmp_path):
    def train(config, checkpoint_dir=None):
        if checkpoint_dir:
            return {"word": Path(checkpoint_dir, "state").read_text()}
        with tune.checkpoint_dir(step=0) as directory:
            Path(directory, "state").write_text("kept")
        tune.report(word="first")
        os._exit(1)

    (trial,) = run(tmp_path, train, max_failures=1).trials
    assert (logged(trial, "word"), logged(trial, "training_iteration"), trial.num_failures) == (
        ["first", "kept"],
        [1, 2],
        1,
    )


@pytest.mark.quick_cases("stop0", "stop2")
@pytest.mark.parametrize(
    "stop", [{"a/n": 500}, {"a": {"n": 500}}, {"n": 500}, lambda trial_id, result: result["n"] == 500]
)
def test_a_function_stops_exactly_at_its_report(tmp_path, stop):
    nested = not callable(stop) and "n" not in stop

    def train(config):
        try:
            for n in range(10_000):
                tune.report({"n": n, "a": {"n": n} if nested else None})
        finally:
            Path("reached").write_text(str(n))

    (trial,) = run(tmp_path, train, stop=stop).trials
    assert logged(trial, "n") == list(range(501)) and Path(trial.path, "reached").read_text() == "500"


def test_reports_of_threads_and_those_before_an_exception_all_arrive(tmp_path):
    def train(config):
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda n: tune.report(n=n), range(2000)))
        raise KeyError

    (trial,) = run(tmp_path, train, raise_on_failed_trial=False).trials
    assert sorted(logged(trial, "n")) == list(range(2000)) and isinstance(trial.error, KeyError)


def test_a_report_reaches_the_disk_though_no_other_follows(tmp_path):
    def train(config):
        for n in range(50):
            tune.report(n=n)
        eventually(lambda: Path("result.json").read_text().count("\n") == 50)

    run(tmp_path, train)


def test_each_trial_has_a_fresh_process_unless_they_are_reused(tmp_path):
    class Resetting(Counting):
        def reset_config(self, new_config):
            return new_config["x"] != 4

    options = {"stop": {"step": 1}, "max_concurrent_trials": 1}
    fresh = run(tmp_path, Resetting, [1, 2, 4], **options)
    reused = run(tmp_path, Resetting, [1, 2, 4], reuse_actors=True, **options)
    assert (len(set(last(fresh, "pid"))), len(set(last(reused, "pid")))) == (3, 1)
    assert last(reused, "score") == [1, 3, 4]
    assert all(Path(trial.path, "cleaned").exists() for trial in [*fresh.trials, reused.trials[-1]])
    eventually(lambda: not any(map(psutil.pid_exists, last(fresh, "pid") + last(reused, "pid"))))


def test_parameters_and_resources_can_be_given_in_any_order(tmp_path):
    def train(config, data, ref):
        return {"sum": data.sum() + mobula.get(ref), "held": mobula.get_runtime_context().get_assigned_resources()}

    sized = tune.with_resources(train, lambda config: {"cpu": config["x"], "token": 1})
    analysis = run(
        tmp_path, tune.with_parameters(sized, data=np.ones(100_000), ref=mobula.put(1)), [1, 4, 0.5], reuse_actors=True
    )
    assert (
        last(analysis, "held") == [{"CPU": cpus, "token": 1} for cpus in (1, 4, 0.5)]
        and last(analysis, "sum") == [100_001] * 3
    )
    started = tune.with_resources(tune.with_parameters(Counting, start=10), {"CPU": 2})
    assert last(run(tmp_path, started, stop={"step": 1}), "score") == [11]


@pytest.mark.parametrize("own", [{}, {"CPU": 1}])
def test_actors_of_a_trial_run_in_its_bundles(tmp_path, own):
    @mobula.remote(num_cpus=1)
    class Helper:
        def group(self):
            return mobula.util.get_current_placement_group().id.hex()

    class Leader(tune.Trainable):
        @classmethod
        def default_resource_request(cls, config):
            return tune.PlacementGroupFactory([own] + [{"CPU": 1}] * config["x"])

        def step(self):
            helpers = [Helper.remote() for _ in range(self.config["x"])]
            (group,) = set(mobula.get([helper.group.remote() for helper in helpers]))
            return {"group": group, "done": True}

    assert len(set(last(run(tmp_path, Leader, [3, 1, 2]), "group"))) == 3


def test_a_trial_that_holds_all_cpus_can_wait_for_tasks(tmp_path):
    analysis = run(
        tmp_path,
        lambda config: mobula.get(mobula.remote(lambda: 7).remote(), timeout=60),
        resources_per_trial={"cpu": 4},
    )
    assert last(analysis, "_metric") == [7]


def test_a_trial_knows_where_it_is_and_its_files_stay_with_its_results(tmp_path):
    def train(config):
        print("to the file", file=sys.stderr)
        for _ in range(2):
            tune.report(
                name=tune.get_context().get_trial_name(),
                before=os.environ["TUNE_ORIG_WORKING_DIR"],
                checkpoint=tune.Checkpoint("."),
            )

    analysis = run(
        tmp_path,
        train,
        [1, 2],
        log_to_file=True,
        trial_name_creator=lambda t: f"x{t.config['x']}",
        trial_dirname_creator=lambda t: "same",
    )
    assert last(analysis, "name") == ["x1", "x2"] and last(analysis, "before") == [os.getcwd()] * 2
    assert [Path(trial.checkpoint.path, "stderr").read_text() for trial in analysis.trials] == ["to the file\n"] * 2
    assert not list(tmp_path.glob("e/*/checkpoint_*/checkpoint_*"))


def test_a_node_that_does_not_see_the_storage_reports_metrics_and_refuses_checkpoints(tmp_path, monkeypatch):
    def train(config):
        tune.report(score=1)
        counting(config)

    assignment = Plan.assignment
    monkeypatch.setattr(
        Plan,
        "assignment",
        lambda *args: dataclasses.replace(assignment(*args), directory=str(tmp_path / "not mounted")),
    )
    (trial,) = run(tmp_path, train, raise_on_failed_trial=False).trials
    assert logged(trial, "score") == [1] and "a storage_path that all nodes share" in str(trial.error)


def test_experiments_of_the_first_generation_repeat_and_draw_by_lambdas(tmp_path):
    spec = {
        "run": Counting,
        "repeat": 2,
        "config": {"a": 3, "x": lambda spec: spec.config.a * 2},
        "local_dir": tmp_path,
    }
    trials = tune.run_experiments(
        {"short": {**spec, "stop": {"step": 1}}, "long": {**spec, "stop": {"step": 2}}}, verbose=0
    )
    assert [trial.last_result["score"] for trial in trials] == [6, 6, 12, 12]


def test_callbacks_hear_of_everything_in_order(tmp_path):
    heard = []
    events = [
        "trial_start",
        "trial_result",
        "checkpoint",
        "trial_save",
        "trial_recover",
        "trial_start",
        "trial_restore",
        "trial_error",
        "experiment_end",
    ]
    listener = type(
        "Listener",
        (tune.Callback,),
        {f"on_{event}": lambda self, event=event, **info: heard.append(event) for event in events},
    )
    run(
        tmp_path,
        counting,
        config={"fail_at": 2, "broken": "/"},
        callbacks=[listener()],
        max_failures=1,
        raise_on_failed_trial=False,
    )
    assert heard == events


def test_an_error_in_a_callback_ends_the_experiment_and_its_processes(tmp_path):
    class Broken(tune.logger.LoggerCallback):
        def log_trial_result(self, iteration, trial, result):
            raise OSError("no logging today")

    with pytest.raises(OSError, match="no logging today"):
        run(tmp_path, counting, range(8), callbacks=[Broken()])


def test_the_time_budget_ends_trials_that_never_report(tmp_path, monkeypatch):
    class Clock(tune.Callback):
        """Advances by a second with each trial that starts."""

        seconds = 0

        def on_trial_start(self, **info):
            self.seconds += 1

    clock = Clock()
    monkeypatch.setattr("mobula.tune.stopper.time", SimpleNamespace(monotonic=lambda: clock.seconds))
    analysis = run(
        tmp_path, lambda config: threading.Event().wait(), num_samples=-1, time_budget_s=4, callbacks=[clock]
    )
    assert [trial.status for trial in analysis.trials] == ["TERMINATED"] * 4


def test_a_function_that_will_not_stop_is_killed(tmp_path, monkeypatch, capsys):
    def stubborn(config):
        try:
            tune.report(done=True)
        finally:
            threading.Event().wait()

    monkeypatch.setattr("mobula.tune._runner._UNWIND_S", 0.1)
    assert run(tmp_path, stubborn).trials[0].status == "TERMINATED"
    assert "was killed" in capsys.readouterr().err


def test_experiments_run_side_by_side_in_threads_and_in_tasks(tmp_path):
    def search(x):
        return run(tmp_path, lambda config: config["x"], [x, x + 1, x + 2], name=None, mode="max").best_config["x"]

    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(search, [0, 10, 20])) == [2, 12, 22]
    assert mobula.get(mobula.remote(search).remote(30)) == 32


def test_validate_save_restore_finds_a_checkpoint_that_does_not_load():
    from mobula.ray.tune.utils import validate_save_restore

    class Model(tune.Trainable):
        def step(self):
            return {}

        def save_checkpoint(self, checkpoint_dir):
            return {"weight": 1}

        def load_checkpoint(self, checkpoint):
            self.weight = checkpoint[self.config["key"]]

    assert validate_save_restore(Model, {"key": "weight"})
    with pytest.raises(KeyError, match="bias"):
        validate_save_restore(Model, {"key": "bias"})


def test_the_placement_groups_that_a_trial_leaves_are_removed_with_its_process(tmp_path):
    def trial(config):
        mobula.util.placement_group([{"memory": 1024}], name=config["name"])

    names = ["left by one trial", "left by another trial"]
    tune.Tuner(
        trial, param_space={"name": tune.grid_search(names)}, run_config=tune.RunConfig(storage_path=str(tmp_path))
    ).fit()

    def states():
        return [group["state"] for group in mobula.util.placement_group_table().values() if group["name"] in names]

    eventually(lambda: states() == ["REMOVED", "REMOVED"], "the removal of both groups")
