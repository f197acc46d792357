"""The effect of each option and hook of Tune that no other test shows.

option_tables/tune.py names the test of each.
"""

import importlib
import math
import os
import random
import statistics
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import optuna
import pytest
from tuning import Counting, counting, last, logged, run

import mobula
from mobula import air, tune
from mobula.tune import stopper
from mobula.tune.schedulers import (
    ASHAScheduler,
    HyperBandScheduler,
    MedianStoppingRule,
    PopulationBasedTraining,
    TrialScheduler,
)
from mobula.tune.search import BasicVariantGenerator, ConcurrencyLimiter, Searcher, sample
from mobula.tune.search.hyperopt import HyperOptSearch
from mobula.tune.search.optuna import OptunaSearch
from mobula.tune.utils import validate_save_restore

CONTINUE = TrialScheduler.CONTINUE
PAUSE = TrialScheduler.PAUSE
STOP = TrialScheduler.STOP


def recording(base, names, heard, **returned):
    """Returns an instance of a subclass whose named methods note their calls in heard."""

    def method(name):
        def call(self, *args, **kwargs):
            heard.append(name)
            return returned[name](*args, **kwargs) if name in returned else getattr(base, name)(self, *args, **kwargs)

        return call

    return type("Recording", (base,), {name: method(name) for name in names.split()})()


def test_every_hook_of_the_driver_is_called(node, tmp_path):
    (broken := tmp_path / "broken").touch()
    hooks = {
        tune.Callback: "setup on_step_begin on_step_end on_trial_start on_trial_restore on_trial_result on_trial_save "
        "on_checkpoint "
        "on_trial_complete on_trial_recover on_trial_error on_experiment_end get_state",
        tune.logger.LoggerCallback: "log_trial_start log_trial_restore log_trial_save log_trial_result log_trial_end",
        tune.ProgressReporter: "setup should_report report",
        Searcher: "set_search_properties suggest on_trial_result on_trial_complete",
        TrialScheduler: (
            "set_search_properties on_trial_add on_trial_result on_trial_complete on_trial_error on_trial_remove "
            "choose_trial_to_run"
        ),
    }
    heard = {base: [] for base in hooks}
    configs = [{"fail_at": 2, "broken": str(broken)}, {"x": 2}, {"x": 3}]

    def decide(controller, trial, result):
        if trial.config == {"x": 3}:
            assert controller.get_live_trials() == controller.get_trials()[1:] and controller.request_checkpoint(trial)
            controller.clone(trial, controller.get_trials()[1], {"x": 10, "steps": 2})
            controller.stop_trial(controller.get_trials()[1])
        return PAUSE if trial.config.get("x") in (2, 10) else CONTINUE

    def choose(controller):
        waiting = [
            trial
            for trial in controller.get_live_trials()
            if trial.status != "RUNNING" and (trial.config != {"x": 2} or not trial.checkpoint)
        ]
        return next(iter(waiting), None)

    own = {
        Searcher: {"suggest": lambda trial_id: configs.pop(0)},
        tune.ProgressReporter: {"report": lambda *args: None},
    }
    own[TrialScheduler] = {"on_trial_result": decide, "choose_trial_to_run": choose}
    callback, logger, reporter, searcher, scheduler = (
        recording(base, names, heard[base], **own.get(base, {})) for base, names in hooks.items()
    )
    options = {
        "callbacks": [callback, logger],
        "progress_reporter": reporter,
        "search_alg": searcher,
        "scheduler": scheduler,
        "verbose": 1,
    }
    analysis = run(
        tmp_path,
        counting,
        num_samples=3,
        max_concurrent_trials=1,
        max_failures=1,
        raise_on_failed_trial=False,
        **options,
    )
    assert {base: set(names) for base, names in heard.items()} == {
        base: set(names.split()) for base, names in hooks.items()
    }
    assert last(analysis, "score") == [1, 2, 12]


