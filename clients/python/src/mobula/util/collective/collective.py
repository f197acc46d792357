"""The collective operations, and the functions that create and destroy groups.

``_cpu`` and ``_nccl`` move the arrays.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from typing import Any, NamedTuple

import mobula
from mobula._library_api.helper_actors import create_helper
from mobula._session.address import get_node_ip_address
from mobula.util.collective import _nccl
from mobula.util.collective._arrays import writable
from mobula.util.collective._cpu import CPUCollectives
from mobula.util.collective._group import Group, Hub, form, refusal
from mobula.util.collective._nccl import Communicators, as_tensor, is_on_gpu
from mobula.util.collective.types import Backend, ReduceOp

__all__ = [
    "allgather", "allreduce", "barrier", "broadcast", "create_collective_group", "destroy_collective_group",
    "get_address_and_port", "get_collective_group_size", "get_rank", "gloo_available", "init_collective_group",
    "is_backend_available", "is_group_initialized", "nccl_available", "recv", "reduce", "reducescatter", "send",
    "synchronize",
]  # fmt: skip

_NAMESPACE = "mobula-collective"
_TIMEOUT_MS = 120_000
# Torch stops the process after this time, and a rank may wait while another rank loads a model.
_NCCL_TIMEOUT_MS = 1_800_000


_groups: dict[str, Group] = {}  # the groups that this process is in
_cpus: dict[str, CPUCollectives] = {}  # their operations on the CPU
_communicators: dict[str, Communicators] = {}  # of the groups that have been given a tensor on a GPU


def gloo_available() -> bool:
    """Returns True, because collectives on the CPU are always available."""
    return True


def nccl_available() -> bool:
    """Reports whether torch is installed and was built with NCCL. It does not look for a GPU."""
    return is_backend_available(Backend.NCCL)


def is_backend_available(backend: str) -> bool:
    """Reports whether a backend of that name can be used."""
    try:
        if str(Backend(backend)) == Backend.NCCL:
            _nccl.distributed()
    except (RuntimeError, ValueError):
        return False
    return True


def get_address_and_port() -> tuple[str, int]:
    """Returns the address of this node, and a port that is free at the moment."""
    host = get_node_ip_address()
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.bind(("", 0))  # The caller may listen on all addresses.
        return host, probe.getsockname()[1]


class _Settings(NamedTuple):
    timeout: float  # seconds
    encrypt: bool
    allows_nccl: bool
    needs_nccl: bool


def _settings(backend: str | None, timeout_ms: int | None, encrypt: bool | None) -> _Settings:
    """Checks the options of a group, and fills in their defaults."""
    nccl = backend is not None and str(Backend(backend)) == Backend.NCCL
    if nccl and encrypt:
        raise ValueError("NCCL's connections are not encrypted: leave out encrypt=True, or use the backend 'gloo'")
    if timeout_ms is None:
        timeout_ms = _NCCL_TIMEOUT_MS if nccl else _TIMEOUT_MS
    if timeout_ms <= 0:
        raise ValueError(f"the timeout must be above 0 milliseconds, not {timeout_ms}")
    return _Settings(timeout_ms / 1000, encrypt is None or encrypt, nccl or (backend is None and not encrypt), nccl)


def _hub(group_name: str, world_size: int, rank_of: dict[str, int], settings: _Settings) -> Any:
    options: dict[str, Any] = {
        "name": group_name,
        "namespace": _NAMESPACE,
        "get_if_exists": True,
        "max_concurrency": 4 * world_size + 16,
    }
    return create_helper(Hub, options, world_size, rank_of, settings.timeout, settings.encrypt, settings.allows_nccl)


def _enter(group: Group) -> Group:
    _groups[group.name], _cpus[group.name] = group, CPUCollectives(group)
    return group


def _check_size(world_size: int) -> None:
    if world_size <= 0:
        raise ValueError(f"a group needs at least one rank, not {world_size}")


def init_collective_group(
    world_size: int,
    rank: int,
    backend: str | None = None,
    group_name: str = "default",
    gloo_timeout: int | None = None,
    *,
    encrypt: bool | None = None,
) -> None:
    """Joins a group as one of its ranks. Every rank must call this function.

    ``gloo_timeout`` is how long a rank waits for the other ranks in an operation, in milliseconds. The value of the
    first rank to join applies. If all ranks pass ``encrypt=False``, they use plain TCP between machines instead of TLS,
    as gloo does. That needs less CPU time.

    With the backend "nccl", or with neither a backend nor ``encrypt=True``, the group also takes tensors on GPUs. They
    travel unencrypted. The default timeout is 30 minutes with "nccl", and otherwise two minutes.

    Raises ``ValueError`` if the rank is out of range, and ``RuntimeError`` if this process is already in a group with
    that name, or if the backend is "nccl" and there is no torch with NCCL.
    """
    settings = _settings(backend, gloo_timeout, encrypt)
    if not group_name:
        raise ValueError("the group needs a name")
    _check_size(world_size)
    if not 0 <= rank < world_size:
        raise ValueError(f"rank {rank} is not between 0 and {world_size - 1}")
    if group_name in _groups:
        raise RuntimeError(f"this process is already in the group {group_name!r}")
    if settings.needs_nccl:
        _nccl.distributed()
    hub = _hub(group_name, world_size, {}, settings)
    size, timeout, _, _ = mobula.get(hub.join.remote(None))
    if size != world_size:
        raise ValueError(f"group {group_name!r} has {size} ranks, not {world_size}")
    _enter(Group(group_name, hub, world_size, rank, timeout, settings.encrypt, settings.allows_nccl))


_declared: dict[str, Any] = {}  # hubs of groups that this process declared: the handle keeps the hub alive


def create_collective_group(
    actors: list[Any],
    world_size: int,
    ranks: list[int],
    backend: str | None = None,
    group_name: str = "default",
    gloo_timeout: int | None = None,
    *,
    encrypt: bool | None = None,
) -> None:
    """Declares a group of actors, for example in the driver.

    Each actor joins with its first operation. See ``init_collective_group`` for the options.
    """
    settings = _settings(backend, gloo_timeout, encrypt)
    _check_size(world_size)
    if len(actors) != len(ranks) or len(actors) != world_size:
        raise ValueError(f"{len(actors)} actors, {len(ranks)} ranks and a group of {world_size} do not fit together")
    if sorted(ranks) != list(range(world_size)):
        raise ValueError(f"ranks must be a permutation of 0 to {world_size - 1}, not {ranks}")
    if group_name in _declared:
        raise RuntimeError(f"group {group_name!r} is already declared")
    rank_of = {actor._actor_id.hex(): rank for actor, rank in zip(actors, ranks, strict=True)}
    hub = _hub(group_name, world_size, rank_of, settings)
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
    """Leaves a group, or releases a group that this process declared.

    The group's actor stops when no process uses the group.
    """
    if _groups.pop(group_name, None) is not None:
        _cpus.pop(group_name).close()
    _declared.pop(group_name, None)
    if group_name in _communicators:
        _communicators.pop(group_name).close()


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


def _gpus(group: Group) -> Communicators:
    """Returns the communicators for a group's tensors on GPUs."""
    if group.name not in _communicators:
        if not group.allows_nccl():
            raise ValueError(
                f"group {group.name!r} works on the CPU only: create it with the backend 'nccl', "
                "or move the tensor with .cpu()"
            )
        _communicators[group.name] = Communicators(group)
    return _communicators[group.name]


