"""The trainers and callbacks for XGBoost and LightGBM, with the real packages."""

import lightgbm
import numpy as np
import pandas as pd
import pytest
import xgboost

from mobula import data, train, tune
from mobula.ray.train.lightgbm import LightGBMConfig, LightGBMTrainer, get_network_params
from mobula.ray.train.lightgbm import RayTrainReportCallback as LightGBMReport
from mobula.ray.train.xgboost import RayTrainReportCallback as XGBoostReport
from mobula.ray.train.xgboost import XGBoostConfig, XGBoostTrainer

pytestmark = pytest.mark.usefixtures("node")

X = np.linspace(0, 1, 400).reshape(-1, 1)
Y = np.floor(X[:, 0] * 3.999)
PARAMS = {"learning_rate": 0.5, "nthread": 1}


def predictions(model):
    probes = pd.DataFrame({"x": [0.1, 0.4, 0.6, 0.9]})
    if isinstance(model, xgboost.Booster):
        return list(model.predict(xgboost.DMatrix(probes), validate_features=False).round()), model.num_boosted_rounds()
    return list(model.predict(probes).round()), model.current_iteration()


@pytest.mark.parametrize("trainer", [XGBoostTrainer, LightGBMTrainer])
def test_workers_that_each_have_half_of_the_range_boost_one_model(tmp_path, trainer):
    def loop(config):
        half = slice(200 * train.get_context().get_world_rank(), 200 * train.get_context().get_world_rank() + 200)
        if config["xgboost"]:
            rows = xgboost.DMatrix(X[half], Y[half])
            xgboost.train(PARAMS, rows, 12, evals=[(rows, "train")], verbose_eval=False, callbacks=[XGBoostReport()])
        else:  # LightGBM takes the bins of a feature from one worker, so they are made from all rows
            rows = lightgbm.Dataset(
                X[half], Y[half], reference=lightgbm.Dataset(X, Y, params={"verbose": -1}).construct()
            )
            params = {**PARAMS, "tree_learner": "data", "pre_partition": True, "verbose": -1, **get_network_params()}
            lightgbm.train(params, rows, 12, callbacks=[LightGBMReport()])
        return train.get_context().get_metadata()

    backend = (
        {"xgboost_config": XGBoostConfig()} if trainer is XGBoostTrainer else {"lightgbm_config": LightGBMConfig()}
    )
    options = {
        "scaling_config": train.ScalingConfig(2),
        "run_config": train.RunConfig(storage_path=tmp_path),
        "metadata": {"a": 1},
    }
    result = trainer(
        train_loop_per_worker=loop, train_loop_config={"xgboost": trainer is XGBoostTrainer}, **backend, **options
    ).fit()
    assert predictions(trainer.get_model(result.checkpoint)) == ([0, 1, 2, 3], 12) and result.return_value == {"a": 1}


@pytest.mark.long
@pytest.mark.parametrize(("trainer", "metric"), [(XGBoostTrainer, "valid-rmse"), (LightGBMTrainer, "valid-l2")])
def test_a_trainer_without_a_function_boosts_on_datasets_resumes_and_is_tuned(tmp_path, trainer, metric):
    table = pd.DataFrame({"x": X[:, 0], "y": Y}).sample(frac=1, random_state=0)
    quiet = {"verbose": -1} if trainer is LightGBMTrainer else {}
    options = {
        "label_column": "y",
        "params": {**PARAMS, **quiet},
        "datasets": {"valid": data.from_pandas(table[:50]), "train": data.from_pandas(table)},
        "dataset_config": train.DataConfig(["train"]),
        "run_config": train.RunConfig(
            storage_path=tmp_path, checkpoint_config=train.CheckpointConfig(checkpoint_frequency=4)
        ),
    }
    first = trainer(num_boost_round=10, scaling_config=train.ScalingConfig(2), **options).fit()
    assert [predictions(trainer.get_model(saved))[1] for saved, _ in first.best_checkpoints] == [4, 8, 10]
    assert predictions(trainer.get_model(first.checkpoint))[0] == [0, 1, 2, 3] and first.metrics[metric] < 0.2
    second = trainer(resume_from_checkpoint=first.best_checkpoints[0][0], **options)
    (result,) = tune.Tuner(second, param_space={"num_boost_round": 6, "params": {"learning_rate": 1e-9}}).fit()
    assert predictions(trainer.get_model(result.checkpoint))[1] == 6
    assert result.metrics[metric] == pytest.approx(first.best_checkpoints[0][1][metric], rel=0.01)


