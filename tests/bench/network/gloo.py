"""An actor whose collective operations are those of torch.distributed with gloo."""

from __future__ import annotations

import os
from typing import Any

from mobula._network_bench.peer import Peer

_FIRST_RANK = "tcp://10.77.0.2:29500"


class GlooPeer(Peer):
    """Keeps its first group, because all groups of a run have the same ranks. gloo never encrypts."""

    def join(self, group: str, size: int, rank: int, encrypt: bool) -> None:
        import torch
        import torch.distributed

        os.environ["GLOO_SOCKET_IFNAME"] = "eth0"
        self._torch = torch
        if not torch.distributed.is_initialized():
            torch.distributed.init_process_group("gloo", init_method=_FIRST_RANK, rank=rank, world_size=size)

    def leave(self) -> None:
        pass

    def _allreduce(self, array: Any) -> None:
        self._torch.distributed.all_reduce(self._torch.from_numpy(array))

    def _broadcast(self, array: Any) -> None:
        self._torch.distributed.broadcast(self._torch.from_numpy(array), 0)

    def _barrier(self) -> None:
        self._torch.distributed.barrier()
