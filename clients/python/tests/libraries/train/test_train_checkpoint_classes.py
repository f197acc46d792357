"""The checkpoints of frameworks, and the settings that need no workers."""

import lightgbm
import numpy as np
import pytest
import torch
import xgboost

from mobula import data, train
from mobula.data.preprocessors import Concatenator
from mobula.train.lightgbm import LightGBMCheckpoint
from mobula.train.torch import TorchCheckpoint
from mobula.train.xgboost import XGBoostCheckpoint


def test_a_checkpoint_of_a_framework_keeps_its_model_and_its_preprocessor(tmp_path):
    rows = np.random.default_rng(0).random((60, 2))
    scaler = Concatenator(["a"])
    layer = torch.nn.Linear(2, 1)
    for kind, booster, given in [
        (XGBoostCheckpoint, xgboost.train({"nthread": 1}, xgboost.DMatrix(rows, rows[:, 0]), 2), xgboost.DMatrix(rows)),
        (
            LightGBMCheckpoint,
            lightgbm.train({"num_threads": 1, "verbose": -1}, lightgbm.Dataset(rows, rows[:, 0]), 2),
            rows,
        ),
    ]:
        assert kind.from_model(booster).get_preprocessor() is None
        kind.from_model(booster, preprocessor=scaler, path=tmp_path / kind.__name__)
        stored = kind(tmp_path / kind.__name__)
        assert stored.get_preprocessor().columns == ["a"]
        np.testing.assert_array_equal(stored.get_model().predict(given), booster.predict(given))
    for stored in (
        TorchCheckpoint.from_model(layer, preprocessor=scaler),
        TorchCheckpoint.from_state_dict(layer.state_dict(), preprocessor=scaler),
    ):
        assert stored.get_preprocessor().columns == ["a"] and stored.get_model(torch.nn.Linear(2, 1)).weight.equal(
            layer.weight
        )


@pytest.mark.long
@pytest.mark.usefixtures("node")
def test_execution_options_reach_the_shards_and_leave_the_datasets_unchanged():
    rows = data.range(4)
    options = train.DataConfig.default_ingest_options()
    options.resource_limits = data.ExecutionResources(cpu=1)
    for given, limited in ((options, ["train", "test"]), ({"test": options}, ["test"]), (None, [])):
        (shards,) = train.DataConfig(["train"], execution_options=given, enable_shard_locality=False).shards(
            {"train": rows, "test": rows}, 1
        )
        assert [
            name for name, shard in shards.items() if shard.get_context().execution_options.resource_limits.cpu == 1
        ] == limited
        assert len(list(shards["train"].iter_rows())) == 4


def test_report_accepts_the_defaults_of_ray_and_refuses_to_skip_the_upload(tmp_path):
    train.report({}, validation=False, checkpoint_upload_fn=None)
    with pytest.raises(ValueError, match=r"NO_UPLOAD.*--libraries=ray"):
        train.report({}, train.Checkpoint(tmp_path), checkpoint_upload_mode=train.CheckpointUploadMode.NO_UPLOAD)


def test_a_scaling_config_describes_its_workers():
    config = train.ScalingConfig(num_workers=(1, 2), resources_per_worker={"CPU": 2, "TPU": 4}, use_tpu=False)
    assert (config.elasticity_enabled, config.additional_resources_per_worker, config.num_tpus_per_worker) == (
        True,
        {"TPU": 4},
        4,
    )
