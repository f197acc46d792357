"""An experiment goes on from its directory."""

import random
import shutil
from pathlib import Path

import pytest
import stored_search
from tuning import counting, last, logged, run

import mobula
from mobula import tune
from mobula.air._location import locate
from mobula.tune import _settings, _snapshot
from mobula.tune.schedulers import ASHAScheduler, HyperBandScheduler
from mobula.tune.search import BasicVariantGenerator, Repeater
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")


class Crash(tune.Callback):
    """Ends the first driver when the trial of that number starts."""

    def __init__(self, number):
        self.number = number

    def on_trial_start(self, iteration, trials, trial, **info):
        if trials.index(trial) == self.number:
            raise InterruptedError

    def get_state(self):
        return {"number": None}

    def set_state(self, state):
        self.number = state["number"]


def crashed_and_restored(storage, number, xs=None, **options):
    with pytest.raises(InterruptedError):
        run(
            storage,
            counting,
            xs,
            callbacks=[Crash(number)],
            max_concurrent_trials=1,
            reuse_actors=True,
            metric="score",
            mode="max",
            **options,
        )
    return tune.Tuner.restore(shutil.move(storage / "e", storage / "moved"), counting).fit()


@pytest.fixture
def failed(tmp_path):
    """A trial that failed at the third of four steps, for a reason that has gone."""
    broken = tmp_path / "broken"
    broken.touch()
    (trial,) = run(
        tmp_path, counting, config={"steps": 4, "fail_at": 3, "broken": str(broken)}, raise_on_failed_trial=False
    ).trials
    broken.unlink()
    return trial


@pytest.mark.parametrize(
    ("options", "steps", "since"), [({}, 2, 2), ({"resume_errored": True}, 4, 2), ({"restart_errored": True}, 4, 4)]
)
def test_a_failed_trial_stays_goes_on_or_starts_anew(tmp_path, failed, options, steps, since):
    tuner = tune.Tuner.restore(tmp_path / "e", counting, **options)
    assert isinstance(tuner.get_results().errors[0], KeyError)
    (result,) = tuner.fit()
    assert logged(result, "step") == list(range(1, steps + 1)) and result.metrics["iterations_since_restore"] == since
    assert (result.error is None) == bool(options)


@pytest.mark.parametrize(
    ("given", "steps", "kept"), [({}, 4, 1), ({"stop": {"step": 5}, "keep_checkpoints_num": 2}, 5, 2)]
)
def test_a_resumed_run_keeps_the_settings_that_it_is_not_given(tmp_path, given, steps, kept):
    def needs_half(config):
        assert tune.get_context().get_trial_resources().required_resources == {"CPU": 0.5}
        counting({**config, "steps": 9})

    settings = {
        "stop": {"step": 4},
        "keep_checkpoints_num": 1,
        "resources_per_trial": {"cpu": 0.5},
        "metric": "score",
        "mode": "max",
    }
    with pytest.raises(InterruptedError):
        run(
            tmp_path,
            needs_half,
            [1, 2, 3],
            callbacks=[Crash(0)],
            max_concurrent_trials=1,
            reuse_actors=True,
            **settings,
        )
    analysis = tune.run(needs_half, name="e", storage_path=tmp_path, resume=True, **given)
    assert last(analysis, "score") == [steps, 2 * steps, 3 * steps] and analysis.best_config == {"x": 3}
    assert [len(list(Path(trial.path).glob("checkpoint_*"))) for trial in analysis.trials] == [kept] * 3


def test_stored_settings_of_format_2_are_read():
    stored = _settings.read(locate(Path(__file__).parent / "settings_format_2"), counting, None)
    assert (stored.space, stored.tune.num_samples, stored.options) == ({"x": 1}, 3, {"resources_per_trial": {"cpu": 2}})


def test_files_that_were_cut_off_are_passed_over(tmp_path, failed, capsys):
    for path in (
        Path(failed.checkpoint.path, "dict_checkpoint.pkl"),
        Path(failed.path, "result.json"),
        *tmp_path.glob("e/[js]*"),
    ):
        path.write_bytes(path.read_bytes()[:-9])
    with pytest.raises(ValueError, match="truncated"):
        failed.checkpoint.to_dict()
    assert logged(run(tmp_path, counting, resume="AUTO").trials[0], "step") == [1, 2, 3, 4]
    assert "checkpoint_000001 is truncated" in capsys.readouterr().err
    assert tune.ExperimentAnalysis(tmp_path / "e").trials[0].status == "TERMINATED"


def test_a_result_that_only_the_journal_has_is_logged(tmp_path, failed):
    lines = Path(failed.path, "result.json")
    lines.write_text(lines.read_text().splitlines(keepends=True)[0])
    assert logged(run(tmp_path, counting, resume="AUTO+ERRORED").trials[0], "step") == [1, 2, 3, 4]


