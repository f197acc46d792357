"""Trainers in Tune, and fed by Data."""

import pytest

from mobula import data, train, tune

pytestmark = pytest.mark.usefixtures("node")


def test_tune_varies_a_trainer_and_restarts_it(tmp_path):
    def loop(config):
        resumed = train.get_checkpoint() is not None
        score = config["model"]["a"] * config["model"]["b"] * train.get_context().get_world_size()
        for _ in range(9):
            train.report({"score": score}, train.Checkpoint.from_dict({"score": score}))
            assert resumed, "once more"

    run = train.RunConfig("own", tmp_path, failure_config=train.FailureConfig(1), stop={"training_iteration": 3})
    trainer = train.DataParallelTrainer(loop, train_loop_config={"model": {"a": 10, "b": 0}}, run_config=run)
    space = {
        "train_loop_config": {"model": {"b": tune.grid_search([1, 3])}},
        "scaling_config": train.ScalingConfig(tune.grid_search([1, 4])),
    }
    grid = tune.Tuner(trainer, param_space=space).fit()
    assert sorted((result.metrics["score"], result.metrics["training_iteration"]) for result in grid) == [
        (10, 3),
        (30, 3),
        (40, 3),
        (120, 3),
    ]
    best = grid.get_best_result("score", "max").checkpoint
    assert best.to_dict() == {"score": 120} and best.path.startswith(str(tmp_path / "own"))


def test_a_trainer_keeps_the_settings_that_its_tuner_lacks(tmp_path):
    class Mark(train.UserCallback):
        def after_report(self, *_, **__):
            (tmp_path / "called").touch()

    def loop():
        for _ in range(9):
            train.report({})

    trainer = train.DataParallelTrainer(
        loop, run_config=train.RunConfig("own", tmp_path, stop={"training_iteration": 2}, callbacks=[Mark()])
    )
    result = tune.Tuner(trainer, run_config=train.RunConfig("tuned")).fit()[0]
    assert (
        result.metrics["training_iteration"] == 2
        and result.path.startswith(str(tmp_path / "tuned"))
        and (tmp_path / "called").exists()
    )


def test_a_trial_can_call_fit(tmp_path):
    def trial(config):
        run = train.RunConfig(tune.get_context().get_trial_id(), tmp_path, callbacks=[train.TuneReportCallback()])
        train.DataParallelTrainer(
            lambda: train.report(config, train.Checkpoint.from_dict(config)), run_config=run
        ).fit()

    grid = tune.Tuner(
        trial, param_space={"x": tune.grid_search([1, 2])}, run_config=train.RunConfig("tune", tmp_path)
    ).fit()
    assert train.Checkpoint(grid.get_best_result("x", "max").metrics["checkpoint_path"]).to_dict() == {"x": 2}


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("tuned", [False, True])
def test_workers_that_hold_every_cpu_are_fed_equal_parts(tmp_path, tuned):
    def loop():
        for _ in range(2):
            part, whole = (
                [int(row["id"]) for row in train.get_dataset_shard(name).iter_rows()] for name in ("train", "test")
            )
            first = train.broadcast_from_rank_zero(part)
            assert train.get_context().get_world_rank() == 0 or (len(part) == len(first) and not set(part) & set(first))
            train.report({"part": len(part), "whole": len(whole)})

    trainer = train.DataParallelTrainer(
        loop,
        scaling_config=train.ScalingConfig(2, resources_per_worker={"CPU": 2}),
        run_config=train.RunConfig("run", tmp_path),
        datasets={"train": data.range(101).map(lambda row: row), "test": lambda: data.range(7)},
        dataset_config=train.DataConfig(["train"]),
    )
    result = tune.Tuner(trainer).fit()[0] if tuned else trainer.fit()
    assert result.metrics_dataframe[["part", "whole"]].values.tolist() == [[50, 7]] * 2
