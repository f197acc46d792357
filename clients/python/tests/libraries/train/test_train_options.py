"""The effect of each option and hook of Train that no other test shows. option_tables/train.py names the test of
each.
"""

import importlib
import os
import random
import threading
from types import SimpleNamespace
from unittest import mock

import pytest
import torch

import mobula
from mobula import data, train, tune
from mobula.air import Context, _session
from mobula.train import sgd
from mobula.train._reservation import Demand
from mobula.train.sgd.samples import LinearDataset
from mobula.train.torch import (
    TorchCheckpoint,
    TorchConfig,
    TorchTrainer,
    _prepare,
    enable_reproducibility,
    prepare_data_loader,
    prepare_model,
)


@pytest.mark.long
def test_the_settings_and_hooks_of_a_trainer_reach_its_workers(node, tmp_path, capsys):
    heard = []

    class Calling(train.Backend):
        def on_start(self, worker_group, backend_config):
            calls = [worker_group.execute_async(dict, a=1)[0], worker_group.execute_single_async(1, dict, a=2)]
            heard.extend(
                [*mobula.get(calls), worker_group.execute(dict, a=3)[1], worker_group.execute_single(0, dict, a=4)]
            )

        def on_training_start(self, worker_group, backend_config):
            heard.append("training")

        def on_shutdown(self, worker_group, backend_config):
            heard.append("shutdown")

    class Reversed(train.DataConfig):
        def configure(self, datasets, world_size, worker_handles, worker_node_ids):
            heard.append((list(datasets), len(worker_handles), worker_node_ids))
            return [{"rows": f"part {world_size - rank}"} for rank in range(world_size)]

    def loop(config):
        context = train.get_context()
        train.report(metrics={"a": 1})
        train.report(b=2)
        ranks = [
            context.world_size,
            context.world_rank,
            context.local_world_size,
            context.local_rank,
            context.node_rank,
        ]
        given = [
            config,
            context.metadata,
            train.get_checkpoint().to_dict(),
            train.get_dataset_shard(dataset_name="rows"),
            os.environ["GIVEN"],
        ]
        return ranks, given, mobula.get_runtime_context().get_assigned_resources()["token"]

    result = train.DataParallelTrainer(
        loop,
        train_loop_config={"c": 1},
        backend_config=SimpleNamespace(
            backend_cls=Calling, train_func_context=train.BackendConfig().train_func_context
        ),
        scaling_config=train.ScalingConfig(num_workers=2, resources_per_worker={"token": 0.5}),
        run_config=train.RunConfig(storage_path=tmp_path, verbose=0, worker_runtime_env={"env_vars": {"GIVEN": "yes"}}),
        datasets={"rows": data.range(1)},
        dataset_config=Reversed(),
        resume_from_checkpoint=train.Checkpoint.from_dict({"k": 1}),
        metadata={"m": 1},
    ).fit()
    assert result.return_value == (
        [2, 0, 2, 0, 0],
        [{"c": 1}, {"m": 1}, {"k": 1}, "part 2", "yes"],
        0.5,
    ) and result.metrics == {"b": 2}
    nodes = [mobula.get_runtime_context().get_node_id()] * 2
    assert heard == [*({"a": n} for n in (1, 2, 3, 4)), "training", (["rows"], 2, nodes), "shutdown"]
    assert "resuming from" not in capsys.readouterr().err


def test_a_checkpoint_has_the_name_that_it_is_reported_with(node, tmp_path):
    def loop():
        train.report({}, checkpoint=train.Checkpoint.from_dict({}), checkpoint_dir_name="own")

    assert train.DataParallelTrainer(loop, run_config=train.RunConfig("run", tmp_path)).fit().checkpoint.path == str(
        tmp_path / "run/own"
    )


def test_a_worker_group_has_its_runtime_env(node):
    with Demand.of(train.ScalingConfig()).reserve(1) as reservation:
        with train.WorkerGroup.start(
            reservation, train.BackendConfig(), Context(), runtime_env={"env_vars": {"GIVEN": "yes"}}
        ) as group:
            assert group.execute(os.getenv, "GIVEN") == ["yes"]


def test_a_stopper_that_stops_all_ends_a_training(node, tmp_path):
    config = train.RunConfig(storage_path=tmp_path, stop=tune.stopper.TimeoutStopper(0))
    assert train.DataParallelTrainer(
        lambda: [train.report({"n": n}) for n in range(3)], run_config=config
    ).fit().metrics == {"n": 0}


def test_a_misspelt_dataset_to_split_is_named(capsys):
    dataset = mock.NonCallableMagicMock()
    with pytest.raises(ValueError, match=r"datasets_to_split=\['trian'\].*--libraries=ray"):
        train.DataConfig(datasets_to_split=["trian"]).shards({"train": dataset}, 2)
    assert train.DataConfig(datasets_to_split=["trian"]).shards({"train": dataset}, 1) == [
        {"train": dataset.iterator()}
    ]
    assert (
        train.DataConfig(datasets_to_split=["train", "valid"]).shards({"train": dataset}, 2)
        == [{"train": dataset.streaming_split()[0]}] * 2
    )
    assert "datasets_to_split names ['valid']" in capsys.readouterr().err


