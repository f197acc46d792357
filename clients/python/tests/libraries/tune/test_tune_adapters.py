"""The BayesOpt searcher and logging to MLflow, with the real packages."""

import importlib
import math
import os
from types import SimpleNamespace

import pytest
from tuning import counting, run

from mobula import tune
from mobula.air import Context, _session
from mobula.ray.air.integrations.mlflow import MLflowLoggerCallback, setup_mlflow
from mobula.ray.tune.search.bayesopt import BayesOptSearch

pytestmark = pytest.mark.filterwarnings("ignore::sklearn.exceptions.ConvergenceWarning")


def suggestions(searcher, count, loss=lambda x: (x - 0.3) ** 2):
    found = []
    for index in range(count):
        values = searcher.suggest(str(index))
        found.append(values["x"] if isinstance(values, dict) else values)
        if isinstance(values, dict):
            searcher.on_trial_complete(str(index), {"loss": loss(values["x"])})
    return found


def bayes(**options):
    return BayesOptSearch(
        **{"space": {"x": (0, 1)}, "metric": "loss", "mode": "min", "random_search_steps": 6, **options}
    )


def test_bayesopt_finds_an_optimum_on_a_logarithmic_scale_and_another_search_starts_from_that(node, tmp_path):
    def objective(config):
        return {"loss": (math.log10(config["model"]["lr"]) + 4) ** 2}

    options = {
        "config": {"model": {"lr": tune.loguniform(1e-6, 1)}},
        "metric": "loss",
        "mode": "min",
        "reuse_actors": True,
    }
    searcher = BayesOptSearch(
        random_search_steps=3, points_to_evaluate=[{"model": {"lr": 0.5}}], utility_kwargs={"kind": "ucb", "kappa": 1}
    )
    first = run(tmp_path, objective, search_alg=searcher, num_samples=8, max_concurrent_trials=1, **options)
    assert first.trials[0].config == {"model": {"lr": 0.5}} and first.best_result["loss"] < 0.01
    searcher = BayesOptSearch(analysis=first, random_search_steps=3, skip_duplicate=False, utility_kwargs={"kappa": 0})
    assert run(tmp_path, objective, search_alg=searcher, **options).best_result["loss"] < 0.01


def test_the_options_of_bayesopt_change_its_suggestions(capsys):
    usual = suggestions(bayes(), 7)
    assert suggestions(bayes(), 7) == usual and not capsys.readouterr().out
    assert suggestions(bayes(random_state=1), 1) != usual[:1]
    for options in (
        {"mode": "max"},
        {"random_search_steps": 7},
        {"utility_kwargs": {"kind": "poi", "xi": 0.01}, "verbose": 2},
    ):
        other = suggestions(bayes(**options), 7)
        assert other[:6] == usual[:6] and other[6] != usual[6], options
    assert capsys.readouterr().out
    points = {"points_to_evaluate": [{"x": x} for x in (0.5, 0.501, 0.502)], "repeat_float_precision": 2, "patience": 1}
    assert suggestions(bayes(**points), 3) == [0.5, None, "FINISHED"]
    assert suggestions(bayes(**points, skip_duplicate=False), 3) == [0.5, 0.501, "FINISHED"]
    assert suggestions(bayes(random_search_steps=1), 3, lambda x: math.nan) == usual[:3]


@pytest.fixture
def mlflow(tmp_path, monkeypatch):
    """MLflow without telemetry, and with an environment that is put back, since MLflow keeps its settings there."""
    before = dict(os.environ)
    os.environ.update(MLFLOW_DISABLE_TELEMETRY="true", DO_NOT_TRACK="true", MLFLOW_ALLOW_FILE_STORE="true")
    monkeypatch.chdir(tmp_path)
    module = importlib.import_module("mlflow")
    yield module
    module.end_run()
    module.set_tracking_uri(None)
    module.set_registry_uri(None)
    for name in {*os.environ} - {*before}:
        del os.environ[name]


@pytest.mark.parametrize("late", [False, True])
def test_each_trial_is_one_run_of_mlflow_also_after_a_restore(node, mlflow, tmp_path, late):
    class Change(tune.Callback):
        def on_trial_result(self, iteration, trials, trial, result, **info):
            trial.config["changed"] = True

    (broken := tmp_path / "broken").touch()
    uri = (tmp_path / "tracking").as_uri()
    registry = (tmp_path / "registry").as_uri()
    options = {
        "experiment_name": "mine",
        "tags": {"team": "a"},
        "tracking_token": "token-of-the-test",
        "registry_uri": registry,
    }
    logger = MLflowLoggerCallback(tracking_uri=uri, save_artifact=late, log_params_on_trial_end=late, **options)
    config = {"steps": 3, "fail_at": 3, "broken": str(broken), "model": {"depth": 2}}
    run(tmp_path, counting, [5], config=config, callbacks=[logger, Change()], raise_on_failed_trial=False)
    client = mlflow.MlflowClient(uri)
    experiment = [client.get_experiment_by_name("mine").experiment_id]
    (failed,) = client.search_runs(experiment)
    assert failed.info.status == "FAILED"
    broken.unlink()
    tune.Tuner.restore(tmp_path / "e", counting, resume_errored=True).fit()
    (found,) = client.search_runs(experiment)
    assert [(point.step, point.value) for point in client.get_metric_history(found.info.run_id, "score")] == [
        (1, 5),
        (2, 10),
        (3, 15),
    ]
    assert (found.info.status, found.data.tags["team"], found.data.params["model/depth"]) == ("FINISHED", "a", "2")
    assert (
        ("changed" in found.data.params)
        == ("result.json" in [file.path for file in client.list_artifacts(found.info.run_id)])
        == late
    )
    assert logger._client._registry_uri == registry and os.environ["MLFLOW_TRACKING_TOKEN"] == "token-of-the-test"
    assert b"token-of-the-test" not in (tmp_path / "e/tuner.pkl").read_bytes()


def test_setup_mlflow_starts_a_run_on_rank_zero(mlflow, tmp_path):
    uri, registry, artifacts = ((tmp_path / name).as_uri() for name in ("tracking", "registry", "artifacts"))
    with pytest.raises(ValueError, match="no experiment named 'mine'"):
        setup_mlflow(tracking_uri=uri, experiment_name="mine")
    options = {
        "experiment_name": "mine",
        "create_experiment_if_not_exists": True,
        "artifact_location": artifacts,
        "registry_uri": registry,
    }
    setup_mlflow(
        config={"a": {"b": 1}}, run_name="first", tags={"team": "a"}, tracking_token="token", **options
    ).log_metric("loss", 2)
    first = mlflow.get_run(mlflow.active_run().info.run_id)
    assert (first.info.run_name, first.data.params, first.data.metrics, first.data.tags["team"]) == (
        "first",
        {"a/b": "1"},
        {"loss": 2},
        "a",
    )
    assert first.info.artifact_uri.startswith(artifacts) and (
        mlflow.get_registry_uri(),
        os.environ["MLFLOW_TRACKING_TOKEN"],
    ) == (registry, "token")
    with _session.using(SimpleNamespace(context=Context(world_size=2, world_rank=1, trial_name="second"))):
        setup_mlflow().log_metric("loss", 3)
        setup_mlflow(experiment_id=first.info.experiment_id, rank_zero_only=False)
    runs = mlflow.MlflowClient().search_runs([first.info.experiment_id])
    assert {found.info.run_name: found.data.metrics for found in runs} == {"first": {"loss": 2}, "second": {}}
