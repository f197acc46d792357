"""What an experiment returns, writes and says, also of bad input."""

import csv
import importlib
import math
import os
import pickle
import sys
import threading
from pathlib import Path

import numpy as np
import pytest
from tuning import Counting, counting, logged, run

import mobula
from mobula import tune
from mobula.ray import _library
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")


def scores(config):
    for score in config["x"]:
        tune.report({"val": {"score": score}}, checkpoint=tune.Checkpoint.from_dict({"score": score}))


def test_the_best_is_found_by_each_scope_also_from_the_directory(tmp_path):
    curves = [[0, 0, 7], [9, 0, 0], [5, 5, 5], [-99, 6, 6, 6, 6, 6], [1, math.nan], [1, math.inf]]
    fresh = run(tmp_path, scores, curves, metric="val/score", mode="max")
    for analysis in (fresh, pickle.loads(pickle.dumps(fresh)), tune.ExperimentAnalysis(tmp_path / "e")):
        assert [analysis.get_best_config(scope=scope)["x"] for scope in ("last", "all", "avg", "last-5-avg")] == curves[
            :4
        ]
        assert analysis.get_best_trial(filter_nan_and_inf=False) is analysis.trials[5]
        assert list(analysis.dataframe("val/score", "min")["val/score"]) == [0, 0, 5, -99, 1, 1]
        assert analysis.best_checkpoint.to_dict() == {"score": 7} and analysis.best_result["done"]
        assert list(analysis.results_df.index) == list(analysis.trial_dataframes) == list(analysis.get_all_configs())
        assert list(analysis.best_dataframe["val/score"]) == curves[0]


def test_the_best_checkpoints_and_the_latest_are_kept(tmp_path):
    (trial,) = run(
        tmp_path, scores, [[3, 1, math.nan, 2, 5, 9]], keep_checkpoints_num=2, checkpoint_score_attr="min-val/score"
    ).trials
    assert [checkpoint.to_dict()["score"] for checkpoint, _ in tune.Result.from_path(trial.path).best_checkpoints] == [
        1,
        2,
        9,
    ]


