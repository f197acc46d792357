"""A group over two nodes."""

import os

import pytest

import mobula
from mobula import train, tune
from mobula.ray._common.test_utils import wait_for_condition
from mobula.ray._private import state
from mobula.train.torch import TorchTrainer, get_device


@pytest.fixture
def cluster(cluster, monkeypatch):
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    cluster.add_node(num_cpus=2, num_gpus=2)
    other = cluster.add_node(num_cpus=1, num_gpus=0)
    cluster.connect()
    wait_for_condition(lambda: mobula.available_resources().get("CPU") == 3, timeout=60)
    return cluster, other


@pytest.mark.short_lease
def test_an_elastic_group_goes_on_without_a_node_that_was_lost(cluster, tmp_path):
    cluster, other = cluster
    seen = []

    def loop():
        context = train.get_context()
        where = (context.get_node_rank(), context.get_local_rank(), context.get_local_world_size())
        train.report({"where": where, "resumed": bool(train.get_checkpoint())}, train.Checkpoint.from_dict({}))
        while context.get_world_size() == 3:
            train.barrier()

    class LoseNode(train.UserCallback):
        def after_report(self, run_context, metrics, checkpoint):
            seen.append([row["where"] for row in metrics])
            if len(seen) == 1:
                cluster.remove_node(other, allow_graceful=False)

    run = train.RunConfig("run", tmp_path, failure_config=train.FailureConfig(1), callbacks=[LoseNode()])
    assert (
        train.DataParallelTrainer(loop, scaling_config=train.ScalingConfig((2, 8)), run_config=run)
        .fit()
        .metrics["resumed"]
    )
    assert seen[0] in ([(0, 0, 2), (0, 1, 2), (1, 0, 1)], [(0, 0, 1), (1, 0, 2), (1, 1, 2)])
    assert seen[1:] == [[(0, 0, 2), (0, 1, 2)]]


def test_workers_run_on_the_nodes_that_they_select(cluster, tmp_path):
    def loop():
        return train.get_context().get_world_size(), mobula.get_runtime_context().get_node_id()

    def fit(workers):
        scaling = train.ScalingConfig(workers, label_selector={"mobula.dev/role": "member"})
        return train.DataParallelTrainer(
            loop, scaling_config=scaling, run_config=train.RunConfig(storage_path=tmp_path)
        ).fit()

    with pytest.raises(train.TrainingFailedError, match=r"label_selector.*room for 1"):
        fit(2)
    assert fit((1, 3)).return_value == (1, cluster[1].node_id)


def test_trials_run_on_the_nodes_that_they_select(cluster, tmp_path):
    def resources(config):
        selectors = [{"mobula.dev/role": "member"}, {}][: config["bundles"]]
        return tune.PlacementGroupFactory([{"CPU": 0.5}] * len(selectors), bundle_label_selector=selectors)

    trial = tune.with_resources(lambda config: {"node": mobula.get_runtime_context().get_node_id()}, resources)
    results = tune.Tuner(
        trial, param_space={"bundles": tune.grid_search([1, 2])}, run_config=tune.RunConfig("run", tmp_path)
    ).fit()
    assert [result.metrics["node"] for result in results] == [cluster[1].node_id] * 2


def test_torch_connects_workers_of_two_nodes(cluster, tmp_path):
    def loop():
        from torch import distributed

        nodes = [None, None]
        distributed.all_gather_object(nodes, mobula.get_runtime_context().get_node_id())
        return len(set(nodes))

    scaling = train.ScalingConfig(2, placement_strategy="STRICT_SPREAD")
    assert (
        TorchTrainer(loop, scaling_config=scaling, run_config=train.RunConfig("run", tmp_path)).fit().return_value == 2
    )


@pytest.mark.long
def test_workers_see_the_gpus_of_their_node_and_use_their_own(cluster, tmp_path):
    class Sharing(train.Backend):
        share_cuda_visible_devices = True

    class Config(train.BackendConfig):
        backend_cls = Sharing

    def loop():
        train.barrier()
        assert os.environ["CUDA_VISIBLE_DEVICES"] == "0,1"
        assert str(get_device()) == f"cuda:{os.environ['LOCAL_RANK']}"

    scaling = train.ScalingConfig(2, use_gpu=True)
    train.DataParallelTrainer(
        loop, backend_config=Config(), scaling_config=scaling, run_config=train.RunConfig("run", tmp_path)
    ).fit()


def test_free_resources_are_told_node_by_node(cluster):
    assert sorted(free["CPU"] for free in state.available_resources_per_node().values()) == [1, 2]
