"""Each library takes a cluster from no worker nodes to the maximum and back, with the local provider."""

import os
import subprocess
import sys
import time

import pytest
from support.autoscaler import members, scaled_cluster
from support.eventually import eventually

import mobula
from mobula import data, rl, serve, train, tune
from mobula.autoscaler import request_resources
from mobula.serve.exceptions import DeployError
from mobula.util import collective, state

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

MOST = 2
CONFIG = """
provider: local
idle_timeout: 3s
node_dir: {node_dir}
groups: [{{name: gpu, cpus: 1, gpus: 1, max: 2, flags: [--store-bytes=128MiB]}}]
"""


@pytest.fixture(scope="module")
def scaled(module_cluster, tmp_path_factory):
    with scaled_cluster(module_cluster, tmp_path_factory.mktemp("autoscaler"), CONFIG) as made:
        made.start()
        eventually(lambda: made.status().get("state") == "running", "the autoscaler runs")
        yield made
        serve.shutdown()


def here(*_):
    return mobula.get_runtime_context().get_node_id()


def meet(directory, seconds):
    """Notes this node, and works for a time unless all nodes have been used."""
    (directory / f"node-{here()}").touch()
    deadline = time.monotonic() + seconds
    while len(list(directory.glob("node-*"))) < MOST and time.monotonic() < deadline:
        time.sleep(0.05)
    return here()


def data_actors(directory, gpus):
    class Model:
        def __call__(self, batch):
            return {"id": batch["id"], "node": [meet(directory, 2)]}

    rows = data.range(64).map_batches(Model, batch_size=1, num_gpus=gpus, concurrency=(1, 8)).take_all()
    assert [row["id"] for row in rows] == list(range(64))
    return {row["node"] for row in rows}


def data_tasks(directory, gpus):
    rows = data.range(8).map_batches(lambda _: {"node": [meet(directory, 120)]}, batch_size=1, num_gpus=gpus).take_all()
    return {row["node"] for row in rows}


def tune_trials(directory, gpus):
    trial = tune.with_resources(lambda _: {"node": meet(directory, 120)}, {"gpu": gpus})
    tuner = tune.Tuner(
        trial,
        tune_config=tune.TuneConfig(num_samples=3),
        run_config=tune.RunConfig(storage_path=str(directory), verbose=0),
    )
    return {result.metrics["node"] for result in tuner.fit()}


def train_elastic(directory, gpus):
    def loop():
        meet(directory, 0)
        while train.get_context().get_world_size() < MOST:
            time.sleep(0.5)
            train.report({}, checkpoint=train.Checkpoint.from_directory(directory / "state"))

    (directory / "state").mkdir(exist_ok=True)
    (directory / "state" / "weights").touch()
    scaling = train.ScalingConfig((1, 8), True, {"GPU": gpus}, elastic_resize_monitor_interval_s=0)
    train.DataParallelTrainer(
        loop, scaling_config=scaling, run_config=train.RunConfig(storage_path=str(directory))
    ).fit()
    return set(directory.glob("node-*"))


def serve_replicas(_, gpus):
    serve.start(proxy_location="EveryNode", http_options={"port": 0})
    handle = serve.run(serve.deployment(num_replicas=MOST, ray_actor_options={"num_gpus": gpus})(here).bind())
    used = set()
    eventually(
        lambda: used.update(r.result() for r in [handle.remote() for _ in range(8)]) or len(used) == MOST,
        "each replica answers",
    )
    eventually(lambda: list(serve.status().proxies.values()) == ["HEALTHY"] * (MOST + 1), "each node has a proxy")
    serve.delete("default")
    return used


def rl_runners(_, cpus):
    algorithm = (
        rl.PPOConfig()
        .environment("CartPole-v1")
        .env_runners(num_env_runners=MOST, num_cpus_per_env_runner=cpus)
        .build_algo()
    )
    try:
        return set(algorithm.env_runner_group.foreach_env_runner(here, local_env_runner=False))
    finally:
        algorithm.stop()


