"""The collective operations, and the functions that create and destroy groups. ``_group``, ``_ring`` and ``_tcp`` move the arrays."""

from __future__ import annotations

from typing import Any

import mobula
from mobula.util.collective import _ring
from mobula.util.collective._group import Group, Hub, form
from mobula.util.collective._tcp import Connector
from mobula.util.collective.types import Backend, ReduceOp

__all__ = [
    "allgather", "allreduce", "barrier", "broadcast", "create_collective_group", "destroy_collective_group", "get_collective_group_size",
    "get_rank", "gloo_available", "init_collective_group", "is_backend_available", "is_group_initialized", "nccl_available", "recv",
    "reduce", "reducescatter", "send",
]  # fmt: skip

_NAMESPACE = "mobula-collective"
_TIMEOUT_MS = 120_000


_groups: dict[str, Group] = {}  # the groups that this process is in
_connectors: dict[str, Connector] = {}  # their TCP connections


def gloo_available() -> bool:
    """Returns True, because collectives on the CPU are always available."""
    return True


def nccl_available() -> bool:
    """Returns False, because Mobula has no collectives on GPUs."""
    return False


def is_backend_available(backend: str) -> bool:
    """Reports whether a backend of that name can be used."""
    try:
        Backend(backend)
    except (RuntimeError, ValueError):
        return False
    return True


def _hub(group_name: str, world_size: int, rank_of: dict[str, int], timeout_ms: int, encrypt: bool) -> Any:
    if timeout_ms <= 0:
        raise ValueError(f"the timeout must be above 0 milliseconds, not {timeout_ms}")
    options: dict[str, Any] = {
        "name": group_name,
        "namespace": _NAMESPACE,
        "get_if_exists": True,
        "num_cpus": 0,
        "max_concurrency": 4 * world_size + 16,
    }
    return mobula.remote(Hub).options(**options).remote(world_size, rank_of, timeout_ms / 1000, encrypt)


def _enter(group: Group) -> Group:
    _groups[group.name], _connectors[group.name] = group, Connector(group)
    return group


def _check_size(world_size: int) -> None:
    if world_size <= 0:
        raise ValueError(f"a group needs at least one rank, not {world_size}")


def init_collective_group(
    world_size: int, rank: int, backend: str = Backend.GLOO, group_name: str = "default", gloo_timeout: int = _TIMEOUT_MS, *, encrypt: bool = True
) -> None:
    """Joins a group as one of its ranks. Every rank must call this function.

    ``gloo_timeout`` is how long a rank waits for the other ranks in an operation, in milliseconds. The value of the first rank to join applies. If
    all ranks pass ``encrypt=False``, large allreduces and broadcasts use plain TCP between machines, as gloo does, which is faster.

    Raises ``ValueError`` if the rank is out of range, and ``RuntimeError`` if this process is already in a group with that name.
    """
    Backend(backend)
    if not group_name:
        raise ValueError("the group needs a name")
    _check_size(world_size)
    if not 0 <= rank < world_size:
        raise ValueError(f"rank {rank} is not between 0 and {world_size - 1}")
    if group_name in _groups:
        raise RuntimeError(f"this process is already in the group {group_name!r}")
    hub = _hub(group_name, world_size, {}, gloo_timeout, encrypt)
    size, timeout, _, _ = mobula.get(hub.join.remote(None))
    if size != world_size:
        raise ValueError(f"group {group_name!r} has {size} ranks, not {world_size}")
    _enter(Group(group_name, hub, world_size, rank, timeout, encrypt))


_declared: dict[str, Any] = {}  # hubs of groups that this process declared: the handle keeps the hub alive


def create_collective_group(
    actors: list[Any],
    world_size: int,
    ranks: list[int],
    backend: str = Backend.GLOO,
    group_name: str = "default",
    gloo_timeout: int = _TIMEOUT_MS,
    *,
    encrypt: bool = True,
) -> None:
    """Declares a group of actors, for example in the driver.

    Each actor joins with its first operation. See ``init_collective_group`` for the options.
    """
    Backend(backend)
    _check_size(world_size)
    if len(actors) != len(ranks) or len(actors) != world_size:
        raise ValueError(f"{len(actors)} actors, {len(ranks)} ranks and a group of {world_size} do not fit together")
    if sorted(ranks) != list(range(world_size)):
        raise ValueError(f"ranks must be a permutation of 0 to {world_size - 1}, not {ranks}")
    if group_name in _declared:
        raise RuntimeError(f"group {group_name!r} is already declared")
    rank_of = {actor._actor_id.hex(): rank for actor, rank in zip(actors, ranks, strict=True)}
    hub = _hub(group_name, world_size, rank_of, gloo_timeout, encrypt)
    mobula.get(hub.join.remote(None))
    _declared[group_name] = hub


def _group(group_name: str) -> Group:
    """Returns the group of that name, joining one that was declared for this actor."""
    group = _groups.get(group_name)
    if group is not None:
        return group
    actor_id = mobula.get_runtime_context().get_actor_id()
    if actor_id is not None:
        try:
            hub = mobula.get_actor(group_name, namespace=_NAMESPACE)
        except ValueError:
            hub = None
        if hub is not None:
            size, timeout, encrypt, rank = mobula.get(hub.join.remote(actor_id))
            if rank is not None:
                return _enter(Group(group_name, hub, size, rank, timeout, encrypt))
    raise RuntimeError(f"this process is not in a group {group_name!r}: call init_collective_group first")


