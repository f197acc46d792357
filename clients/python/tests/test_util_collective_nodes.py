"""Collectives of three ranks on two nodes, against NumPy, at the sizes where the way of an array changes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest

import mobula
from mobula.cluster_utils import Cluster
from mobula.util import collective
from mobula.util.collective._group import INLINE_BYTES
from mobula.util.collective._ring import PIECE_BYTES


@mobula.remote
class Member:
    def check(self, length: int, stride: int) -> None:
        rank = collective.get_rank()

        def array(factor: int) -> Any:
            made = np.zeros(length * stride, np.int64)[::stride]
            made[:] = np.arange(1, length + 1) * factor
            return made

        own = 10**rank
        collective.allreduce(summed := array(own))
        assert np.array_equal(summed, array(111))
        collective.reduce(reduced := array(own), 1, op=collective.ReduceOp.MAX)
        assert np.array_equal(reduced, array(100 if rank == 1 else own))
        collective.broadcast(sent := array(own), 2)
        assert np.array_equal(sent, array(100))
        parts = [array(own * (i + 1)) for i in range(3)]
        for target in (sent, parts[rank]):
            collective.reducescatter(target, parts)
            assert np.array_equal(target, array(111 * (rank + 1)))
        collective.allgather(parts, array(own))
        assert all(np.array_equal(part, array(10**i)) for i, part in enumerate(parts))


@pytest.fixture(scope="module")
def members(binary: str) -> Iterator[list[Any]]:
    cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 2, "resources": {"here": 2}})
    try:
        cluster.add_node(num_cpus=1, resources={"there": 1})
        cluster.connect()
        actors = [Member.options(resources={where: 1}).remote() for where in ("here", "there", "here")]
        collective.create_collective_group(actors, 3, [0, 1, 2])
        yield actors
    finally:
        collective.destroy_collective_group()
        mobula.shutdown()
        cluster.shutdown()


@pytest.mark.parametrize(("size", "stride"), [(0, 1), (INLINE_BYTES, 2), (INLINE_BYTES + 8, 1), (3 * INLINE_BYTES + 8, 2), (3 * PIECE_BYTES + 8, 1)])
def test_every_collective_agrees_with_numpy(members: list[Any], size: int, stride: int) -> None:
    mobula.get([member.check.remote(size // 8, stride) for member in members], timeout=100)
