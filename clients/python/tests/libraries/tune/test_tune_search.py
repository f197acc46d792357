"""What a searcher suggests reaches the trial, and the trial that is called the best is the best."""

import math

import optuna
import pytest
from tuning import counting, last, run

import mobula
from mobula import tune
from mobula.tune import _tensorboard
from mobula.tune.search import Repeater, _space
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")
BEST = {"metric": "score", "mode": "max", "reuse_actors": True, "max_concurrent_trials": 1}


def test_nested_names_of_optuna_reach_the_trial(tmp_path):
    def space(trial):
        for name in ("optimizer/lr", "optimizer/decay/rate", "layers/1", "new/depth", "literal/name"):
            trial.suggest_int(name, 7, 7)

    defaults = {"optimizer": {"lr": 0, "name": "sgd"}, "layers": [0, 0], "literal/name": 0}
    (trial,) = run(
        tmp_path, lambda config: {"score": 1, "seen": config}, config=defaults, search_alg=OptunaSearch(space), **BEST
    ).trials
    optimizer = {"lr": 7, "name": "sgd", "decay": {"rate": 7}}
    assert trial.last_result["seen"] == {
        "optimizer": optimizer,
        "layers": [0, 7],
        "literal/name": 7,
        "new": {"depth": 7},
    }


def test_a_path_of_any_searcher_replaces_a_nested_default():
    assert _space.merged({"a": {"b": {"c": 0, "d": 0}}}, {"a/b": {"c": 1}, "x/y": 2}) == {
        "a": {"b": {"c": 1, "d": 0}},
        "x/y": 2,
    }


@pytest.mark.filterwarnings("ignore::optuna.exceptions.ExperimentalWarning")
@pytest.mark.parametrize(
    "sampler", [lambda: optuna.samplers.GridSampler({"x": [1, 2, 3]}), optuna.samplers.BruteForceSampler]
)
def test_a_sampler_that_runs_out_of_points_ends_the_search_and_has_the_curves(tmp_path, sampler):
    searcher = OptunaSearch(sampler=sampler())
    analysis = run(
        tmp_path,
        counting,
        config={"x": tune.randint(1, 4)},
        search_alg=searcher,
        num_samples=9,
        stop={"step": 2},
        **BEST,
    )
    assert sorted(last(analysis, "score")) == [2, 4, 6]
    assert {trial.params["x"]: trial.intermediate_values for trial in searcher.study.trials} == {
        x: {1: x, 2: 2 * x} for x in (1, 2, 3)
    }


@pytest.mark.parametrize("bad", [math.nan, math.inf])
def test_a_trial_that_diverges_does_not_win_by_a_mean(tmp_path, bad):
    def objective(config):
        for loss in config["x"]:
            tune.report(loss=loss)

    curves = [[0.5] + [bad] * 9, [math.nan] * 2 + [1.0] * 8, [2.0] * 10]
    for analysis in (run(tmp_path, objective, curves), tune.ExperimentAnalysis(tmp_path / "e")):
        best = {
            scope: analysis.trials.index(analysis.get_best_trial("loss", "min", scope))
            for scope in ("last", "avg", "last-5-avg", "last-10-avg")
        }
        assert set(best.values()) == {1}, best
        assert analysis.get_best_trial("loss", "min", "all") is analysis.trials[0]


@pytest.mark.parametrize(("second", "value"), [({"loss": math.nan}, None), (None, 1)])
def test_a_repetition_that_diverges_fails_its_suggestion_and_one_that_fails_is_left_out(second, value):
    inner = OptunaSearch({"x": tune.uniform(0, 1)}, "loss", "min")
    repeater = Repeater(inner, repeat=2, set_index=False)
    assert repeater.suggest("0") == repeater.suggest("1")
    repeater.on_trial_complete("0", {"loss": 1})
    repeater.on_trial_complete("1", second, error=second is None)
    assert inner.study.trials[0].value == value


def test_tensorboard_reads_an_infinite_value_as_infinite(tmp_path):
    from tensorboard.compat.proto.event_pb2 import Event

    record = _tensorboard.scalars(0, 1, {"a": math.inf, "b": -1e300, "c": 10**400, "d": 2.0**127, "e": math.nan})
    values = [value.simple_value for value in Event.FromString(record[12:-4]).summary.value]
    assert values[:4] == [math.inf, -math.inf, math.inf, 2.0**127] and math.isnan(values[4])


@pytest.mark.parametrize("kind", ["grid", "optuna"])
def test_each_restored_trial_gets_the_new_ref_in_the_place_of_its_old_one(tmp_path, kind):
    def divide(config):
        return {"score": config["data"]["id"] * 100 // mobula.get(config["data"]["ref"])}

    def space(*numbers):
        values = [{"id": number, "ref": mobula.put(value)} for number, value in enumerate(numbers, 1)]
        return {"data": tune.grid_search(values) if kind == "grid" else tune.choice(values)}

    class Interrupt(tune.Callback):
        def on_trial_start(self, iteration, trials, trial, **info):
            if mobula.get(trial.config["data"]["ref"]) == 0 and trials.index(trial) == 2:
                raise InterruptedError

    searcher = OptunaSearch(sampler=optuna.samplers.RandomSampler(0)) if kind == "optuna" else None
    with pytest.raises(InterruptedError):
        run(
            tmp_path,
            divide,
            config=space(0, 0),
            search_alg=searcher,
            num_samples=4 if searcher else 2,
            callbacks=[Interrupt()],
            **BEST,
        )
    results = tune.Tuner.restore(tmp_path / "e", divide, restart_errored=True, param_space=space(2, 5)).fit()
    assert [result.metrics["score"] for result in results] == [
        {1: 50, 2: 40}[result.config["data"]["id"]] for result in results
    ]
    assert len(results) == 4
