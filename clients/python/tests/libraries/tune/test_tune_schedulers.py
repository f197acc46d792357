"""Schedulers, with trials that run one at a time wherever their order matters."""

import json
import math
from pathlib import Path

import pytest
from tuning import Counting, counting, last, logged, run

from mobula import tune
from mobula.tune.schedulers import (
    ASHAScheduler,
    FIFOScheduler,
    HyperBandScheduler,
    MedianStoppingRule,
    PopulationBasedTraining,
)
from mobula.tune.search import ConcurrencyLimiter
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")
both_forms = pytest.mark.parametrize("trainable", [counting, Counting])
BEST = {"metric": "score", "mode": "max", "reuse_actors": True}


@pytest.mark.parametrize(("brackets", "steps"), [(1, [8, 2, 4, 2, 8]), (2, [8, 8, 2, 4, 8])])
def test_asha_compares_with_those_that_came_before(tmp_path, brackets, steps):
    asha = ASHAScheduler(metric="score", mode="min", max_t=8, grace_period=2, reduction_factor=2, brackets=brackets)
    assert (
        last(run(tmp_path, counting, [4, 8, 5, math.nan, 1], scheduler=asha, max_concurrent_trials=1), "step") == steps
    )


@both_forms
def test_hyperband_keeps_a_third_at_each_milestone_and_repeats_no_step(tmp_path, trainable):
    analysis = run(tmp_path, trainable, range(13), scheduler=HyperBandScheduler(max_t=9), **BEST)
    assert last(analysis, "step") == [1, 1, 1, 1, 1, 1, 3, 3, 9, 3, 3, 9, 9]
    assert logged(analysis.trials[8], "score") == [8 * step for step in range(1, 10)]


def test_hyperband_ends_with_a_searcher_that_waits_and_a_function_without_checkpoints(tmp_path):
    def forgetful(config):
        while True:
            tune.report(score=config["x"])

    options = {
        "config": {"x": tune.uniform(0, 1)},
        "search_alg": ConcurrencyLimiter(OptunaSearch(), 3),
        "num_samples": 3,
    }
    assert sorted(
        last(run(tmp_path, forgetful, scheduler=HyperBandScheduler(max_t=9), **options, **BEST), "training_iteration")
    ) == [1, 1, 9]


@pytest.mark.parametrize(
    ("options", "steps", "unbroken"),
    [
        ({}, [5, 5, 2, 5], [5, 5, 2, 5]),
        ({"hard_stop": False}, [5] * 4, [5, 5, 3, 5]),
        ({"min_time_slice": 4}, [5, 5, 2, 5], [1, 1, 2, 5]),
    ],
)
def test_the_median_rule_stops_or_pauses(tmp_path, options, steps, unbroken):
    rule = MedianStoppingRule("step", grace_period=2, min_samples_required=2, **options)
    analysis = run(tmp_path, counting, [6, 2, 3, 5], scheduler=rule, stop={"step": 5}, max_concurrent_trials=1, **BEST)
    assert (last(analysis, "step"), last(analysis, "iterations_since_restore")) == (steps, unbroken)


@both_forms
@pytest.mark.parametrize("synch", [False, True])
def test_pbt_gives_the_worst_the_state_and_the_varied_values_of_the_best(tmp_path, trainable, synch):
    mutations = {"x": tune.randint(0, 9), "deep": {"size": [1, 2, 3]}}
    pbt = PopulationBasedTraining(
        "step",
        perturbation_interval=2,
        hyperparam_mutations=mutations,
        resample_probability=0,
        perturbation_factors=(2, 2),
        synch=synch,
    )
    analysis = run(
        tmp_path,
        trainable,
        [10, 1],
        scheduler=pbt,
        stop={"step": 4},
        max_concurrent_trials=1,
        keep_checkpoints_num=1,
        **BEST,
    )
    donor, taker = analysis.trials
    assert (logged(donor, "score"), logged(taker, "score")) == ([10, 20, 30, 40], [1, 2, 40, 60])
    assert [config["x"] for config in logged(taker, "config")] == [1, 1, 20, 20]
    assert abs(taker.config["deep"]["size"] - donor.config["deep"]["size"]) <= 1
    assert json.loads(Path(tmp_path, "e", f"pbt_policy_{taker.trial_id}.txt").read_text())[4:] == [
        donor.config,
        taker.config,
    ]


def test_pbt_says_that_it_needs_checkpoints(tmp_path, capsys):
    pbt = PopulationBasedTraining("training_iteration", perturbation_interval=1, custom_explore_fn=dict)
    run(tmp_path, lambda config: {"score": 1}, [1, 2], scheduler=pbt, **BEST)
    assert capsys.readouterr().err.count("has no checkpoint") == 1


def test_a_scheduler_that_starts_nothing_is_an_error(tmp_path, monkeypatch):
    class Never(FIFOScheduler):
        def choose_trial_to_run(self, tune_controller):
            return None

    monkeypatch.setattr("mobula.tune._runner._STALL_S", 0)
    with pytest.raises(tune.TuneError, match="the scheduler starts none"):
        run(tmp_path, counting, scheduler=Never())
