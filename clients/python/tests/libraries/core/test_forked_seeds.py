"""Workers that are forked from one process, which has loaded torch, draw different numbers."""

import torch

from mobula._worker.generators import reseed


def test_a_worker_does_not_inherit_the_state_of_torch():
    drawn = []
    for _ in range(2):
        torch.manual_seed(0)
        reseed()
        drawn.append(torch.rand(4).tolist())
    assert drawn[0] != drawn[1]
