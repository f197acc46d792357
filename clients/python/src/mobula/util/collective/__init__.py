"""Collective communication between actors and tasks.

The operations are allreduce, broadcast, allgather, reducescatter, send, recv and barrier.

The arrays are NumPy arrays or torch tensors on the CPU, with the same shape and type on all ranks. Results are written
into the arrays that you pass, and a call returns when this rank has its result. All ranks of a group must make the same
calls in the same order. If a rank does not make its call in time, the other ranks raise a ``TimeoutError`` that names
it.

Tensors on GPUs go through the NCCL backend of torch.distributed. Such a call returns when it is queued on the current
CUDA stream.
"""

from mobula.util.collective.collective import (
    allgather,
    allreduce,
    barrier,
    broadcast,
    create_collective_group,
    destroy_collective_group,
    get_address_and_port,
    get_collective_group_size,
    get_rank,
    gloo_available,
    init_collective_group,
    is_backend_available,
    is_group_initialized,
    nccl_available,
    recv,
    reduce,
    reducescatter,
    send,
    synchronize,
)
from mobula.util.collective.types import Backend, ReduceOp

__all__ = [
    "Backend",
    "ReduceOp",
    "allgather",
    "allreduce",
    "barrier",
    "broadcast",
    "create_collective_group",
    "destroy_collective_group",
    "get_address_and_port",
    "get_collective_group_size",
    "get_rank",
    "gloo_available",
    "init_collective_group",
    "is_backend_available",
    "is_group_initialized",
    "nccl_available",
    "recv",
    "reduce",
    "reducescatter",
    "send",
    "synchronize",
]
