"""Trainers and samplers of one store of weights run at the same time, and their processes and nodes are lost."""

from __future__ import annotations

import os
import random
import signal
import time
from typing import Any

import numpy as np
import pytest
from support.eventually import eventually

import mobula
from mobula.cluster_utils import Cluster
from mobula.exceptions import ObjectLostError, RayActorError
from mobula.util import state
from mobula.util.weights import Update, WeightStore

LENGTH = 100_000


def model_at(step: int) -> dict[str, Any]:
    """Returns the weights of a step, which they contain. Every tenth step is dense."""
    weights = np.random.default_rng(step // 10).random(LENGTH)
    weights[step % 10 :: 50] = step
    return {"first": weights, "step": np.array(step), "third": -weights}


def is_consistent(model: dict[str, Any]) -> bool:
    return all(np.array_equal(array, model[name]) for name, array in model_at(int(model["step"])).items())


@mobula.remote(num_cpus=0, max_restarts=-1)
class Member:
    def __init__(self, store: WeightStore) -> None:
        self.store = store
        self.model = model_at(10**6)

    def pid(self) -> int:
        return os.getpid()

    def publish(self, step: int) -> tuple[int, int]:
        return self.store.publish(model_at(step)), step

    def update(self) -> tuple[Update, int]:
        try:
            return self.store.update(self.model), int(self.model["step"])
        finally:
            assert is_consistent(self.model)


def update_of(sampler: Any) -> tuple[int, str, int]:
    update, step = mobula.get(sampler.update.options(max_task_retries=-1).remote(), timeout=60)
    return update.version, update.transfer, step


def publish(trainer: Any, step: int) -> int:
    return mobula.get(trainer.publish.options(max_task_retries=-1).remote(step), timeout=60)[0]


def pid_of(member: Any) -> int:
    return mobula.get(member.pid.options(max_task_retries=-1).remote(), timeout=60)


def pid_of_store() -> int:
    def find() -> list[int]:
        return [row.pid for row in state.list_actors(filters=[("name", "=", "store"), ("state", "=", "ALIVE")])]

    return eventually(find, "the store's actor runs")[0]


@pytest.fixture
def store(cluster: Cluster) -> WeightStore:
    cluster.add_node(num_cpus=1)
    cluster.connect()
    return WeightStore(max_patches=3, actor_options={"name": "store"})


def test_restarts_give_whole_copies_and_the_numbers_continue(store: WeightStore) -> None:
    trainer, sampler = Member.remote(store), Member.remote(store)
    publish(trainer, 1)
    assert update_of(sampler) == (1, "whole", 1)
    publish(trainer, 2)
    os.kill(pid_of_store(), signal.SIGKILL)
    assert update_of(sampler) == (2, "patch", 2)

    os.kill(pid_of(sampler), signal.SIGKILL)
    os.kill(pid_of(trainer), signal.SIGKILL)
    assert update_of(sampler) == (2, "whole", 2)
    publish(trainer, 1)  # The trainer continues from an older checkpoint.
    assert update_of(sampler) == (3, "whole", 1)
    publish(trainer, 2)
    assert update_of(sampler) == (4, "patch", 2)


def test_a_stopped_sampler_does_not_delay_the_trainer(store: WeightStore) -> None:
    trainer, sampler = Member.remote(store), Member.remote(store)
    pid = pid_of(sampler)
    publish(trainer, 0)
    pending = [sampler.update.remote() for _ in range(50)]
    mobula.get(pending[0])
    os.kill(pid, signal.SIGSTOP)
    try:
        assert [publish(trainer, step) for step in range(1, 9)] == list(range(2, 10))
    finally:
        os.kill(pid, signal.SIGCONT)
    mobula.get(pending)
    assert update_of(sampler)[::2] == (9, 8)


def test_a_version_that_is_lost_with_its_node_leaves_the_sampler_unchanged(
    cluster: Cluster, store: WeightStore
) -> None:
    node = cluster.add_node(num_cpus=1, resources={"trainer": 1})
    trainer, used = Member.options(resources={"trainer": 1}).remote(store), model_at(50)
    publish(trainer, 1)
    store.update(used)
    publish(trainer, 11)
    cluster.remove_node(node, allow_graceful=False)
    with pytest.raises(ObjectLostError, match="Version 2 of the weights is lost"):
        store.update(used, timeout=60)
    assert used["step"] == 1 and is_consistent(used)
    os.kill(pid_of_store(), signal.SIGKILL)  # Its state has a ref without a value.

    cluster.add_node(num_cpus=1, resources={"trainer": 1})
    assert publish(trainer, 12) == 3
    assert store.update(used).transfer == "whole"
    assert used["step"] == 12 and is_consistent(used)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_every_update_is_one_published_version_while_processes_are_killed(store: WeightStore, seed: int) -> None:
    rng = random.Random(seed)
    trainers, samplers = [Member.remote(store) for _ in range(2)], [Member.remote(store) for _ in range(3)]
    publish(trainers[0], 0)
    steps_by_version: dict[int, int] = {}
    newest = dict.fromkeys(samplers, 0)
    transfers, interrupted = set(), 0
    for first in range(0, 300, 20):
        victim = rng.choice([None, *trainers, *samplers])
        pid = pid_of_store() if victim is None else pid_of(victim)
        calls = [(None, trainers[0].publish.remote(step)) for step in range(first, first + 20)]
        calls += [(None, trainers[1].publish.remote(rng.randrange(300))) for _ in range(rng.randrange(3))]
        calls += [(sampler, sampler.update.remote()) for _ in range(20) for sampler in samplers]
        time.sleep(rng.random() * 0.1)
        os.kill(pid, signal.SIGKILL)
        for sampler, ref in calls:
            try:
                result, step = mobula.get(ref, timeout=120)
            except RayActorError:
                assert victim is not None, "the restart of the store's actor has failed a call"
                interrupted += 1
                continue
            version = result if sampler is None else result.version
            assert steps_by_version.setdefault(version, step) == step
            if sampler is not None:
                assert version >= newest[sampler]
                newest[sampler] = version
                transfers.add(result.transfer)
        for member in (*trainers, *samplers):
            pid_of(member)
    version = publish(trainers[0], 1000)
    assert [update_of(sampler)[::2] for sampler in samplers] == [(version, 1000)] * 3
    assert interrupted and transfers >= {"patch", "whole"}