def test_random_search_draws_what_it_would_have_drawn(tmp_path):
    options = {
        "config": {"x": tune.uniform(0, 1), "steps": 1},
        "num_samples": 4,
        "search_alg": BasicVariantGenerator(random_state=3),
    }
    assert [result.config["x"] for result in crashed_and_restored(tmp_path, 2, **options)] == last(
        run(tmp_path, counting, **options), "score"
    )


def test_scheduler_and_searcher_remember(tmp_path, monkeypatch):
    monkeypatch.setattr("mobula.tune._snapshot.Snapshots.due", True)
    searcher = OptunaSearch(points_to_evaluate=[{"x": x} for x in (9, 1, 2, 3)])
    results = crashed_and_restored(
        tmp_path,
        1,
        config={"x": tune.randint(0, 10)},
        num_samples=3,
        search_alg=searcher,
        scheduler=ASHAScheduler(max_t=4),
    )
    assert [result.metrics["step"] for result in results] == [4, 1, 1]
    searcher.restore_from_dir(results.experiment_path)
    assert searcher.study.best_value == 36


def test_a_scheduler_with_an_old_snapshot_takes_up_paused_trials(tmp_path, monkeypatch):
    save = _snapshot.Snapshots.save
    monkeypatch.setattr(
        _snapshot.Snapshots,
        "save",
        lambda self, unfinished, *journal: unfinished.live or save(self, unfinished, *journal),
    )
    results = crashed_and_restored(tmp_path, 5, range(7), scheduler=HyperBandScheduler(max_t=9))
    assert results.num_terminated == 7 and results.get_best_result().metrics["step"] == 9


def test_hyperband_fills_the_brackets_that_it_had_begun(tmp_path, monkeypatch):
    monkeypatch.setattr("mobula.tune._snapshot.Snapshots.due", True)
    results = crashed_and_restored(tmp_path, 5, range(9), scheduler=HyperBandScheduler(max_t=9))
    assert [result.metrics["step"] for result in results] == [1, 1, 1, 1, 1, 1, 3, 3, 9]


def test_refs_in_the_space_are_replaced(tmp_path):
    def train(config):
        return 1 / mobula.get(config["data"])

    run(tmp_path, train, config={"data": mobula.put(0)}, raise_on_failed_trial=False)
    (result,) = tune.Tuner.restore(
        tmp_path / "e", train, resume_errored=True, param_space={"data": mobula.put(2)}
    ).fit()
    assert result.metrics["_metric"] == 0.5


def test_a_directory_of_format_1_opens_and_one_of_a_later_format_is_refused(tmp_path):
    stored = shutil.copytree(Path(__file__).with_name("format_1"), tmp_path / "e")
    analysis = tune.ExperimentAnalysis(stored)
    assert (analysis.best_config, Path(analysis.best_checkpoint.path, "state").read_text()) == ({"x": 2}, "two\n")
    (stored / "journal.jsonl").write_text('{"event": "experiment", "format": 2}\n')
    with pytest.raises(ValueError, match="has format 2"):
        tune.ExperimentAnalysis(stored)
    with pytest.raises(tune.TuneError, match="no experiment to restore"):
        tune.Tuner.restore(tmp_path, counting)


def test_an_unfinished_experiment_of_format_1_is_restored_and_finished(tmp_path, capsys):
    """The stored experiment has a Repeater over Optuna, HyperBand and two stoppers.

    Two trials are paused, one runs and one is still to come.
    """
    stored = shutil.copytree(Path(__file__).with_name("unfinished_format_1"), tmp_path / "e")
    tuner = tune.Tuner.restore(stored, counting)
    assert [result.checkpoint and result.checkpoint.to_dict()["score"] for result in tuner.get_results()] == [
        2,
        7,
        None,
    ]
    results = tuner.fit()
    assert [(result.config["x"], logged(result, "score")) for result in results] == [
        (2, [2]),
        (7, [7, 14, 21]),
        (4, [4]),
        (9, [9, 18, 27]),
    ]
    assert results[1].metrics["iterations_since_restore"] == 2 and "tune:" not in capsys.readouterr().err
    assert tune.ExperimentAnalysis(stored).best_checkpoint.to_dict() == {"step": 3, "score": 27}
    searcher = Repeater(OptunaSearch())
    searcher.restore_from_dir(stored)
    assert [trial.value for trial in searcher.searcher.study.trials] == [2, 21, 4, 27]


def test_an_unfinished_experiment_of_format_2_goes_on_to_the_trials_of_an_uninterrupted_search(tmp_path, capsys):
    def outcome(results):
        return [(result.config["x"], logged(result, "score")) for result in results]

    stored = shutil.copytree(Path(__file__).with_name("unfinished_format_2"), tmp_path / "stored")
    random.seed(2)  # the restore must replace this state
    restored = outcome(tune.Tuner.restore(stored, counting).fit())
    assert "tune:" not in capsys.readouterr().err
    assert restored == outcome(stored_search.search(tmp_path))
    assert [(x, len(scores)) for x, scores in restored] == [(13, 4), (62, 4), (26, 1), (75, 4), (49, 2)]
