"""Ax, BOHB, Nevergrad, Keras and Weights & Biases, with the real packages.

Nevergrad needs another version of a package than the other tests, so `test_optimizers_in_their_environment` runs this
file in an environment of its own.
"""

import importlib.metadata
import os
import statistics
import subprocess
import threading

import pytest
from libraries.tune.starting_points import CASES, assert_checked, assert_misfit_is_reported, assert_whole, misfits
from support.environments import python_with_packages

from mobula import tune
from mobula.tune.search import ConcurrencyLimiter, Searcher
from mobula.tune.search.ax import AxSearch
from mobula.tune.search.bohb import TuneBOHB
from mobula.tune.search.nevergrad import NevergradSearch

# These packages give warnings about each other.
pytestmark = [pytest.mark.timeout(1800), pytest.mark.filterwarnings("ignore")]

PACKAGES = "ax-platform==1.3.1 ConfigSpace==1.2.2 hpbandster==0.7.4 keras==3.16.0 nevergrad==1.0.12 wandb==0.32.0"
IS_INSIDE = "MOBULA_TEST_OPTIMIZERS" in os.environ


def inside(test):
    test.__test__ = IS_INSIDE
    return test


def test_optimizers_in_their_environment(binary):
    python = python_with_packages("searchers", *PACKAGES.split(), f"torch=={importlib.metadata.version('torch')}")
    variables = {"MOBULA_TEST_OPTIMIZERS": "1", "KERAS_BACKEND": "torch", "WANDB_MODE": "offline"}
    variables |= {"WANDB_ERROR_REPORTING": "false", "OMP_NUM_THREADS": "1"}
    subprocess.run([python, "-m", "pytest", "-q", __file__], env=os.environ | variables, check=True)


test_optimizers_in_their_environment.__test__ = not IS_INSIDE


def one_plus_one(**options):
    return NevergradSearch(optimizer=importlib.import_module("nevergrad").optimizers.OnePlusOne, **options)


each_searcher = pytest.mark.parametrize("create", [AxSearch, TuneBOHB, one_plus_one])


def search(searcher, count, report=lambda config: {"loss": abs(config["x"] - 0.8), "gain": -abs(config["x"] - 0.8)}):
    configs = []
    for name in map(str, range(count)):
        configs.append(searcher.suggest(name))
        searcher.on_trial_complete(name, {**report(configs[-1]), "training_iteration": 1})
    return configs


@inside
@each_searcher
@pytest.mark.parametrize("case", CASES)
def test_a_point_reaches_the_trial_of_an_optimizer_whole(create, case, capsys):
    assert_whole(create, case, capsys)


@inside
@each_searcher
def test_an_optimizer_checks_its_points(create, capsys):
    assert_checked(create, capsys)


@inside
@pytest.mark.parametrize(
    ("create", "case"),
    [
        *((create, case) for create in (AxSearch, TuneBOHB) for case in misfits(without=("randn", "qrandn"))),
        *((one_plus_one, case) for case in misfits()),
    ],
)
def test_an_optimizer_reports_a_value_that_does_not_fit(create, case, capsys):
    assert_misfit_is_reported(create, case, capsys, is_own=False)


@inside
@pytest.mark.parametrize(("metric", "mode"), [("loss", "min"), ("gain", "max")])
@pytest.mark.parametrize(
    ("create", "count"),
    [
        (lambda **options: AxSearch(random_seed=1, **options), 10),
        (lambda **options: TuneBOHB(bohb_config={"random_fraction": 0}, seed=1, **options), 40),
        (one_plus_one, 60),
    ],
    ids=["ax", "bohb", "nevergrad"],
)
def test_an_optimizer_learns_also_after_a_restore(create, count, metric, mode, tmp_path):
    importlib.import_module("numpy").random.seed(1)
    first, second = (create(space={"x": tune.uniform(0, 1)}, metric=metric, mode=mode) for _ in range(2))
    search(first, count)
    first.save_to_dir(tmp_path)
    second.restore_from_dir(tmp_path)
    assert statistics.median(abs(config["x"] - 0.8) for config in search(second, 5)) < 0.1