def _is_bfloat16(tensor: Any) -> bool:
    return str(tensor.dtype) == "torch.bfloat16"


def _array(tensor: Any) -> Any:
    """Returns the numpy array that shares a tensor's memory.

    NumPy has no bfloat16, so such a tensor is copied to float32.
    """
    import numpy as np

    if isinstance(tensor, np.ndarray):
        return tensor
    if type(tensor).__module__.split(".")[0] == "torch":
        if tensor.device.type != "cpu":
            raise ValueError(
                f"the tensors of one call must all be on a GPU, or all on the CPU, but one is on {tensor.device}"
            )
        return (tensor.float() if _is_bfloat16(tensor) else tensor).detach().numpy()
    raise ValueError(f"a tensor must be a numpy array or a torch tensor, not a {type(tensor).__name__}")


@contextlib.contextmanager
def _target(tensor: Any) -> Iterator[Any]:
    """Yields the array of a tensor into which a result is written."""
    array = writable(_array(tensor))
    yield array
    if _is_bfloat16(tensor):
        tensor.detach().copy_(tensor.new_tensor(array))


@contextlib.contextmanager
def _operation(name: str, group_name: str, tensor: Any) -> Iterator[Group]:
    """Yields the group for an operation. If this rank's call is refused, the call fails on the other ranks too."""
    group = _group(group_name)
    before = group.operations
    try:
        yield group
    except Exception as error:
        # Ranks that use a connected communicator do not meet at the hub, so they could not be told.
        uses_nccl = is_on_gpu(tensor) and group_name in _communicators and _communicators[group_name].is_connected
        if group.operations == before and not uses_nccl:
            _cpus[group_name].close()  # The other ranks then meet at the hub.
            group.refuse(name, error)
        raise


def _alike(arrays: list[Any], like: Any, group: Group) -> list[Any]:
    if len(arrays) != group.world_size:
        raise RuntimeError(f"the list has {len(arrays)} tensors, but the group has {group.world_size} ranks")
    for array in arrays:
        if form(array) != form(like):
            raise ValueError(
                f"the list has an array of {form(array)}, the tensor is of {form(like)}: they must be the same"
            )
    return arrays