@pytest.mark.parametrize("program", [data_actors, data_tasks, tune_trials, train_elastic, serve_replicas, rl_runners])
def test_a_library_goes_from_zero_nodes_to_the_maximum_and_back(scaled, program, tmp_path, capsys):
    with pytest.raises(
        (ValueError, tune.TuneError, train.TrainingFailedError, DeployError), match="autoscaler at its maximum"
    ):
        program(tmp_path, 3)
    assert not scaled.instances()
    assert len(program(tmp_path, 1)) == MOST
    assert "the autoscaler is adding nodes for" in capsys.readouterr().err
    eventually(lambda: not scaled.instances(), "the nodes are removed")


def test_labels_and_bundles_that_no_group_can_hold_fail_at_once(scaled, tmp_path):
    with pytest.raises(ValueError, match=r"A100.*autoscaler at its maximum"):
        data.range(4).map_batches(lambda batch: batch, batch_size=4, num_gpus=1, accelerator_type="A100").take_all()
    trial = tune.with_resources(lambda _: {}, tune.PlacementGroupFactory([{"GPU": 0.6}] * 3))
    with pytest.raises(tune.TuneError, match="room for 2"):
        tune.Tuner(trial, run_config=tune.RunConfig(storage_path=str(tmp_path), verbose=0)).fit()


def test_a_dataset_without_options_grows_the_cluster(scaled, tmp_path):
    data.range(64).map_batches(lambda _: {"node": [meet(tmp_path, 2)]}, batch_size=1).take_all()
    assert len(list(tmp_path.glob("node-*"))) >= MOST
    eventually(lambda: not scaled.instances(), "the nodes are removed")


def test_serve_that_was_started_on_an_added_node_does_not_keep_it(scaled):
    @mobula.remote(num_gpus=1)
    def deploy():
        serve.start(http_options={"port": 0})
        serve.run(
            serve.deployment(ray_actor_options={"num_cpus": 0, "label_selector": {"mobula.dev/role": "head"}})(
                here
            ).bind()
        )

    serve.shutdown()
    mobula.get(deploy.remote())
    assert {actor.node_id for actor in state.list_actors() if actor.state == "ALIVE"} == {here()}
    eventually(lambda: not scaled.instances(), "the node is removed")
    assert serve.get_app_handle("default").remote().result() == here()
    serve.shutdown()


def test_helper_actors_that_were_created_on_an_added_node_do_not_keep_it(scaled):
    @mobula.remote(num_gpus=1)
    class Rank:
        def start(self):
            collective.init_collective_group(2, 0)
            return data.range(8).streaming_split(1)

    rank = Rank.remote()
    (share,) = mobula.get(rank.start.remote())
    collective.init_collective_group(2, 1)
    mobula.kill(rank)
    eventually(lambda: not scaled.instances(), "the node is removed")
    assert {"Hub", "_SplitCoordinator"} <= {
        actor.class_name.rpartition(".")[2] for actor in state.list_actors() if actor.state == "ALIVE"
    }
    assert sorted(row["id"] for row in share.iter_rows()) == list(range(8))
    collective.destroy_collective_group()
    eventually(lambda: not scaled.instances(), "the dataset's nodes are removed")


def test_the_demand_of_a_killed_driver_expires_and_the_users_request_stays(scaled):
    program = (
        "import mobula; from mobula._library_api.node_demand import *; mobula.init(); NodeDemand().wait([Need([{'GPU': "
        "1}], 2)], bool)"
    )
    request_resources(num_cpus=1)
    with subprocess.Popen([sys.executable, "-c", program], env={**os.environ, "MOBULA_ADDRESS": scaled.head}) as driver:
        try:
            eventually(lambda: len(members()) == MOST, "the nodes join")
        finally:
            driver.kill()
    eventually(
        lambda: [d["requested"] for d in scaled.status()["demands"]] == [True] and len(members()) == 1,
        "only the request is left",
    )
    request_resources()
    eventually(lambda: not scaled.instances(), "the last node is removed")