def test_the_settings_of_a_tuner_reach_its_trials_and_results(node, tmp_path):
    def objective(config):
        context = tune.get_context()
        seen = [
            context.experiment_name,
            context.trial_id,
            context.trial_name,
            context.trial_dir,
            context.trial_resources.strategy,
        ]
        air.report(
            metrics={"seen": seen},
            checkpoint=tune.Checkpoint.from_dict({}),
            checkpoint_dir_name="own",
            here=os.getcwd(),
            score=config["x"],
        )
        assert config["x"] < 3

    naming = {
        "trial_name_creator": lambda trial: f"x{trial.config['x']}",
        "trial_dirname_creator": str,
        "chdir_to_trial_dir": False,
    }
    search = {
        "search_alg": BasicVariantGenerator(max_concurrent=1),
        "num_samples": 2,
        "reuse_actors": True,
        "metric": "score",
        "mode": "min",
    }
    sized = tune.with_resources(objective, tune.PlacementGroupFactory([{"CPU": 1}], strategy="SPREAD"))
    settings = {
        "tune_config": tune.TuneConfig(**naming, **search),
        "run_config": tune.RunConfig(name="named", local_dir=tmp_path),
    }
    results = tune.Tuner(sized, param_space={"x": tune.grid_search([2, 1, 3])}, **settings).fit()
    best = results.get_best_result()
    trial = results._experiment_analysis.trials[2]
    assert best.metrics["seen"] == ["named", best.metrics["trial_id"], "x1", str(tmp_path / "named/x1"), "SPREAD"]
    assert (len(results), best.metrics["here"], Path(best.checkpoint).name, best.error) == (6, os.getcwd(), "own", None)
    assert (
        len({result.metrics["pid"] for result in list(results)[:3]}) == 1
        and best.best_checkpoints[0][0] == best.checkpoint
    )
    assert (trial.config, trial.evaluated_params, trial.experiment_tag, trial.custom_trial_name) == (
        {"x": 3},
        {"x": 3},
        "2_x=3",
        "x3",
    )
    assert (trial.status, trial.num_failures, trial.last_result["score"], trial.placement_group_factory.head_cpus) == (
        "ERROR",
        1,
        3,
        1,
    )
    assert isinstance(trial.error, AssertionError) and trial.checkpoints.latest.path == f"{trial.path}/own"


def test_resume_unfinished_false_makes_no_more_trials(node, tmp_path):
    run(
        tmp_path,
        lambda config: 1 / config["x"],
        [0, 1, 2],
        fail_fast=True,
        max_concurrent_trials=1,
        raise_on_failed_trial=False,
    )
    assert len(tune.Tuner.restore(tmp_path / "e", lambda config: 1, resume_unfinished=False).fit()) == 1
    assert len(tune.Tuner.restore(tmp_path / "e", lambda config: 1).fit()) == 3


def test_an_experiment_decides_itself_whether_its_failures_raise(node, tmp_path):
    lenient = tune.Experiment(
        "lenient", lambda config: 1 / 0, raise_on_failed_trial=False, storage_path=tmp_path, verbose=0
    )
    assert tune.run(lenient).trials[0].error and tune.run_experiments([lenient])[0].error
    with pytest.raises(tune.TuneError):
        tune.run_experiments({"strict": {"run": lambda config: 1 / 0}}, storage_path=tmp_path, verbose=0)


def test_every_hook_of_a_trainable_is_called(node, tmp_path):
    class Hooked(Counting):
        @classmethod
        def default_resource_request(cls, config):
            return {"cpu": 2}

        def log_result(self, result):
            result["logged"] = self.trial_resources.head_cpus

    (trial,) = run(
        tmp_path, Hooked, [3], stop={"step": 5}, checkpoint_config=tune.CheckpointConfig(checkpoint_frequency=2)
    ).trials
    assert logged(trial, "logged") == [2] * 5 and [saved.to_dict()["score"] for saved, _ in trial.checkpoints.kept] == [
        6,
        12,
    ]
    assert Path(trial.path, "cleaned").exists()
    alone = Counting(config={"x": 2})
    alone.restore(trial.checkpoint)
    assert alone.train()["score"] == 14 and alone.save(checkpoint_dir=tmp_path / "own").checkpoint.path == str(
        tmp_path / "own"
    )


