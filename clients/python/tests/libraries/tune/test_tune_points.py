"""Starting points are checked, and reach each trial whole. test_tune_optimizers.py has the other searchers."""

import functools
import re

import pytest
from hyperopt import hp
from optuna.distributions import FloatDistribution
from optuna.samplers import TPESampler
from starting_points import (
    CASES,
    NUMERIC,
    assert_checked,
    assert_misfit_is_reported,
    assert_whole,
    first_config,
    misfits,
)

from mobula import tune
from mobula.tune.search import BasicVariantGenerator
from mobula.tune.search.bayesopt import BayesOptSearch
from mobula.tune.search.hyperopt import HyperOptSearch
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.filterwarnings("ignore:Fixed parameter")  # Optuna's own warning
SEARCHERS = {BasicVariantGenerator: CASES, OptunaSearch: CASES, HyperOptSearch: CASES, BayesOptSearch: NUMERIC}


@pytest.mark.parametrize(("kind", "case"), [(kind, case) for kind, cases in SEARCHERS.items() for case in cases])
def test_a_point_reaches_its_trial_whole(kind, case, capsys):
    assert_whole(kind, case, capsys)


@pytest.mark.parametrize("kind", SEARCHERS)
def test_a_point_is_checked(kind, capsys):
    assert_checked(kind, capsys)
    with pytest.raises(TypeError, match="list of dicts"):
        first_config(kind, {"x": tune.uniform(0, 1)}, [0.5])


@pytest.mark.parametrize("kind", [OptunaSearch, HyperOptSearch])
def test_a_value_that_a_choice_lacks_is_named(kind):
    with pytest.raises(ValueError, match=r"c='c', which is none of \['a', 'b'\]"):
        first_config(kind, {"c": tune.choice(["a", "b"])}, {"c": "c"})


@pytest.mark.parametrize(
    ("point", "expected"),
    [
        ({"lr": 0.5, "size": 1, "w": [0.25]}, {"lr": 0.5, "size": 1, "w": (0.25,)}),
        ({"rate": 0.5, "act": "tanh"}, {"lr": 0.5, "act": "tanh"}),
        ({"act": 1}, {"act": "tanh"}),
        ({"opt": {"name": "sgd", "momentum": 0.5}}, {"opt": {"name": "sgd", "momentum": 0.5}}),
        ({"opt": 1, "beta": 0.5}, {"opt": {"name": "adam", "beta": 0.5}}),
    ],
)
@pytest.mark.parametrize("seed", range(4))
def test_a_point_sets_the_expressions_of_hyperopt_by_path_or_label(point, expected, seed, capsys):
    optimizers = [
        {"name": "sgd", "momentum": hp.uniform("momentum", 0, 1)},
        {"name": "adam", "beta": hp.uniform("beta", 0, 1)},
    ]
    space = {
        "lr": hp.uniform("rate", 0, 1),
        "size": hp.choice("size", [1, 2, 3]),
        "act": hp.choice("act", ["relu", "tanh"]),
        "w": [hp.uniform("first", 0, 1)],
        "opt": hp.choice("opt", optimizers),
    }
    searcher = HyperOptSearch(space, "loss", "min", [point], n_initial_points=1, random_state_seed=seed)
    assert expected.items() <= searcher.suggest("first").items()
    searcher.on_trial_complete("first", {"loss": 1})
    assert searcher.suggest("guided").keys() == space.keys()
    assert not capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"size": 1, "dropout": 1, "act": "tanh"}),
        ({"choice_indexes": True}, {"size": 2, "dropout": 0.25, "act": "tanh"}),
    ],
)
def test_an_integer_for_a_choice_of_hyperopt_is_an_index_on_request(options, expected):
    space = {
        "size": hp.choice("size", [1, 2, 3]),
        "dropout": hp.choice("dropout", [0, hp.uniform("rate", 0, 0.5)]),
        "act": hp.choice("act", ["relu", "tanh"]),
    }
    point = {"rate": 0.25, "size": 1, "dropout": 1, "act": "tanh"}
    assert HyperOptSearch(space, "loss", "min", [point], **options).suggest("first") == expected