@inside
@each_searcher
def test_an_experiment_gets_values_of_its_domains_although_trials_fail(create, node, tmp_path):
    space = {
        "net": {"widths": [tune.qrandint(4, 16, 4), tune.lograndint(1, 9)], "act": tune.choice([abs, round, int])},
        "x": tune.loguniform(0.01, 1),
        "fixed": tune.randint(3, 4),
    }

    def objective(config):
        assert config["x"] != 0.5
        tune.report({"loss": config["x"]})

    searcher = create(points_to_evaluate=[{"x": 0.5}])
    settings = tune.TuneConfig(metric="loss", mode="min", num_samples=8, search_alg=searcher)
    run = tune.RunConfig(storage_path=tmp_path)
    results = tune.Tuner(objective, param_space=space, tune_config=settings, run_config=run).fit()
    assert (len(results), results.num_errors) == (8, 1)
    for config in (result.config for result in results):
        first, second = config["net"]["widths"]
        assert first in (4, 8, 12, 16) and second in range(1, 9) and type(second) is int
        assert config["net"]["act"] in (abs, round, int) and 0.01 <= config["x"] <= 1 and config["fixed"] == 3


@inside
def test_ax_takes_its_own_space_constraints_and_client():
    from ax.service.ax_client import AxClient, ObjectiveProperties

    space = [{"name": name, "type": "range", "bounds": [0.0, 1.0]} for name in "xy"]
    limits = {"parameter_constraints": ["x + y <= 0.5"], "outcome_constraints": ["size <= 3"]}
    searcher = AxSearch(space=space, metric="loss", mode="min", points_to_evaluate=[{"x": 0.1, "y": 0.2}], **limits)
    configs = search(searcher, 4, lambda config: {"loss": config["x"], "size": 2})
    assert configs[0] == {"x": 0.1, "y": 0.2} and all(sum(config.values()) <= 0.5 + 1e-6 for config in configs)
    assert list(searcher.client.get_trials_data_frame()["size"]) == [2] * 4

    client = AxClient()
    client.create_experiment(parameters=space, objectives={"gain": ObjectiveProperties(minimize=False)})
    searcher = AxSearch(ax_client=client)
    assert (searcher.metric, searcher.mode) == ("gain", "max")
    search(searcher, 2)
    assert len(client.experiment.completed_trials) == 2
    with pytest.raises(ValueError, match="its own space"):
        AxSearch(space=space, ax_client=client)


@inside
def test_ax_waits_for_results_and_finishes_with_its_space():
    waiting = AxSearch(space={"x": tune.uniform(0, 1)}, metric="loss", mode="min")
    answers = [waiting.suggest(str(number)) for number in range(9)]
    assert answers[0] and answers[-1] is None
    small = AxSearch(space={"x": tune.randint(0, 2)}, metric="loss", mode="min")
    assert Searcher.FINISHED in [small.suggest(str(number)) for number in range(4)]


@inside
@pytest.mark.parametrize(("metric", "mode"), [("val/loss", "min"), ("gain", "max")])
def test_ax_works_without_the_client_that_it_has_deprecated(metric, mode, monkeypatch, tmp_path):
    from ax.api.client import Client

    monkeypatch.delattr("ax.service.ax_client.AxClient")
    mixed = AxSearch({"net": {"n": tune.lograndint(1, 9), "act": tune.choice("abc")}}, "loss", "min")
    assert mixed.suggest("first")["net"]["act"] in "abc"
    space = {"x": tune.uniform(0, 1)}
    first, second = (
        AxSearch(space, metric, mode, [{"x": 0.5}], outcome_constraints=["size <= 3"], random_seed=1) for _ in range(2)
    )

    def report(config):
        return {"val/loss": abs(config["x"] - 0.8), "gain": -abs(config["x"] - 0.8), "size": config["x"]}

    assert search(first, 7, report)[0]["x"] == 0.5
    first.suggest("fails")
    first.on_trial_complete("fails", error=True)
    first.save_to_dir(tmp_path)
    second.restore_from_dir(tmp_path)
    assert isinstance(second.client, Client)
    assert statistics.median(abs(config["x"] - 0.8) for config in search(second, 3, report)) < 0.15
    assert list(second.client.summarize()["trial_status"]).count("FAILED") == 1
    adopted = AxSearch(ax_client=second.client)
    assert (adopted.metric, adopted.mode) == (metric, mode)

    own = [{"name": "x", "type": "range", "bounds": [0, 1.0]}, {"name": "kind", "type": "fixed", "value": "a"}]
    limited = AxSearch(own, "loss", "min", parameter_constraints=["x <= 0.5"])
    assert all(config["kind"] == "a" and 0 < config["x"] <= 0.5 for config in search(limited, 3)[1:])
    waiting = AxSearch({"x": tune.uniform(0, 1)}, "loss", "min")
    assert [waiting.suggest(str(number)) for number in range(9)][-1] is None