def test_a_scaling_config_becomes_bundles():
    scaling = train.ScalingConfig(
        2, use_gpu=True, placement_strategy="SPREAD", accelerator_type="A100", trainer_resources={"CPU": 3}
    )
    worker = {"GPU": 1, "accelerator_type:A100": 0.001}
    assert scaling.as_placement_group_factory() == tune.PlacementGroupFactory([{"CPU": 3}, worker, worker], "SPREAD")


@pytest.mark.parametrize("trainer", ["torch.TorchTrainer", "xgboost.XGBoostTrainer", "lightgbm.LightGBMTrainer"])
def test_each_trainer_passes_its_options_to_the_base_class(trainer):
    module, name = trainer.split(".")
    options = {
        "scaling_config": train.ScalingConfig(2),
        "run_config": train.RunConfig("run"),
        "dataset_config": train.DataConfig([]),
    }
    options.update(
        train_loop_config={"a": 1}, datasets={"a": 1}, resume_from_checkpoint=train.Checkpoint("."), metadata={"a": 1}
    )
    backend = {"torch": "torch_config", "xgboost": "xgboost_config", "lightgbm": "lightgbm_config"}[module]
    made = getattr(importlib.import_module(f"mobula.train.{module}"), name)(
        lambda: None, **options, **{backend: (own := train.BackendConfig())}
    )
    assert all(getattr(made, option) is value for option, value in options.items()) and made.backend_config is own


@pytest.mark.parametrize("trainer", ["torch.TorchTrainer", "xgboost.XGBoostTrainer", "lightgbm.LightGBMTrainer"])
def test_restoring_a_trainer_is_refused_with_the_way_to_resume(trainer, tmp_path):
    module, name = trainer.split(".")
    with pytest.raises(NotImplementedError, match=f"{name}.restore; create the trainer again with the same name"):
        getattr(importlib.import_module(f"mobula.train.{module}"), name).restore(tmp_path, datasets={})


def test_the_process_group_gets_the_backend_and_the_timeout(monkeypatch):
    from mobula.train.torch import _trainer

    for name in ("TCPStore", "init_process_group"):
        monkeypatch.setattr(torch.distributed, name, called := mock.Mock())
    with mock.patch.dict(os.environ, MASTER_ADDR="127.0.0.1", NODE_ADDR="127.0.0.1"):
        _trainer._connect(
            TorchTrainer(lambda: None, torch_config=TorchConfig(backend="mpi", timeout_s=7)).backend_config, 1, 1
        )
    assert (called.call_args.args, called.call_args.kwargs["timeout"].seconds) == (("mpi",), 7)


def test_the_options_of_preparing_choose_device_wrapper_and_share(monkeypatch):
    monkeypatch.setattr(_prepare, "get_device", lambda: torch.device("meta"))
    monkeypatch.setattr(torch.nn.parallel, "DistributedDataParallel", lambda model, **options: options)
    loader = torch.utils.data.DataLoader(range(4))
    with _session.using(SimpleNamespace(context=Context(world_size=2))):
        assert prepare_model(torch.nn.Linear(1, 1), parallel_strategy_kwargs={"static_graph": True}) == {
            "static_graph": True
        }
        for move_to_device in (False, True):
            assert (
                prepare_model(
                    torch.nn.Linear(1, 1), move_to_device=move_to_device, parallel_strategy=None
                ).weight.is_meta
                == move_to_device
            )
            assert [batch.is_meta for batch in prepare_data_loader(loader, move_to_device=move_to_device)] == [
                move_to_device
            ] * 2
        assert len(prepare_data_loader(loader, add_dist_sampler=False)) == 4
    own = torch.nn.Linear(1, 1)
    assert (
        TorchCheckpoint.from_state_dict(own.state_dict()).get_model(model=own) is own
        and len(LinearDataset(1, 1, size=7)) == 7
    )