def is_group_initialized(group_name: str = "default") -> bool:
    """Reports whether this process is in the group."""
    return group_name in _groups


def destroy_collective_group(group_name: str = "default") -> None:
    """Leaves a group, or releases a group that this process declared. The group's actor stops when no process uses the group."""
    if _groups.pop(group_name, None) is not None:
        _connectors.pop(group_name).close()
    _declared.pop(group_name, None)


def get_rank(group_name: str = "default") -> int:
    """Returns this process's rank, or -1 if it is not in the group."""
    try:
        return _group(group_name).rank
    except RuntimeError:
        return -1


def get_collective_group_size(group_name: str = "default") -> int:
    """Returns the number of ranks, or -1 if this process is not in the group."""
    try:
        return _group(group_name).world_size
    except RuntimeError:
        return -1


def _array(tensor: Any) -> Any:
    """Returns the numpy array that shares a tensor's memory."""
    import numpy as np

    if isinstance(tensor, np.ndarray):
        return tensor
    if type(tensor).__module__.split(".")[0] == "torch":
        if tensor.device.type != "cpu":
            raise ValueError("this version of Mobula has collectives on the CPU only: move the tensor with .cpu()")
        return tensor.detach().numpy()
    raise ValueError(f"a tensor must be a numpy array or a torch tensor, not a {type(tensor).__name__}")


def _target(tensor: Any) -> Any:
    """Returns the array of a tensor into which a result is written."""
    array = _array(tensor)
    if not array.flags.writeable:
        raise ValueError("the array is read-only, as arguments and results of tasks are: pass a copy")
    return array


def _alike(arrays: list[Any], like: Any, group: Group) -> list[Any]:
    if len(arrays) != group.world_size:
        raise RuntimeError(f"the list has {len(arrays)} tensors, but the group has {group.world_size} ranks")
    for array in arrays:
        if form(array) != form(like):
            raise ValueError(f"the list has an array of {form(array)}, the tensor is of {form(like)}: they must be the same")
    return arrays


def allreduce(tensor: Any, group_name: str = "default", op: ReduceOp = ReduceOp.SUM) -> None:
    """Reduces the tensors of all ranks with ``op``, in place. Every rank gets a bitwise identical result."""
    group, array = _group(group_name), _target(tensor)
    group.begin(f"allreduce with {op.name}", array)
    _ring.allreduce(group, _connectors[group_name], array, op)


def reduce(tensor: Any, dst_rank: int = 0, group_name: str = "default", op: ReduceOp = ReduceOp.SUM) -> None:
    """Reduces the tensors of all ranks with ``op``, and writes the result into the tensor of ``dst_rank``."""
    group = _group(group_name)
    group.check_peer(dst_rank, "dst_rank")
    array = _target(tensor) if group.rank == dst_rank else _array(tensor).copy()
    group.begin(f"reduce to {dst_rank} with {op.name}", array)
    _ring.reduce(group, array, op, wanted=group.rank == dst_rank)


def broadcast(tensor: Any, src_rank: int = 0, group_name: str = "default") -> None:
    """Copies the tensor of ``src_rank`` into the tensor of every other rank."""
    group = _group(group_name)
    group.check_peer(src_rank, "src_rank")
    array = _array(tensor) if group.rank == src_rank else _target(tensor)
    group.begin(f"broadcast from {src_rank}", array)
    _ring.broadcast(group, _connectors[group_name], array, src_rank)


def allgather(tensor_list: list[Any], tensor: Any, group_name: str = "default") -> None:
    """Writes the tensors of all ranks to the list, in the order of ranks."""
    group, array = _group(group_name), _array(tensor)
    targets = _alike([_target(t) for t in tensor_list], array, group)
    group.begin("allgather", array)
    targets[group.rank][...] = array
    _ring.allgather(group, targets)


def reducescatter(tensor: Any, tensor_list: list[Any], group_name: str = "default", op: ReduceOp = ReduceOp.SUM) -> None:
    """Reduces the lists of all ranks element by element with ``op``, and writes element r of the result into the tensor of rank r."""
    group, array = _group(group_name), _target(tensor)
    sources = _alike([_array(t) for t in tensor_list], array, group)
    group.begin(f"reducescatter with {op.name}", array)
    _ring.reducescatter(group, array, sources, op)


def barrier(group_name: str = "default") -> None:
    """Waits until all ranks have called it."""
    group = _group(group_name)
    group.begin("barrier", None)
    group.exchange(None, [])


def send(tensor: Any, dst_rank: int, group_name: str = "default") -> None:
    """Sends the tensor to another rank. You may modify the tensor as soon as the call returns."""
    group, array = _group(group_name), _array(tensor)
    group.check_peer(dst_rank, "dst_rank")
    if dst_rank == group.rank:
        raise RuntimeError(f"rank {dst_rank} cannot send to itself")
    group.send(array, dst_rank)


def recv(tensor: Any, src_rank: int, group_name: str = "default") -> None:
    """Receives the next tensor from ``src_rank`` into this tensor."""
    import numpy as np

    group, array = _group(group_name), _array(tensor)
    group.check_peer(src_rank, "src_rank")
    if src_rank == group.rank:
        raise RuntimeError(f"rank {src_rank} cannot receive from itself")
    source = group.receive(src_rank)
    if form(source) != form(array):
        raise ValueError(f"rank {src_rank} has an array of {form(source)}, but this rank has one of {form(array)}: they must be the same")
    np.copyto(array, source)