@inside
@pytest.mark.parametrize("names", ["x", "xy"])
def test_the_default_of_nevergrad_runs_trials_at_once_and_can_be_saved(names, tmp_path):
    searcher = NevergradSearch()
    searcher.set_search_properties("loss", "min", dict.fromkeys(names, tune.uniform(0, 1)), num_samples=100)
    assert all(searcher.suggest(f"running {number}") for number in range(4))
    search(searcher, 96)
    searcher.save_to_dir(tmp_path)


@inside
@pytest.mark.parametrize("other", [tune.choice("abc"), tune.uniform(0, 1)])
def test_the_default_of_nevergrad_is_ngopt_wherever_that_works(other):
    searchers = [NevergradSearch(), NevergradSearch(importlib.import_module("nevergrad").optimizers.NGOpt)]
    for searcher in searchers:
        searcher.set_search_properties("loss", "min", {"x": tune.uniform(0, 1), "other": other}, num_samples=20)
        searcher.optimizer.parametrization.random_state.seed(1)
    assert search(searchers[0], 20) == search(searchers[1], 20)


@inside
def test_the_default_of_nevergrad_continues_from_its_best_result_if_ngopt_cannot(tmp_path):
    searcher = NevergradSearch()
    searcher.set_search_properties("loss", "min", dict.fromkeys("xy", tune.uniform(0, 1)), num_samples=100)
    best = min(search(searcher, 20), key=lambda config: abs(config["x"] - 0.8))
    assert all(thread.daemon for thread in threading.enumerate() if "nevergrad" in type(thread).__module__)
    searcher.save_to_dir(tmp_path)
    restored = NevergradSearch()
    restored.restore_from_dir(tmp_path)
    assert searcher.optimizer.name == "NGOpt"
    assert searcher.suggest("first") and searcher.suggest("second")
    for each in (searcher, restored):
        assert each.optimizer.recommend().value == pytest.approx(best)
    searcher.on_trial_complete("first", {"loss": -1})
    assert searcher.optimizer.recommend().loss == -1


@inside
def test_an_optimizer_that_chooses_a_sequential_one_waits_for_the_running_trial():
    searcher = NevergradSearch(optimizer=importlib.import_module("nevergrad").optimizers.NGOpt)
    searcher.set_search_properties("loss", "min", dict.fromkeys("xy", tune.uniform(0, 1)), num_samples=10)
    assert searcher.suggest("first") and searcher.suggest("second") is None
    searcher.on_trial_complete("first", {"loss": 1})
    assert len(search(searcher, 9)) == 9


@inside
def test_nevergrad_takes_its_own_spaces_and_instances():
    import nevergrad as ng

    goal = {"metric": "loss", "mode": "min", "points_to_evaluate": [{"x": 0.5}]}
    for space in (ng.p.Dict(x=ng.p.Scalar(), y=ng.p.Scalar()), ng.p.Instrumentation(x=ng.p.Scalar(), y=ng.p.Scalar())):
        searcher = NevergradSearch(
            optimizer=ng.optimizers.TwoPointsDE, optimizer_kwargs={"budget": 7}, space=space, **goal
        )
        assert search(searcher, 3)[0]["x"] == 0.5
        assert (searcher.optimizer.budget, searcher.optimizer.num_tell) == (7, 3)
    instance = ng.optimizers.OnePlusOne(parametrization=2)
    configs = search(NevergradSearch(optimizer=instance, space=["x", "y"], **goal), 3)
    assert configs[0]["x"] == 0.5 and configs[2].keys() == {"x", "y"} and instance.num_tell == 3
    default = NevergradSearch()
    default.set_search_properties("loss", "min", {"x": tune.randn()}, num_samples=9)
    assert len(search(default, 3)) == 3 and default.optimizer.budget == 9