def test_validate_save_restore_asks_for_gpus(monkeypatch):
    monkeypatch.setattr(mobula, "remote", remote := mock.Mock())
    monkeypatch.setattr(mobula, "get", mock.Mock())
    validate_save_restore(Counting, config={"x": 1}, num_gpus=2)
    assert remote.return_value.mock_calls == [
        mock.call.options(num_gpus=2),
        mock.call.options().remote(Counting, {"x": 1}),
    ]


def test_each_query_of_the_results_takes_its_own_goal(node, tmp_path):
    def objective(config):
        for step, a in enumerate(config["x"]):
            tune.report({"a": a, "b": -a, "step": step}, tune.Checkpoint.from_dict({"a": a}))

    trials = run(tmp_path, objective, [[9, 2], [1, 3], [4, math.inf]]).trials
    analysis = tune.ExperimentAnalysis(tmp_path / "e", trials=trials[:2], default_metric="a", default_mode="max")
    results = tune.ResultGrid(analysis)
    for goal, best in (({}, 1), ({"metric": "b"}, 0), ({"mode": "min"}, 0), ({"scope": "all"}, 0)):
        assert analysis.get_best_trial(**goal) is trials[best] and results.get_best_result(**goal) is results[best]
        assert (analysis.get_best_config(**goal), analysis.get_best_logdir(**goal)) == (
            trials[best].config,
            trials[best].path,
        )
    everything = tune.ExperimentAnalysis(tmp_path / "e")
    assert everything.get_best_trial("a", "max", filter_nan_and_inf=False) is everything.trials[2]
    assert tune.ResultGrid(everything).get_best_result("a", "max", filter_nan_and_inf=False).path == trials[2].path
    for goal, a in (({}, 9), ({"metric": "b"}, 2), ({"mode": "min"}, 2)):
        assert analysis.get_best_checkpoint(trials[0], **goal).to_dict() == {"a": a}
    for goal, a in (({"trial": trials[1]}, 3), ({"metric": "a"}, 3), ({"metric": "a", "mode": "min"}, 2)):
        assert analysis.get_last_checkpoint(**goal).to_dict() == {"a": a}
    assert [value for _, value in analysis.get_trial_checkpoints_paths(trials[0], metric="b")] == [-9, -2]
    assert analysis.get_all_configs(prefix=True)[trials[0].trial_id] == {"config/x": [9, 2]}
    assert (
        list(analysis.dataframe(metric="b", mode="max")["a"])
        == list(results.get_dataframe(filter_metric="a", filter_mode="min")["a"])
        == [2, 1]
    )
    assert "'c'" in analysis.why_no_best(metric="c")
    assert tune.logger.pretty_print({"a": 1, "b": 2}, exclude=["a"]) == "b: 2\n"


def test_the_options_of_a_reporter_shape_its_output(node, tmp_path, capsys, monkeypatch):
    trials = [
        tune.Trial("f", str(n), {"x": "long" * 9, "y": n}, last_result={"a": n, "b": 0, "c": 0}) for n in (1, 2, 3)
    ]

    def table(reporter):
        reporter.report(trials, done=True)
        return [line.split() for line in capsys.readouterr().out.splitlines()]

    reporter = tune.CLIReporter(
        parameter_columns=["x"], metric_columns=["a"], max_column_length=7, max_progress_rows=2, sort_by_metric=True
    )
    reporter.setup(metric="a", mode="max")
    reporter.add_metric_column("b", representation="B")
    reporter.add_parameter_column("y", representation="Y")
    assert table(reporter)[:2] == [
        ["trial", "status", "x", "Y", "a", "B"],
        ["f_3", "PENDING", "long...", "3", "3", "0"],
    ]
    assert table(reporter)[3] == ["and", "1", "more"]
    assert table(tune.CLIReporter(infer_limit=1, metric="c", mode="min"))[0] == ["trial", "status", "c", "a"]
    for mode, first in (("min", "f_1"), ("max", "f_3")):
        assert table(tune.CLIReporter(metric="a", mode=mode, sort_by_metric=True))[1][0] == first
    for max_report_frequency, again in ((1e9, False), (0, True)):
        reporter = tune.CLIReporter(max_report_frequency=max_report_frequency)
        assert [reporter.should_report(trials, done=done) for done in (False, False, True)] == [True, again, True]
    assert [tune.ProgressReporter().should_report(trials, done=done) for done in (False, True)] == [False, True]
    monkeypatch.setitem(sys.modules, "ipykernel", mock.Mock())
    monkeypatch.setitem(sys.modules, "IPython.display", display := mock.Mock())
    for overwrite in (False, True):
        table(tune.JupyterNotebookReporter(overwrite=overwrite))
        assert display.clear_output.called == overwrite
    reporter = tune.CLIReporter(total_samples=77, max_error_rows=1, print_intermediate_tables=True)
    run(
        tmp_path,
        lambda config: 1 / config["x"],
        [0, None],
        progress_reporter=reporter,
        verbose=1,
        raise_on_failed_trial=False,
    )
    out, err = capsys.readouterr()
    assert "2 of 77 trials" in out and "status" in out and "and 1 more kinds of failure" in err


