"""The small functions and methods of Tune that need no experiment."""

import pytest

import mobula
from mobula import tune
from mobula.tune._trial import Trial
from mobula.tune.schedulers import ASHAScheduler
from mobula.tune.search.optuna import OptunaSearch
from mobula.tune.utils import flatten_dict, merge_dicts


def test_nested_configurations_are_flattened_and_merged():
    nested = {"a": {"b/c": [1, {"d": 2}]}}
    assert flatten_dict(dt=nested) == flatten_dict(nested=nested) == {"a/b/c": [1, {"d": 2}]}
    assert flatten_dict(nested, delimiter=".", flatten_list=True) == {"a.b/c.0": 1, "a.b/c.1.d": 2}
    with pytest.raises(ValueError, match="b/c"):
        flatten_dict(nested, prevent_delimiter=True)
    assert merge_dicts({"a": {"b": 1, "c": 2}, "d": {}}, {"a": {"c": 3}, "d": 4}) == {"a": {"b": 1, "c": 3}, "d": 4}


def test_known_results_enter_a_study_and_are_saved(tmp_path):
    first = OptunaSearch({"x": tune.uniform(0, 1)}, "loss", "min")
    second = OptunaSearch()
    first.add_evaluated_point({"x": 0.1}, 3, intermediate_values=[4])
    first.add_evaluated_point({"x": 0.2}, 2, error=True)
    first.add_evaluated_point({"x": 0.3}, 1, pruned=True)
    with pytest.raises(RuntimeError, match="needs the search space"):
        second.add_evaluated_point({"x": 0.1}, 3)
    first.save_to_dir(tmp_path / "state")
    second.restore_from_dir(tmp_path / "state")
    assert [trial.state.name for trial in second.study.trials] == ["COMPLETE", "FAIL", "PRUNED"]
    assert (second.study.best_params, second.study.best_trial.intermediate_values) == ({"x": 0.1}, {0: 4})


def test_a_restored_asha_scheduler_compares_with_the_saved_results(tmp_path):
    def decide(scheduler, loss):
        scheduler.on_trial_add(None, trial := Trial("train", str(loss)))
        return scheduler.on_trial_result(None, trial, {"training_iteration": 1, "loss": loss})

    first, second = (ASHAScheduler(metric="loss", mode="min") for _ in range(2))
    assert decide(first, 1) == "CONTINUE"
    first.save(tmp_path / "asha")
    second.restore(tmp_path / "asha")
    assert decide(second, 2) == "STOP"


def test_a_trial_describes_itself():
    trial = Trial("train", "1", path="/results/sweep/train_1")
    assert (trial.experiment_dir_name, trial.local_experiment_path) == ("sweep", "/results/sweep")
    assert not (trial.has_reported_at_least_once or trial.has_checkpoint() or trial.get_error())


@pytest.mark.usefixtures("node")
def test_a_trainable_can_be_given_by_keyword_and_can_be_an_actor():
    class Constant(tune.Trainable):
        def setup(self, config, value):
            self.value = value

        def step(self):
            return {"value": self.value}

    actor = mobula.remote(tune.with_parameters(trainable=Constant, value=3)).remote()
    assert mobula.get(actor.train.remote())["value"] == 3