@pytest.mark.parametrize("library", ["xgboost", "lightgbm"])
def test_a_trainer_that_stops_early_has_its_model(tmp_path, library):
    table = pd.DataFrame({"x": X[:, 0], "y": Y})
    datasets = {"train": data.from_pandas(table), "valid": data.from_pandas(table.assign(y=-Y))}
    options = {
        "label_column": "y",
        "num_boost_round": 99,
        "datasets": datasets,
        "run_config": train.RunConfig(storage_path=tmp_path),
    }
    if library == "xgboost":
        trainer = XGBoostTrainer(params=PARAMS, early_stopping_rounds=2, **options)
    else:
        trainer = LightGBMTrainer(
            params={**PARAMS, "verbose": -1}, callbacks=[lightgbm.early_stopping(2, verbose=False)], **options
        )
    assert 1 <= predictions(trainer.get_model(trainer.fit().checkpoint))[1] <= 3


def test_the_workers_of_lightgbm_stop_in_the_same_round(tmp_path, monkeypatch):
    monkeypatch.setenv("RAY_TRAIN_COLLECTIVE_TIMEOUT_S", "60")
    # The loss falls for the rows of one worker, and rises for those of the other.
    valid = data.from_items([{"x": 0.9, "y": 3}] * 20 + [{"x": 0.9, "y": 0}] * 20, override_num_blocks=2)
    trainer = LightGBMTrainer(
        label_column="y",
        params={"learning_rate": 0.1, "nthread": 1, "verbose": -1, "early_stopping_round": 3},
        num_boost_round=30,
        datasets={"train": data.from_pandas(pd.DataFrame({"x": X[:, 0], "y": Y})), "valid": valid},
        scaling_config=train.ScalingConfig(num_workers=2),
        run_config=train.RunConfig(storage_path=tmp_path),
    )
    assert trainer.get_model(trainer.fit().checkpoint).current_iteration() < 10


def test_options_of_the_built_in_function_are_refused_beside_another():
    with pytest.raises(ValueError, match="params would have no effect"):
        XGBoostTrainer(lambda: None, params={})
    with pytest.raises(ValueError, match="needs label_column"):
        LightGBMTrainer(params={})


def test_cross_validation_of_lightgbm_reports_the_mean_and_the_deviation(tmp_path):
    def validate(config):
        callback = LightGBMReport({"loss": "valid-l2-mean", "spread": "valid-l2-stdv"}, checkpoint_at_end=False)
        curves = lightgbm.cv(
            {**PARAMS, "metric": "l2", "verbose": -1}, lightgbm.Dataset(X, Y), 3, stratified=False, callbacks=[callback]
        )
        return {"loss": curves["valid l2-mean"][-1], "spread": curves["valid l2-stdv"][-1]}

    (result,) = tune.Tuner(validate, run_config=tune.RunConfig(storage_path=tmp_path)).fit()
    *_, reported, returned = result.metrics_dataframe[["loss", "spread"]].values.tolist()
    assert reported == returned and returned[1] > 0


@pytest.mark.parametrize(("report", "metric"), [(XGBoostReport, "t-rmse"), (LightGBMReport, "t-l2")])
def test_a_callback_chooses_metrics_and_checkpoints(monkeypatch, capsys, report, metric):
    seen = []

    def record(metrics, checkpoint=None):
        seen.append((list(metrics), checkpoint and predictions(report.get_model(checkpoint, filename="own.json"))[1]))

    monkeypatch.setattr("mobula.tune.integration._reporting.report", record)
    options = {
        "filename": "own.json",
        "frequency": 2,
        "checkpoint_at_end": False,
        "results_postprocessing_fn": lambda own: {**own, "more": 1},
    }
    callbacks = [report(metrics={"loss": metric, "other": "misspelt"}, **options)]
    if report is XGBoostReport:
        xgboost.train(
            PARAMS,
            xgboost.DMatrix(X, Y),
            3,
            evals=[(xgboost.DMatrix(X, Y), "t")],
            verbose_eval=False,
            callbacks=callbacks,
        )
    else:
        rows = lightgbm.Dataset(X, Y)
        lightgbm.train({**PARAMS, "verbose": -1}, rows, 3, valid_sets=[rows], valid_names=["t"], callbacks=callbacks)
    assert seen == [(["loss", "more"], saved) for saved in (None, 2, None)]
    assert capsys.readouterr().err.count("misspelt cannot be reported") == 1


def test_a_search_reaches_the_further_keywords_of_the_built_in_function(tmp_path):
    table = pd.DataFrame({"x": X[:, 0], "y": Y})
    datasets = {"train": data.from_pandas(table), "valid": data.from_pandas(table.assign(y=-Y))}
    trainer = XGBoostTrainer(
        label_column="y", num_boost_round=20, datasets=datasets, run_config=train.RunConfig(storage_path=tmp_path)
    )
    (result,) = tune.Tuner(trainer, param_space={"train_loop_config": {"early_stopping_rounds": 2}}).fit()
    assert predictions(trainer.get_model(result.checkpoint))[1] <= 3