def test_a_class_is_saved_at_its_end_and_trials_can_start_from_that(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (result,) = tune.Tuner(
        Counting, run_config=tune.RunConfig(storage_path="here", stop=lambda _, result: result["step"] == 3)
    ).fit()
    assert Path(result.path).is_relative_to(tmp_path / "here")
    assert logged(run(tmp_path, Counting, [10], restore=result.checkpoint, stop={"step": 5}).trials[0], "score") == [
        13,
        23,
    ]


def test_odd_values_are_logged_and_text_stays_text(tmp_path, capsys):
    text = '=1+1,"\n\x1b[2J../<b>'

    def train(config):
        tune.report({"note": text, "n": np.float32(-1), "array": np.arange(2), (1, 2): 3, 4: 10**400})
        tune.report({text: 1, "note": "\ud800"})

    (trial,) = run(tmp_path, train, [text], config={"f": len}, verbose=1).trials
    assert Path(trial.path).parent == tmp_path / "e" and "\x1b" not in capsys.readouterr().out + trial.path
    assert logged(trial, "note") == [text, "\ud800"] and logged(trial, "array") == [[0, 1], None]
    with Path(trial.path, "progress.csv").open(newline="") as file:
        first, second = csv.DictReader(file)
    assert (first["note"], first["n"], second["'" + text]) == ("'" + text, "-1.0", "1")


def test_a_reporter_chooses_columns_and_verbose_0_is_silent(tmp_path, capsys):
    reporter = tune.CLIReporter(
        metric_columns={"score": "points"}, sort_by_metric=True, print_intermediate_tables=True, max_progress_rows=2
    )
    options = {"stop": {"step": 2}, "metric": "score", "mode": "max", "progress_reporter": reporter}
    run(tmp_path, Counting, [1], **options)
    assert "Counting_" not in capsys.readouterr().out
    run(tmp_path, Counting, [2, 1, 3], verbose=1, **options)
    table = [line.split()[1:] for line in capsys.readouterr().out.splitlines()[-6:-2]]
    assert table == [["status", "x", "points"], ["TERMINATED", "3", "6"], ["TERMINATED", "2", "4"], ["1", "more"]]


class Unmakable(tune.Trainable):
    def setup(self, config):
        raise ValueError("no model")


def one(config):
    return {"loss": math.nan, "word": "high"}


@pytest.mark.parametrize(
    ("trainable", "options", "error", "words"),
    [
        (
            Unmakable,
            {"xs": range(4)},
            tune.TuneError,
            r"(?s)^ValueError: no model \(.*results.py, line \d+, in setup\).*x=0.*4 trials failed there",
        ),
        (
            Unmakable,
            {"xs": range(9), "fail_fast": True, "max_concurrent_trials": 1},
            tune.TuneError,
            "complete: 1 of 1",
        ),
        (Unmakable, {"fail_fast": "raise"}, ValueError, "no model"),
        (lambda config: sys.exit(3), {}, tune.TuneError, r"sys.exit\(3\)"),
        (lambda config: os.kill(os.getpid(), 9), {}, tune.TuneError, "SIGKILL"),
        (lambda config: "done", {}, tune.TuneError, "metrics must be a dict"),
        (lambda config: {"lock": threading.Lock()}, {}, tune.TuneError, "lock"),
        (
            lambda config: tune.report({}, checkpoint=tune.Checkpoint("gone")),
            {},
            tune.TuneError,
            "gone is not a directory",
        ),
        (one, {"metric": "los", "mode": "min"}, tune.TuneError, "did not report the metric 'los', only loss, word"),
        (one, {"metric": "word", "mode": "min"}, tune.TuneError, "not a number"),
        (one, {"resources_per_trial": {"cpu": 5}}, tune.TuneError, "needs 5 CPU, but this node has 4 CPU"),
        (one, {"resources_per_trial": {"cpu": -1}}, ValueError, "not negative"),
        (one, {"storage_path": "/dev/null/results"}, OSError, "choose another storage_path"),
        (one, {"storage_path": "nowhere://bucket"}, ValueError, "Unrecognized filesystem type"),
        (one, {"trial_dirname_creator": lambda trial: "../up"}, ValueError, "not the path"),
        (one, {"config": {"lock": threading.Lock()}}, TypeError, "search space cannot be sent"),
        (
            one,
            {"config": {"y": tune.uniform(0, 1)}, "search_alg": OptunaSearch({"x": tune.uniform(0, 1)})},
            ValueError,
            "space of its own",
        ),
        (one, {"mode": "best"}, ValueError, '"min" or "max"'),
        (one, {"scheduler": "async_hyperband"}, ValueError, "needs metric and mode"),
        (one, {"search_alg": "magic"}, ValueError, "only random"),
        (one, {"stop": 10}, TypeError, "stop must be a dict"),
        (one, {"checkpoint_freq": 1}, ValueError, "need a class"),
        (one, {"samples": 3}, TypeError, "no option samples"),
        (one, {"resume": True}, ValueError, "no experiment named"),
        (lambda config, data: 1, {}, ValueError, "with_parameters"),
        (mobula.remote(one), {}, TypeError, "must not be decorated"),
        ("nobody", {}, tune.TuneError, "no trainable is registered.*--libraries=ray"),
    ],
    ids=lambda value: value[:30] if isinstance(value, str) else "",
)
def test_bad_input_gets_a_sentence(tmp_path, trainable, options, error, words):
    with pytest.raises(error, match=words):
        run(tmp_path, trainable, **options)


def test_without_a_finite_value_there_is_no_best_and_a_misspelled_stop_is_named(tmp_path, capsys):
    results = tune.ResultGrid(run(tmp_path, one, [1, 2], stop={"epoch": 3}))
    assert "stop names 'epoch'" in capsys.readouterr().err
    with pytest.raises(RuntimeError, match="none of 2 trials has a finite value of 'loss'"):
        results.get_best_result("loss", "min")


def test_two_experiments_cannot_run_in_one_directory(tmp_path):
    with pytest.raises(tune.TuneError, match="another experiment is running"):
        run(tmp_path, counting, stop=lambda *_: run(tmp_path, one))


@pytest.mark.parametrize("library", ["mobula.ray.tune", "mobula.ray.air"])
def test_every_module_path_of_ray_has_its_names(library):
    for name in _library.modules(library):
        if not name.endswith("lightning"):  # it takes long to import
            module = importlib.import_module(name)
            assert all(hasattr(module, attribute) for attribute in module.__all__)
