"""Search spaces, and what searchers make of them. Nothing here needs a node."""

import random
import statistics

import numpy as np
import optuna
import pytest

from mobula import tune
from mobula.air import ScalingConfig
from mobula.tune import grid_search, stopper
from mobula.tune.search import BasicVariantGenerator, ConcurrencyLimiter, Repeater
from mobula.tune.search.optuna import OptunaSearch


def configs(space, samples=1, **options):
    generator = BasicVariantGenerator(**options)
    found = list(generator.configs(space, samples, 0))
    assert len(found) == generator.count(space, samples)
    return found


def test_the_first_of_the_sorted_grids_varies_fastest_and_the_grid_repeats():
    found = configs({"b": grid_search("xy"), "a": {"k": [0, (grid_search([1, 2]),)]}}, 2)
    assert [f"{c['a']['k'][1][0]}{c['b']}" for c in found] == ["1x", "2x", "1y", "2y"] * 2


def test_values_may_hold_further_spaces():
    found = configs({"m": grid_search([{"depth": grid_search([1, 2])}, tune.choice([{"c": tune.randint(7, 8)}])])})
    assert [c["m"] for c in found] == [{"depth": 1}, {"depth": 2}, {"c": 7}]
    assert [c["s"].num_workers for c in configs({"s": ScalingConfig(num_workers=grid_search([1, 2]))})] == [1, 2]


def test_functions_see_other_values_in_any_order():
    space = {
        "c": tune.sample_from(lambda config: config["n"]["b"] + 1),
        "n": {"b": tune.sample_from(lambda spec: spec.config.a * 2)},
        "a": tune.sample_from(lambda: 4),
    }
    assert configs(space) == [{"c": 9, "n": {"b": 8}, "a": 4}]


def test_given_points_come_first_and_random_values_can_be_held_over_a_grid():
    found = configs(
        {"g": grid_search([1, 2]), "u": tune.uniform(0, 1)}, 2, points_to_evaluate=[{"g": 9}], constant_grid_search=True
    )
    assert [c["g"] for c in found] == [9, 1, 2]
    assert found[0]["u"] != found[1]["u"] == found[2]["u"]


@pytest.mark.parametrize(
    ("domain", "values"),
    [
        (tune.randint(-1, 2), {-1, 0, 1}),
        (tune.qrandint(0, 3), {0, 1, 2}),
        (tune.qrandint(1, 10, 5), {5, 10}),
        (tune.qrandint(0, 4, 2), {0, 2, 4}),
        (tune.lograndint(1, 4), {1, 2, 3}),
        (tune.qlograndint(2, 6, 2), {2, 4, 6}),
        (tune.quniform(0.1, 0.3, 0.1), {0.1, 0.2, 0.3}),
        (tune.qloguniform(0.5, 1.5, 0.5), {0.5, 1.0, 1.5}),
        (tune.choice([(1, 2), None]), {(1, 2), None}),
    ],
    # The order of a set differs between processes.
    ids=lambda value: repr(sorted(value, key=repr) if isinstance(value, set) else value),
)
def test_a_domain_has_exactly_its_values_also_under_optuna(domain, values):
    searcher = OptunaSearch({"n": {"x": domain}}, "loss", "min", seed=0)
    for drawn in (domain.sample(size=200, random_state=0), [searcher.suggest(str(i))["n"]["x"] for i in range(60)]):
        assert set(map(repr, drawn)) == set(map(repr, values))


@pytest.mark.parametrize(
    ("domain", "median"), [(tune.uniform(1, 99), 50), (tune.loguniform(1, 100), 10), (tune.qrandn(7, 2, 0.5), 7)]
)
def test_values_are_spread_as_named(domain, median):
    assert statistics.median(domain.sample(size=4000, random_state=random.Random(0))) == pytest.approx(median, rel=0.1)


def test_the_global_seed_repeats_a_search():
    drawn = []
    for seed in (1, 1, 2):
        np.random.seed(seed)
        drawn.append(tune.uniform(0, 1).sample())
    assert drawn[0] == drawn[1] != drawn[2]


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (lambda: tune.uniform(2, 1), "lower bound 2"),
        (lambda: tune.loguniform(0, 1), "positive bounds"),
        (lambda: tune.quniform(0.1, 0.2, 1), "no multiple"),
        (lambda: tune.randint(1, 1).sample(), "no values"),
        (lambda: tune.choice([]), "at least one"),
        (lambda: configs({"a": {"b": grid_search([])}}), "a/b has no values"),
        (lambda: configs({"a": tune.choice([grid_search([1])])}), "use choice"),
        (
            lambda: configs({"a": tune.sample_from(lambda c: c["b"]), "b": tune.sample_from(lambda c: c["a"])}),
            "wait for each other",
        ),
        (lambda: OptunaSearch({"a": grid_search([1])}), "does not support grid_search"),
        (lambda: OptunaSearch({"a": tune.randn()}), "no normal"),
        (lambda: OptunaSearch().suggest("0"), "needs metric and mode"),
    ],
)
def test_mistakes_are_said(mistake, words):
    with pytest.raises(ValueError, match=words):
        mistake()


def test_optuna_takes_its_own_forms_of_a_space_and_several_objectives():
    native = OptunaSearch(
        {"x": optuna.distributions.IntDistribution(0, 99)}, ["a", "b"], ["min", "max"], points_to_evaluate=[{"x": 42}]
    )
    assert native.suggest("0") == {"x": 42}
    native.on_trial_complete("0", {"a": 1, "b": 2})
    native.suggest("1")
    native.on_trial_complete("1", {"a": float("nan"), "b": 2})
    assert [trial.values for trial in native.study.trials] == [[1, 2], None]
    assert OptunaSearch(lambda trial: {"twice": 2 * trial.suggest_int("x", 3, 3)}, "a", "min").suggest("0") == {
        "x": 3,
        "twice": 6,
    }
    known = OptunaSearch(
        {"x": tune.choice([[1], [2]])}, "a", "min", points_to_evaluate=[{"x": [2]}], evaluated_rewards=[5]
    )
    assert (known.study.best_params, known.study.best_value) == ({"x": 1}, 5)


def test_a_repeater_tells_the_mean_and_a_limiter_waits_for_its_batch():
    inner = OptunaSearch({"x": tune.uniform(0, 1)}, "a", "min")
    searcher = ConcurrencyLimiter(Repeater(inner, 2), 2, batch=True)
    assert searcher.suggest("0")["x"] == searcher.suggest("1")["x"]
    searcher.on_trial_complete("1", {"a": 1})
    assert searcher.suggest("2") is None
    searcher.on_trial_complete("0", {"a": 2})
    assert searcher.suggest("2") and inner.study.best_value == 1.5


@pytest.mark.parametrize(
    ("stops", "at"),
    [
        (stopper.MaximumIterationStopper(2), 2),
        (stopper.TrialPlateauStopper("m", num_results=2, grace_period=0), 3),
        (stopper.TrialPlateauStopper("m", num_results=2, grace_period=0, metric_threshold=2, mode="min"), 5),
        (stopper.CombinedStopper(stopper.Stopper(), stopper.ExperimentPlateauStopper("m", top=2, patience=2)), 6),
    ],
)
def test_stoppers_stop_at_the_right_result(stops, at):
    assert (
        next(i for i, value in enumerate([9, 5, 5, 1, 1, 1, 1], 1) if stops("t", {"m": value, "training_iteration": i}))
        == at
    )