def allreduce(tensor: Any, group_name: str = "default", op: ReduceOp = ReduceOp.SUM) -> None:
    """Reduces the tensors of all ranks with ``op``, in place. Every rank gets a bitwise identical result."""
    with _operation("allreduce", group_name, tensor) as group:
        if is_on_gpu(tensor):
            _gpus(group).allreduce(as_tensor(tensor), op)
            return
        with _target(tensor) as array:
            _cpus[group_name].allreduce(array, op)


def reduce(tensor: Any, dst_rank: int = 0, group_name: str = "default", op: ReduceOp = ReduceOp.SUM) -> None:
    """Reduces the tensors of all ranks with ``op``, and writes the result into the tensor of ``dst_rank``."""
    with _operation("reduce", group_name, tensor) as group:
        group.check_peer(dst_rank, "dst_rank")
        if is_on_gpu(tensor):
            _gpus(group).reduce(as_tensor(tensor), dst_rank, op)
            return
        with _target(tensor) if group.rank == dst_rank else contextlib.nullcontext(_array(tensor).copy()) as array:
            _cpus[group_name].reduce(array, dst_rank, op)


def broadcast(tensor: Any, src_rank: int = 0, group_name: str = "default") -> None:
    """Copies the tensor of ``src_rank`` into the tensor of every other rank."""
    with _operation("broadcast", group_name, tensor) as group:
        group.check_peer(src_rank, "src_rank")
        if is_on_gpu(tensor):
            _gpus(group).broadcast(as_tensor(tensor), src_rank)
            return
        with contextlib.nullcontext(_array(tensor)) if group.rank == src_rank else _target(tensor) as array:
            _cpus[group_name].broadcast(array, src_rank)


def allgather(tensor_list: list[Any], tensor: Any, group_name: str = "default") -> None:
    """Writes the tensors of all ranks to the list, in the order of ranks."""
    with _operation("allgather", group_name, tensor) as group:
        if is_on_gpu(tensor):
            gpus = _gpus(group)
            own = as_tensor(tensor)
            gpus.allgather(_alike([as_tensor(t) for t in tensor_list], own, group), own)
            return
        array = _array(tensor)
        with contextlib.ExitStack() as stack:
            targets = _alike([stack.enter_context(_target(t)) for t in tensor_list], array, group)
            targets[group.rank][...] = array
            _cpus[group_name].allgather(targets)


def reducescatter(
    tensor: Any, tensor_list: list[Any], group_name: str = "default", op: ReduceOp = ReduceOp.SUM
) -> None:
    """Reduces the lists of all ranks element by element with ``op``.

    It writes element r of the result into the tensor of rank r.
    """
    with _operation("reducescatter", group_name, tensor) as group:
        if is_on_gpu(tensor):
            gpus = _gpus(group)
            own = as_tensor(tensor)
            gpus.reducescatter(own, _alike([as_tensor(t) for t in tensor_list], own, group), op)
            return
        with _target(tensor) as array:
            sources = _alike([_array(t) for t in tensor_list], array, group)
            _cpus[group_name].reducescatter(array, sources, op)


def barrier(group_name: str = "default") -> None:
    """Waits until all ranks have called it, and have finished their operations on GPUs."""
    group = _group(group_name)
    if group_name in _communicators:
        _communicators[group_name].synchronize()
    _cpus[group.name].barrier()


def synchronize(gpu_id: int) -> None:
    """Waits until a GPU has finished its queued work. ``gpu_id`` counts the GPUs that this process sees."""
    import torch

    torch.cuda.synchronize(gpu_id)


def send(tensor: Any, dst_rank: int, group_name: str = "default") -> None:
    """Sends the tensor to another rank. You may modify the tensor as soon as the call returns."""
    group = _group(group_name)
    group.check_peer(dst_rank, "dst_rank")
    if dst_rank == group.rank:
        raise RuntimeError(f"rank {dst_rank} cannot send to itself")
    if is_on_gpu(tensor):
        _gpus(group).send(as_tensor(tensor), dst_rank)
        return
    try:
        array = _array(tensor)
    except Exception as error:
        group.send(ValueError(refusal(group.rank, "send", error)), dst_rank)
        raise
    group.send(array, dst_rank)


def recv(tensor: Any, src_rank: int, group_name: str = "default") -> None:
    """Receives the next tensor from ``src_rank`` into this tensor."""
    import numpy as np

    group = _group(group_name)
    group.check_peer(src_rank, "src_rank")
    if src_rank == group.rank:
        raise RuntimeError(f"rank {src_rank} cannot receive from itself")
    if is_on_gpu(tensor):
        _gpus(group).receive(as_tensor(tensor), src_rank)
        return
    with _target(tensor) as array:
        source = group.receive(src_rank)
        if isinstance(source, Exception):
            raise source
        if form(source) != form(array):
            raise ValueError(
                f"rank {src_rank} has an array of {form(source)}, but this rank has one of {form(array)}: "
                "they must be the same"
            )
        np.copyto(array, source)
