"""What must work on every supported torch. `make torch-test-VERSION` runs this file on an old version."""

import socket
from unittest import mock

import pytest
import torch

import mobula
from mobula import train
from mobula._library_api.torch_store import listening_on
from mobula.train.torch import TorchTrainer, prepare_model
from mobula.util import collective
from mobula.util.collective import _nccl


@pytest.fixture(scope="module")
def node(binary):
    with mobula.init(num_cpus=2):
        yield


@pytest.mark.parametrize(
    ("version", "avoids_libuv"),
    [("2.3.1", False), ("2.4.0a0+git", True), ("2.7.1+cpu", True), ("2.8.0", False), ("2.16.0", False)],
)
def test_libuv_is_avoided_where_it_takes_no_socket(monkeypatch, version, avoids_libuv):
    monkeypatch.setattr(torch, "__version__", version)
    assert ("use_libuv" in listening_on(3)) == avoids_libuv


def test_the_store_of_nccl_starts():
    store = _nccl.Communicators._serve(
        mock.Mock(_torch=torch.distributed, _timeout=torch.distributed.default_pg_timeout)
    )
    socket.create_connection((store.host, store.port)).close()


@pytest.mark.long
def test_a_training_averages_its_gradients(node, tmp_path):
    def loop():
        model = prepare_model(torch.nn.Linear(1, 1, bias=False))
        model(torch.tensor([2.0 * train.get_context().get_world_rank()])).backward()
        return next(model.parameters()).grad.item()

    trainer = TorchTrainer(
        loop, scaling_config=train.ScalingConfig(num_workers=2), run_config=train.RunConfig(storage_path=tmp_path)
    )
    assert trainer.fit().return_value == 1


@pytest.mark.long
def test_a_collective_sums_tensors(node):
    @mobula.remote
    class Rank:
        def total(self, rank):
            collective.init_collective_group(2, rank, "gloo")
            collective.allreduce(tensor := torch.ones(2))
            return tensor

    ranks = [Rank.remote() for _ in range(2)]
    assert [
        tensor.tolist() for tensor in mobula.get([actor.total.remote(rank) for rank, actor in enumerate(ranks)])
    ] == [[2, 2]] * 2
