"""The core with torch, which only the environment of the libraries has."""

import pytest
import torch

import mobula
from mobula.util import collective

pytestmark = pytest.mark.usefixtures("node")


@pytest.mark.parametrize("length", [1000, 1_000_000], ids=["inline", "in shared memory"])
def test_a_tensor_can_be_changed_without_changing_the_stored_value(length):
    tensor = torch.arange(float(length))
    ref = mobula.put({"t": tensor})
    assert mobula.get(ref)["t"].add_(1).equal(tensor + 1)
    assert mobula.get(ref)["t"].equal(tensor)


def test_torch_tensors_are_combined_in_place():
    @mobula.remote(num_cpus=0)
    class TorchRank:
        def run(self, rank):
            collective.init_collective_group(2, rank, "gloo", "torch")
            tensor = torch.full((3,), float(rank + 1))
            collective.allreduce(tensor, "torch")
            return tensor.numpy()

    actors = [TorchRank.remote() for _ in range(2)]
    for result in mobula.get([a.run.remote(r) for r, a in enumerate(actors)]):
        assert result.tolist() == [3.0] * 3
