"""Lightning, transformers, and operators of the older form.

Their workers spend most of the time importing, so these are slow.
"""

import os
from pathlib import Path

import pytest

from mobula import data, train, tune
from mobula.train import sgd
from mobula.train.torch import TorchTrainer, enable_reproducibility

pytestmark = [pytest.mark.long, pytest.mark.timeout(600), pytest.mark.usefixtures("node")]


def fit(loop, tmp_path, **options):
    run = train.RunConfig("run", tmp_path, worker_runtime_env={"env_vars": {"HF_HUB_OFFLINE": "1"}})
    return TorchTrainer(loop, scaling_config=train.ScalingConfig(2), run_config=run, **options).fit()


def assert_same_on_all_ranks(model):
    weights = [part.tolist() for part in model.parameters()]
    assert weights == train.broadcast_from_rank_zero(weights)


def test_lightning_trains_one_model_and_goes_on_from_its_checkpoint(tmp_path):
    def loop():
        import lightning.pytorch as pl
        import torch

        from mobula.train import lightning
        from mobula.train.sgd.samples import LinearDataset

        class Line(pl.LightningModule):
            def __init__(self):
                super().__init__()
                self.line = torch.nn.Linear(1, 1)

            def training_step(self, batch):
                loss = torch.nn.functional.mse_loss(self.line(batch[0]), batch[1])
                self.log("loss", loss, on_step=False, on_epoch=True, sync_dist=True)
                return loss

            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), lr=0.002)

        enable_reproducibility()
        for epochs in (2, 3):
            parts = {"strategy": lightning.RayDDPStrategy(), "plugins": [lightning.RayLightningEnvironment()]}
            trainer = pl.Trainer(
                max_epochs=epochs,
                callbacks=[lightning.RayTrainReportCallback()],
                logger=False,
                enable_checkpointing=False,
                **parts,
            )
            saved = train.get_checkpoint() and Path(train.get_checkpoint(), "checkpoint.ckpt")
            lightning.prepare_trainer(trainer).fit(
                model := Line(), torch.utils.data.DataLoader(LinearDataset(2, 0, 80), 10), ckpt_path=saved
            )
            assert_same_on_all_ranks(model)

    rows = fit(loop, tmp_path).metrics_dataframe
    assert list(rows["step"]) == [4, 8, 12]
    assert rows["loss"].is_monotonic_decreasing


def test_transformers_trains_one_model(tmp_path):
    rows = [{"input_ids": [i % 2] * 4, "labels": i % 2} for i in range(32)]

    def loop():
        import transformers

        from mobula.train.transformers import RayTrainReportCallback, prepare_trainer

        sizes = transformers.BertConfig(
            vocab_size=4, hidden_size=8, num_hidden_layers=1, num_attention_heads=1, intermediate_size=8
        )
        for dataset in (rows, train.get_dataset_shard().iter_torch_batches(batch_size=4)):
            model = transformers.BertForSequenceClassification(sizes)
            arguments = transformers.TrainingArguments(
                str(tmp_path / "out"),
                max_steps=4,
                save_steps=4,
                logging_steps=4,
                eval_strategy="steps",
                report_to="none",
            )
            trainer = transformers.Trainer(
                model, arguments, train_dataset=dataset, eval_dataset=dataset, callbacks=[RayTrainReportCallback()]
            )
            prepare_trainer(trainer).train()
            assert_same_on_all_ranks(model)

    result = fit(loop, tmp_path, datasets={"train": data.from_items(rows)})
    assert result.metrics_dataframe["epoch"][0] == 2  # of 32 rows in batches of 8 on each of two ranks
    assert {"loss", "eval_loss"} <= result.metrics.keys()
    assert Path(result.checkpoint, "checkpoint", "model.safetensors").is_file()


class Line(sgd.TrainingOperator):
    def setup(self, config):
        import torch

        from mobula.train.sgd.samples import LinearDataset

        torch.manual_seed(0)
        model = torch.nn.Linear(1, 1)
        self.register(
            models=model,
            optimizers=torch.optim.SGD(model.parameters(), config["lr"], momentum=0.5),
            criterion=torch.nn.MSELoss(),
        )
        self.register_data(train_loader=torch.utils.data.DataLoader(LinearDataset(2, 0, 40), config[sgd.BATCH_SIZE]))

    def train_batch(self, batch, batch_info):
        if os.getpid() == batch_info.get("doomed") and batch_info["batch_idx"] == 2:
            os._exit(1)
        return super().train_batch(batch, batch_info)


def test_an_epoch_in_which_a_worker_dies_is_repeated_exactly():
    trainer = sgd.TorchTrainer(training_operator_cls=Line, num_workers=2, config={"lr": 0.001, sgd.BATCH_SIZE: 10})
    assert trainer.train()["batch_count"] == 4
    state = trainer.state_dict()
    doomed = trainer.apply_all_workers(os.getpid)[1]
    repeated = trainer.train(info={"doomed": doomed})
    assert doomed not in trainer.apply_all_workers(os.getpid)
    trainer.load_state_dict(state)
    assert trainer.train() == repeated
    trainer.shutdown()
    with pytest.raises(RuntimeError, match="shut down"):
        trainer.train()


def test_an_operator_can_be_tuned(tmp_path):
    trainable = sgd.TorchTrainer.as_trainable(training_operator_cls=Line, config={sgd.BATCH_SIZE: 10})
    analysis = tune.run(
        trainable, config={"lr": tune.grid_search([0, 0.001])}, stop={"training_iteration": 2}, storage_path=tmp_path
    )
    assert analysis.get_best_config("train_loss", "min") == {"lr": 0.001}