def test_enable_reproducibility_uses_its_seed(monkeypatch):
    monkeypatch.setattr(torch, "use_deterministic_algorithms", mock.Mock())
    monkeypatch.setenv("CUBLAS_WORKSPACE_CONFIG", "")
    enable_reproducibility(seed=5)
    assert (torch.initial_seed(), random.random()) == (5, random.Random(5).random())


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("plain", [False, True])
def test_the_options_and_hooks_of_an_operator_take_effect(node, plain):
    class Operator(sgd.TrainingOperator):
        def setup(self, config):
            model = torch.nn.Linear(1, 1)
            loader = torch.utils.data.DataLoader(LinearDataset(2, 0, 8))
            optimizer = torch.optim.SGD(model.parameters(), config["lr"])
            schedulers = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)
            ddp_args = {"find_unused_parameters": True}
            self.register(
                models=model,
                optimizers=optimizer,
                criterion=torch.nn.MSELoss(),
                schedulers=schedulers,
                ddp_args=ddp_args,
            )
            self.register_data(train_loader=loader, validation_loader=loader)
            self.own = 0

        def train_batch(self, batch, batch_info):
            return {**super().train_batch(batch, batch_info), "info": batch_info["given"]}

        def validate_batch(self, batch, batch_info):
            return {**super().validate_batch(batch, batch_info), "info": batch_info["given"]}

        def state_dict(self):
            return {"own": self.own + 1}

        def load_state_dict(self, state_dict):
            self.own = state_dict["own"]

    def facts(operator):
        held = mobula.get_runtime_context().get_assigned_resources()
        wrapped = getattr(operator.model, "find_unused_parameters", False)
        timeout = torch.distributed.group.WORLD._get_backend(torch.device("cpu")).options._timeout.seconds
        return [held, os.environ["HOOK"], operator.optimizer.param_groups[0]["lr"], wrapped, operator.own, timeout]

    options = {
        "wrap_ddp": not plain,
        "add_dist_sampler": not plain,
        "scheduler_step_freq": "epoch" if plain else "batch",
    }
    options.update(
        num_workers=2, num_cpus_per_worker=2, timeout_s=300, initialization_hook=lambda: os.environ.update(HOOK="ran")
    )
    trainer = sgd.TorchTrainer(training_operator_cls=Operator, config={"lr": 2**-10}, **options)
    rows = trainer.train(num_steps=2, reduce_results=False, info={"given": 7})
    rows += trainer.validate(num_steps=3, reduce_results=False, info={"given": 8})
    assert [(row["batch_count"], row["info"]) for row in rows] == [(2, 7), (2, 7), (3, 8), (3, 8)]
    assert trainer.validate(info={"given": 0})["batch_count"] == (8 if plain else 4)
    trainer.load_state_dict(trainer.state_dict())
    assert (
        trainer.apply_all_operators(facts) == [[{"CPU": 2}, "ran", 2**-11 if plain else 2**-12, not plain, 1, 300]] * 2
    )
    trainer.apply_all_operators(lambda operator: setattr(operator, "train_batch", lambda *args: os._exit(1)))
    with pytest.raises(train.WorkerGroupError):
        trainer.train(max_retries=0, info={"given": 0})
    trainer.shutdown()


def test_the_older_trainer_repeats_an_epoch_whose_worker_was_killed_for_its_memory(node, monkeypatch):
    @mobula.remote(memory_limit=200 << 20)
    class Leaky:
        def leak(self):
            self.kept = b"x" * (300 << 20)
            threading.Event().wait()

    with pytest.raises(mobula.exceptions.OutOfMemoryError) as killed:
        mobula.get(Leaky.remote().leak.remote(), timeout=60)
    epochs = mock.Mock(side_effect=[train.WorkerGroupError("rank 0 died", {0: killed.value}), ["second"]])
    monkeypatch.setattr(sgd.TorchTrainer, "apply_all_operators", epochs)
    monkeypatch.setattr(sgd.TorchTrainer, "state_dict", dict)
    assert sgd.TorchTrainer.__new__(sgd.TorchTrainer).train(reduce_results=False) == ["second"]


def test_creators_and_devices_of_the_older_trainer_are_used(node, monkeypatch):
    def made(order, serialize_data_creation):
        monkeypatch.setattr(torch.distributed, "barrier", lambda: order.append("barrier"))
        monkeypatch.setattr(sgd.TorchTrainer, "_on_workers", lambda self, action: None)
        trainer = sgd.TorchTrainer(
            model_creator=lambda config: torch.nn.Linear(1, 1),
            optimizer_creator=lambda model, config: torch.optim.SGD(model.parameters(), 0.1),
            data_creator=lambda config: order.append("data") or torch.utils.data.DataLoader(LinearDataset(1, 0, 3)),
            loss_creator=torch.nn.L1Loss,
            scheduler_creator=lambda optimizer, config: torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5),
            serialize_data_creation=serialize_data_creation,
            scheduler_step_freq="epoch",
            backend="mpi",
        )
        assert trainer._torch.backend == "mpi"
        with _session.using(SimpleNamespace(context=Context(local_rank=1))):
            return trainer._make._value()

    operator = made(order := [], serialize_data_creation=True)
    assert order == ["barrier", "data", "barrier"] and isinstance(operator.criterion, torch.nn.L1Loss)
    assert operator._train(None, {})["batch_count"] == 3 and operator.scheduler.get_last_lr() == [0.05]
    made(order := [], serialize_data_creation=False)
    assert order == ["data", "barrier", "barrier"]
    with pytest.raises(train.TrainingFailedError, match="needs 1 GPU"):
        sgd.TorchTrainer(use_gpu=True, num_workers=512)