def decisions(scheduler, *steps):
    """Returns what a scheduler decides for results given as (trial, time, score).

    Other trials count as waiting, with a checkpoint.
    """
    trials = [tune.Trial("f", str(n), {"x": 1.0, "name": n}) for n in range(4)]
    controller = mock.Mock(**{"get_live_trials.return_value": trials})
    for trial in trials:
        trial.checkpoints.add(tune.Checkpoint("."), {})
        scheduler.on_trial_add(controller, trial)
    found = [
        scheduler.on_trial_result(controller, trials[n], {"t": time, "a": score, "b": -score})
        for n, time, score in steps
    ]
    return found, [call.args[2] for call in controller.clone.call_args_list]


GOALS = [
    ({"metric": "a", "mode": "max"}, True),
    ({"metric": "b", "mode": "max"}, False),
    ({"metric": "a", "mode": "min"}, False),
]


@pytest.mark.parametrize(
    ("goal", "second_is_worse"), [*GOALS, ({"reward_attr": "a"}, True), ({"reward_attr": "b"}, False)]
)
def test_each_scheduler_ranks_by_its_own_goal_and_time(goal, second_is_worse):
    steps = [(0, 1, 9), (1, 1, 1)]
    verdict = STOP if second_is_worse else CONTINUE
    assert decisions(ASHAScheduler(time_attr="t", **goal), *steps)[0][1] == verdict
    assert (
        decisions(MedianStoppingRule(time_attr="t", grace_period=0, min_samples_required=1, **goal), *steps)[0][1]
        == verdict
    )
    pbt = PopulationBasedTraining(
        time_attr="t", perturbation_interval=1, custom_explore_fn=dict, log_config=False, **goal
    )
    assert bool(decisions(pbt, *steps)[1]) == second_is_worse
    hyperband = HyperBandScheduler(time_attr="t", max_t=2, reduction_factor=2, **goal)
    assert decisions(hyperband, *steps)[0] == [PAUSE, PAUSE]
    first, second = hyperband._brackets[0].arrived.values()
    assert (second < first) == second_is_worse
    assert [
        decisions(HyperBandScheduler("t", max_t=16, reduction_factor=factor, **goal), steps[0])[0] for factor in (2, 8)
    ] == [[PAUSE], [CONTINUE]]


@pytest.mark.parametrize("kind", [ASHAScheduler, HyperBandScheduler])
def test_stop_last_trials_decides_what_happens_at_max_t(kind):
    assert [
        decisions(kind("t", "a", "max", max_t=1, stop_last_trials=stops), (0, 1, 0))[0] for stops in (True, False)
    ] == [[STOP], [CONTINUE]]