def test_a_point_sets_the_lists_in_the_own_spaces_of_optuna():
    options = {"metric": "loss", "mode": "min", "points_to_evaluate": [{"w": [0.25]}]}
    assert OptunaSearch({"w": [FloatDistribution(0, 1)]}, **options).suggest("1") == {"w": [0.25]}
    defined = OptunaSearch(lambda trial: {"copy": trial.suggest_float("w/0", 0, 1)}, **options)
    assert defined.suggest("1")["copy"] == 0.25
    known = OptunaSearch({"w": [tune.uniform(0, 1)]}, **options, evaluated_rewards=[3])
    assert known.study.best_params == {"w/0": 0.25}


# Each searcher fits its model for the second trial.
GUIDED = {
    "default": (BasicVariantGenerator, ()),
    "optuna": (lambda **options: OptunaSearch(sampler=TPESampler(n_startup_trials=1), **options), ("randn", "qrandn")),
    "hyperopt": (functools.partial(HyperOptSearch, n_initial_points=1), ()),
    "bayesopt": (functools.partial(BayesOptSearch, random_search_steps=1), ("randn", "qrandn", "choice")),
}


@pytest.mark.filterwarnings("ignore::sklearn.exceptions.ConvergenceWarning")
@pytest.mark.parametrize(
    ("kind", "case"), [(kind, case) for kind, (_, lacked) in GUIDED.items() for case in misfits(without=lacked)]
)
def test_a_value_that_does_not_fit_gives_a_warning_or_a_clear_error(kind, case, capsys, monkeypatch):
    # The search for the best proposal is slow, and does not read the point.
    monkeypatch.setattr(
        "bayes_opt.acquisition.AcquisitionFunction._acq_min", lambda self, acq, space, **_: space.bounds[:, 1]
    )
    for is_own in (False,) if kind == "default" else (False, True):
        assert_misfit_is_reported(GUIDED[kind][0], case, capsys, is_own)


@pytest.mark.parametrize("point", [{"w": [0.5]}, {"w": [0.5, None]}, {"w": [0.5, 0]}, {"w": [0.5, 9]}, {"w/0": 0.5}])
def test_a_point_with_a_known_reward_must_be_within_the_space(point):
    space = {"w": [tune.uniform(0, 1), tune.loguniform(0.1, 1)]}
    with pytest.raises(ValueError, match=f"evaluated_rewards.*w/1.*{re.escape(str(point))}"):
        OptunaSearch(space, "loss", "min", [point], evaluated_rewards=[1]).suggest("first")


def test_points_outside_the_range_are_no_duplicates_for_bayesopt():
    searcher = BayesOptSearch({"x": (0, 1)}, "loss", "min", [{"x": 2}, {"x": 3}])
    assert [searcher.suggest("first"), searcher.suggest("second")] == [{"x": 2}, {"x": 3}]


@pytest.mark.parametrize("kind", [BasicVariantGenerator, OptunaSearch])
def test_an_experiment_runs_points_that_do_not_fit(kind, node, tmp_path):
    points = [{"lr": 0, "w": [0.5]}, {"lr": None, "w": None}, {"lr": "a", "w": [0.5, 0.5, 0.5]}]
    results = tune.Tuner(
        lambda config: {"loss": 1},
        param_space={"lr": tune.loguniform(0.1, 1), "w": [tune.uniform(0, 1), tune.uniform(0, 1)]},
        tune_config=tune.TuneConfig(
            metric="loss", mode="min", num_samples=4, search_alg=kind(points_to_evaluate=points)
        ),
        run_config=tune.RunConfig(storage_path=tmp_path),
    ).fit()
    assert len(results) == 4 and not results.errors
    assert [result.config["lr"] for result in results][:3] == [0, None, "a"]
    assert [result.config["w"] for result in results][1:3] == [None, [0.5, 0.5, 0.5]]


def test_a_name_that_optunas_function_does_not_use_gives_a_warning():
    def space(trial):
        trial.suggest_float("opt/lr", 0, 1)

    points = [{"opt": {"lr": 0.5}}, {"opt": {"rate": 0.5}}]
    searcher = OptunaSearch(space, metric="loss", mode="min", points_to_evaluate=points)
    assert searcher.suggest("first") == points[0]
    with pytest.warns(UserWarning, match="the name 'opt/rate'"):
        searcher.suggest("second")
