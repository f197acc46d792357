"""Loaders, batches and checkpoints of torch, without workers."""

import collections
from types import SimpleNamespace

import pytest
import torch
from torch.utils import data

from mobula.air import Context, _session
from mobula.train.sgd.samples import ResNet18
from mobula.train.torch import TorchCheckpoint, _prepare, prepare_data_loader


def shares(**options):
    """Returns the loaders of two ranks over the numbers below ten."""
    loaders = []
    for rank in range(2):
        with _session.using(SimpleNamespace(context=Context(world_size=2, world_rank=rank))):
            loaders.append(prepare_data_loader(data.DataLoader(range(10), collate_fn=lambda batch: batch, **options)))
    return loaders


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"batch_size": 2, "drop_last": True}, [[[0, 2], [4, 6]], [[1, 3], [5, 7]]]),
        ({"batch_size": None}, [[0, 2, 4, 6, 8], [1, 3, 5, 7, 9]]),
        ({"batch_size": 2, "sampler": [7, 8, 9]}, [[[7, 9]], [[8, 7]]]),
        ({"batch_sampler": [[0], [1, 2], [3, 4, 5]]}, [[[0], [3, 4, 5]], [[1, 2], [0]]]),
        ({"batch_size": 9, "sampler": data.DistributedSampler(range(10), 5, 0, shuffle=False)}, [[[0, 5]], [[0, 5]]]),
    ],
)
def test_ranks_get_equal_shares_of_what_the_loader_gives(options, expected):
    loaders = shares(**options)
    assert [list(loader) for loader in loaders] == expected
    assert len(loaders[0]) == len(expected[0])


@pytest.mark.parametrize(
    ("options", "count"), [({"shuffle": True}, 10), ({"sampler": data.SubsetRandomSampler(range(8))}, 8)]
)
def test_shuffled_shares_cover_the_data_and_change_with_the_epoch(options, count):
    loaders = shares(batch_size=None, **options)
    orders = []
    for epoch in range(2):
        for loader in loaders:
            loader.sampler.set_epoch(epoch)
        orders.append([*loaders[0], *loaders[1]])
    assert sorted(orders[0]) == sorted(orders[1]) == list(range(count))
    assert orders[0] != orders[1]


def test_batches_are_moved_to_the_device(monkeypatch):
    monkeypatch.setattr(_prepare, "get_device", lambda: torch.device("meta"))
    Pair = collections.namedtuple("Pair", "x name")
    loader = prepare_data_loader(data.DataLoader([{"pair": Pair(torch.ones(1), "a")}]))
    (batch,) = loader
    assert (batch["pair"].x.device.type, list(batch["pair"].name), len(loader), loader.batch_size) == (
        "meta",
        ["a"],
        1,
        1,
    )


def test_a_checkpoint_gives_its_model_back():
    model = torch.nn.Linear(2, 1)
    assert torch.equal(TorchCheckpoint.from_model(model).get_model().weight, model.weight)
    assert torch.equal(
        TorchCheckpoint.from_state_dict(model.state_dict()).get_model(torch.nn.Linear(2, 1)).weight, model.weight
    )


def test_the_sample_network_has_the_usual_size():
    model = ResNet18({})
    assert sum(weights.numel() for weights in model.parameters()) == 11_173_962
    assert model(torch.zeros(2, 3, 32, 32)).shape == (2, 10)