@inside
def test_bohb_takes_its_own_space_with_conditions():
    import ConfigSpace

    def create(seed):
        space = ConfigSpace.ConfigurationSpace({"x": (0.0, 1.0), "kind": ["plain", "deep"], "depth": (1, 9)})
        space.add(ConfigSpace.EqualsCondition(space["depth"], space["kind"], "deep"))
        points = [{"kind": "deep", "depth": 3}, {"kind": "plain"}]
        return TuneBOHB(space=space, metric="loss", mode="min", points_to_evaluate=points, seed=seed)

    configs = search(create(1), 4)
    assert configs[0]["depth"] == 3 and "depth" not in configs[1]
    assert configs == search(create(1), 4) != search(create(2), 4)


@inside
@pytest.mark.parametrize("wraps", [False, True])
def test_bohb_fills_a_bracket_while_its_other_trials_are_paused(wraps, node, tmp_path):
    class Steps(tune.Trainable):
        def step(self):
            return {"loss": self.config["x"]}

        def save_checkpoint(self, directory):
            return {}

        def load_checkpoint(self, state):
            pass

    class Watch(tune.Callback):
        most = 0

        def on_trial_start(self, iteration, trials, trial, **info):
            self.most = max(self.most, sum(each.status == "RUNNING" for each in trials))

    bohb = TuneBOHB(max_concurrent=0 if wraps else 1)
    results = tune.Tuner(
        Steps,
        param_space={"x": tune.uniform(0, 1)},
        tune_config=tune.TuneConfig(
            metric="loss",
            mode="min",
            num_samples=9,
            search_alg=ConcurrencyLimiter(bohb, 1) if wraps else bohb,
            scheduler=tune.create_scheduler("hb_bohb", max_t=9),
        ),
        run_config=tune.RunConfig(storage_path=tmp_path, callbacks=[watch := Watch()]),
    ).fit()
    ranked = sorted(results, key=lambda result: result.config["x"])
    assert [result.metrics["training_iteration"] for result in ranked] == [9, 3, 3, 1, 1, 1, 1, 1, 1]
    assert (watch.most, len(bohb.bohber.losses[1]), len(bohb.bohber.losses[3])) == (1, 9, 3)


@inside
def test_the_keras_callback_chooses_events_metrics_and_checkpoints(node, tmp_path):
    import keras
    import numpy as np

    from mobula.tune.integration.keras import TuneReportCallback, TuneReportCheckpointCallback

    def objective(config):
        model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1)])
        model.compile("sgd", "mse", metrics=["mae"])
        model.fit(np.ones((4, 1)), np.ones(4), batch_size=2, epochs=3, verbose=0, callbacks=[config["create"]()])

    creators = [
        TuneReportCheckpointCallback,
        lambda: TuneReportCheckpointCallback(checkpoint_on="train_end", report_metrics_on=[], metrics={"error": "mae"}),
        lambda: TuneReportCallback(metrics="loss", on="train_batch_end"),
    ]
    run = tune.RunConfig(storage_path=tmp_path)
    results = tune.Tuner(objective, param_space={"create": tune.grid_search(creators)}, run_config=run).fit()
    assert [
        (each.metrics["training_iteration"], each.metrics.keys() & {"loss", "mae", "error"}, bool(each.checkpoint))
        for each in results
    ] == [(3, {"loss", "mae"}, True), (1, {"error"}, True), (6, {"loss"}, False)]
    assert keras.saving.load_model(os.path.join(results[0].checkpoint.path, "model.keras")).count_params() == 2
    with pytest.raises(ValueError, match="checkpoint_on cannot have 'validation_end'"):
        TuneReportCheckpointCallback(checkpoint_on="validation_end")


@inside
def test_setup_wandb_gives_each_trial_its_own_run(node, tmp_path):
    from mobula.ray.air.integrations.wandb import setup_wandb

    def objective(config):
        run = setup_wandb(config, project="p", dir=tmp_path, mode="offline")
        run.log({"loss": 1})
        tune.report({"run": [run.id, run.group, run.project, run.config["x"]]})

    results = tune.Tuner(
        objective,
        param_space={"x": tune.grid_search([1, 2]), "function": abs},
        tune_config=tune.TuneConfig(reuse_actors=True, max_concurrent_trials=1),
        run_config=tune.RunConfig(name="search", storage_path=tmp_path),
    ).fit()
    assert [result.metrics["run"] for result in results] == [
        [result.metrics["trial_id"], "search", "p", x] for x, result in enumerate(results, 1)
    ]
