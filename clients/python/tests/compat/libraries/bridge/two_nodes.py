"""Each of Ray's libraries does work on a node that is not the driver's."""

import os
import tempfile

import ray
from ray.cluster_utils import Cluster

assert Cluster.__module__.startswith("mobula")
REMOTE = {"remote": 1}


def node_id():
    return ray.get_runtime_context().get_node_id()


def check_data(head, other):
    rows = ray.data.range(90, override_num_blocks=3).map(lambda row: {**row, "first": node_id()}, resources=REMOTE)
    rows = rows.materialize().map(lambda row: {**row, "second": node_id()}, resources={"local": 1}).materialize()
    assert {(row["first"], row["second"]) for row in rows.take_all()} == {(other, head)}
    assert [row["id"] for row in rows.random_shuffle().sort("id").take_all()] == list(range(90))


def check_tune(head, other):
    from ray import tune

    def objective(config):
        with tempfile.TemporaryDirectory() as directory:
            open(os.path.join(directory, f"x{config['x']}"), "w").close()
            tune.report({"x": config["x"], "node": node_id()}, checkpoint=tune.Checkpoint.from_directory(directory))

    trainable = tune.with_resources(objective, {"CPU": 1, **REMOTE})
    grid = tune.Tuner(
        trainable, param_space={"x": tune.grid_search([1, 2])}, run_config=tune.RunConfig(verbose=0)
    ).fit()
    assert [result.metrics["node"] for result in grid] == [other, other]
    assert "x2" in os.listdir(grid.get_best_result("x", "max").checkpoint.path)


def check_train(head, other):
    from ray.train.torch import TorchTrainer

    def train():
        import torch

        nodes = [None, None]
        torch.distributed.all_gather_object(nodes, node_id())
        with tempfile.TemporaryDirectory() as directory:
            ray.train.report({"nodes": nodes}, checkpoint=ray.train.Checkpoint.from_directory(directory))

    scaling = ray.train.ScalingConfig(num_workers=2, placement_strategy="STRICT_SPREAD")
    assert set(TorchTrainer(train, scaling_config=scaling).fit().metrics["nodes"]) == {head, other}


def check_rllib(head, other):
    from ray.rllib.algorithms.ppo import PPOConfig

    config = (
        PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=1, custom_resources_per_env_runner=REMOTE)
    )
    algorithm = config.training(train_batch_size_per_learner=128, num_epochs=1).build_algo()
    assert algorithm.train()["env_runners"]["episode_return_mean"] > 8
    assert algorithm.env_runner_group.foreach_env_runner(lambda _: node_id(), local_env_runner=False) == [other]
    algorithm.stop()


def check_serve(head, other):
    from ray import serve

    @serve.deployment(ray_actor_options={"resources": REMOTE})
    def where():
        return node_id()

    serve.start(proxy_location="Disabled")
    assert serve.run(where.bind()).remote().result() == other
    serve.shutdown()


cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 4, "resources": {"local": 2}})
try:
    second = cluster.add_node(num_cpus=4, resources={"remote": 2})
    ray.init(address=cluster.address)
    assert node_id() != second.unique_id
    for check in (check_data, check_tune, check_train, check_rllib, check_serve):
        check(node_id(), second.unique_id)
        print(check.__name__, "passed", flush=True)
finally:
    ray.shutdown()
    cluster.shutdown()
