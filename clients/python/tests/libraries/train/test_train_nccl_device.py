"""NCCL's group must be bound to the device on which its rank computes."""

import types

import pytest

from mobula.train.torch._trainer import _binding

pytestmark = pytest.mark.long  # for the import of torch


@pytest.mark.parametrize(("local_rank", "index"), [(0, 0), (1, 1), (1, 2), (3, 1)])
def test_torch_chooses_the_device_of_the_rank(monkeypatch, local_rank, index):
    import torch

    monkeypatch.setenv("LOCAL_RANK", str(local_rank))
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 4)
    device = torch.device("cuda", index)
    group = types.SimpleNamespace(bound_device_id=_binding("nccl", device).get("device_id"))
    options = types.SimpleNamespace(enable_reconfigure=False, process_group=group)
    assert torch.distributed.distributed_c10d._nccl2_device(options) == device
    assert _binding("gloo", device) == {}