def test_the_options_of_pbt_decide_who_is_changed_and_how(tmp_path, monkeypatch):
    def changes(score=1, **options):
        usual = {
            "perturbation_interval": 1,
            "hyperparam_mutations": {"x": lambda: 7},
            "resample_probability": 0,
            "log_config": False,
        }
        pbt = PopulationBasedTraining("t", "a", "max", **{**usual, "perturbation_factors": (3, 3), **options})
        return [config["x"] for config in decisions(pbt, (0, 1, 9), (1, 1, 9.5), (2, 1, 9.7), (3, 1, score))[1]]

    monkeypatch.chdir(tmp_path)
    assert (
        changes() == changes(9.2, quantile_fraction=0.5) == [3]
        and changes(9.2) == []
        and changes(resample_probability=1) == [7]
    )
    assert changes(burn_in_period=2) == changes(perturbation_interval=2) == changes(synch=True) == [] == os.listdir()
    assert (
        changes(custom_explore_fn=lambda config: {"x": -config["x"]}, log_config=True) == [-3]
        and Path("pbt_global.txt").exists()
    )
    assert decisions(PopulationBasedTraining("t", "c", "max", custom_explore_fn=dict, require_attrs=False), (0, 1, 0))[
        0
    ] == [CONTINUE]
    with pytest.raises(tune.TuneError, match="needs 't' and 'c'"):
        decisions(PopulationBasedTraining("t", "c", "max", custom_explore_fn=dict), (0, 1, 0))


def test_schedulers_and_searchers_are_created_with_their_options():
    assert decisions(
        tune.create_scheduler("asha", time_attr="t", metric="a", mode="max", max_t=1, synch=True), (0, 1, 0)
    )[0] == [STOP]
    assert tune.create_searcher("random", max_concurrent=3, metric="a").max_concurrent == 3
    for create, name in ((tune.create_scheduler, "asha"), (tune.create_searcher, "optuna")):
        with pytest.raises(TypeError, match=r"misspelt.*--libraries=ray"):
            create(name, misspelt=1)


def test_a_searcher_is_told_the_goal_and_the_space_through_its_wrappers():
    class Own(Searcher):
        def set_search_properties(self, metric, mode, config, **spec):
            self.told = config, spec
            return super().set_search_properties(metric, mode, config)

    inner = Own(metric="a", mode="min")
    ConcurrencyLimiter(inner, 1).set_search_properties("b", "max", {"x": 1}, num_samples=3)
    assert (inner.metric, inner.mode, inner.told) == ("a", "min", ({"x": 1}, {"num_samples": 3}))


def suggestions(searcher, count=6):
    found = []
    for index in map(str, range(count)):
        found.append(searcher.suggest(index)["x"])
        searcher.on_trial_complete(index, {"a": found[-1], "b": -found[-1]})
    return found


def test_the_options_of_optuna_reach_its_study(capsys):
    def search(**options):
        return OptunaSearch(space={"x": tune.uniform(0, 1)}, metric="a", mode="min", **options)

    assert (
        suggestions(search(seed=1))
        == suggestions(search(sampler=optuna.samplers.TPESampler(seed=1)))
        != suggestions(search(seed=2))
    )
    storage = optuna.storages.InMemoryStorage()
    assert (
        min(suggestions(search(storage=storage, study_name="mine")))
        == optuna.load_study(study_name="mine", storage=storage).best_value
    )
    with pytest.raises(ValueError, match=r"a sampler that has no seed.*--libraries=ray"):
        search(seed=1, sampler=optuna.samplers.RandomSampler())
    search(seed=1, sampler=optuna.samplers.RandomSampler(seed=1))
    assert "pass seed to the sampler" in capsys.readouterr().err


@pytest.mark.long
def test_the_options_of_hyperopt_change_its_suggestions():
    def search(**options):
        usual = {
            "space": {"x": tune.uniform(0, 1)},
            "metric": "a",
            "mode": "min",
            "n_initial_points": 4,
            "random_state_seed": 1,
        }
        return suggestions(HyperOptSearch(**{**usual, **options}), 8)

    usual = search()
    assert search() == search(metric="b", mode="max") == usual and search(random_state_seed=2)[0] != usual[0]
    assert search(points_to_evaluate=[{"x": 0.5}])[0] == 0.5
    for other in (search(mode="max"), search(n_initial_points=8), search(gamma=1)):
        assert other[:4] == usual[:4] and other != usual


def test_domains_take_their_parameters():
    class Constant(sample.Sampler):
        def draw(self, domain, rng):
            return 7

    for domain in (
        tune.randn(mean=5, sd=3),
        sample.Float(None, None).normal(mean=5, sd=3),
        tune.randn()._with(sample.Normal(mean=5, sd=3)),
    ):
        drawn = domain.sample(size=2000, random_state=0)
        assert (statistics.mean(drawn), statistics.stdev(drawn)) == pytest.approx((5, 3), rel=0.1)
    assert (
        set(tune.qrandint(0, 9, q=4).sample(size=99, random_state=0)) == {0, 4, 8}
        and tune.randn()._with(Constant()).sample() == 7
    )
    doubled = tune.sample_from(lambda config: config["x"] * 2)
    assert doubled.sample(config={"x": 2}) == doubled.draw(random.Random(), config={"x": 2}) == 4
    assert (
        sample.seed_from(random_state=random.Random(1))
        == sample.seed_from(random.Random(1))
        != sample.seed_from(2)
        == 2
    )


@pytest.mark.parametrize(
    ("stops", "at"),
    [
        (stopper.TrialPlateauStopper("m", std=3, num_results=2, grace_period=0), 2),
        (stopper.TrialPlateauStopper("m", num_results=2, grace_period=6), 6),
        (stopper.TrialPlateauStopper("m", num_results=2, grace_period=0, metric_threshold=2, mode="min"), 5),
        (stopper.ExperimentPlateauStopper("m", std=3, top=2, mode="max"), 2),
        (stopper.ExperimentPlateauStopper("m", top=3, patience=2), 7),
    ],
)
def test_plateau_stoppers_take_their_parameters(stops, at):
    assert next(i for i, value in enumerate([9, 5, 5, 1, 1, 1, 1], 1) if stops("t", {"m": value})) == at


def test_the_options_of_the_wandb_callback_reach_wandb(tmp_path, monkeypatch):
    """tests/compat/third_party runs the callback with the real package."""
    from mobula.tune.integration.wandb import WandbLoggerCallback

    monkeypatch.setitem(sys.modules, "wandb", wandb := mock.Mock())
    monkeypatch.setenv("WANDB_API_KEY", "")
    (tmp_path / "key").write_text("from the file\n")
    for options, key in (({"api_key": "given"}, "given"), ({"api_key_file": tmp_path / "key"}, "from the file")):
        logger = WandbLoggerCallback(
            project="p", group="g", excludes=["b"], log_config=True, upload_checkpoints=True, notes="n", **options
        )
        assert os.environ["WANDB_API_KEY"] == key
    trial = tune.Trial("f", "1", {"a": 1, "b": 2})
    trial.checkpoints.add(tune.Checkpoint(tmp_path), {})
    logger.log_trial_start(trial)
    logger.log_trial_result(1, trial, {"b": 1, "config": trial.config})
    logger.log_trial_save(trial)
    logger.log_trial_end(trial, failed=True)
    assert [wandb.init.call_args.kwargs[name] for name in ("project", "group", "notes", "config")] == [
        "p",
        "g",
        "n",
        {"a": 1},
    ]
    uploaded = mock.call.log_artifact(str(tmp_path), name="checkpoint_1", type="model")
    assert wandb.init.return_value.mock_calls == [
        mock.call.log({"config/a": 1}),
        uploaded,
        mock.call.finish(exit_code=1),
    ]


@pytest.mark.long
def test_the_lightning_callback_chooses_hooks_metrics_and_checkpoints(monkeypatch):
    module = importlib.import_module("mobula.tune.integration.pytorch_lightning")
    seen = []
    monkeypatch.setattr(
        "mobula.tune.integration._reporting.report",
        lambda own, checkpoint=None: seen.append((own, checkpoint and os.listdir(checkpoint))),
    )
    trainer = SimpleNamespace(
        sanity_checking=False, callback_metrics={"a": 1, "b": 2}, save_checkpoint=lambda path: Path(path).touch()
    )
    module.TuneReportCheckpointCallback(metrics={"x": "a"}, filename="own", on="fit_end").on_fit_end(trainer)
    module.TuneReportCheckpointCallback(save_checkpoints=False).on_validation_end(trainer)
    module.TuneReportCallback(metrics="b", on=["fit_end"]).on_fit_end(trainer)
    assert seen == [({"x": 1}, ["own"]), ({"a": 1, "b": 2}, None), ({"b": 2}, None)]
