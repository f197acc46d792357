"""Collectives on GPUs, as calls of the NCCL backend of torch.distributed.

Each communicator is a backend object with a store of its own. It is not registered with torch, so the program may
create and destroy torch's default process group at any time, with other ranks. ``send`` and ``recv`` use a communicator
for each pair, because other ranks take no part in them.
"""

from __future__ import annotations

import datetime
import socket
from typing import Any

from mobula._library_api.torch_store import listening_on
from mobula._session.address import advertised_host
from mobula.util.collective._group import Group, collect
from mobula.util.collective.types import ReduceOp

DEVICE_TYPE = "cuda"
"""The type of the torch devices whose tensors go through NCCL. It includes AMD's GPUs."""


def distributed() -> Any:
    """Returns torch.distributed without starting CUDA. Raises RuntimeError if it is missing or has no NCCL."""
    try:
        import torch.distributed
    except ImportError as e:
        raise RuntimeError(f"the backend 'nccl' needs torch, which cannot be imported: {e}") from e
    if not (torch.distributed.is_available() and torch.distributed.is_nccl_available()):
        raise RuntimeError(
            f"torch {torch.__version__} was built without NCCL: install a build for CUDA or ROCm, "
            "or use the backend 'gloo'"
        )
    return torch.distributed


def is_on_gpu(tensor: Any) -> bool:
    """Reports whether a value is a torch tensor on a GPU, or a CUDA array of another library such as CuPy."""
    return getattr(getattr(tensor, "device", None), "type", None) == DEVICE_TYPE or hasattr(
        tensor, "__cuda_array_interface__"
    )


def as_tensor(value: Any) -> Any:
    """Returns the torch tensor that shares the memory of an array on a GPU."""
    import torch

    if not is_on_gpu(value):
        raise ValueError("the tensors of one call must all be on a GPU, or all on the CPU")
    tensor = value.detach() if isinstance(value, torch.Tensor) else torch.from_dlpack(value)
    if not tensor.is_contiguous():
        raise ValueError("a tensor on a GPU must be contiguous: pass the result of .contiguous()")
    return tensor


def _listen(host: str) -> socket.socket:
    """Returns a socket that listens on a free port of one address."""
    return socket.create_server(
        (host, 0), family=socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0][0], backlog=socket.SOMAXCONN
    )


class Communicators:
    """A rank's communicators in one group.

    Each is connected by its first operation. All tensors come from `as_tensor`.
    """

    def __init__(self, group: Group) -> None:
        self._group = group
        self._torch = distributed()
        self._timeout = datetime.timedelta(seconds=group.timeout)
        self._whole: Any = None
        self._pairs: dict[int, Any] = {}  # by the other rank
        self._devices: set[Any] = set()

    @property
    def is_connected(self) -> bool:
        """Whether the communicator of all ranks exists."""
        return self._whole is not None

    def allreduce(self, tensor: Any, op: ReduceOp) -> None:
        self._all(f"allreduce with {op.name}", tensor).allreduce(
            [tensor], self._reducing(self._torch.AllreduceOptions(), op)
        ).wait()

    def reduce(self, tensor: Any, target: int, op: ReduceOp) -> None:
        options = self._reducing(self._torch.ReduceOptions(), op)
        options.rootRank = target
        self._all(f"reduce to {target} with {op.name}", tensor).reduce([tensor], options).wait()

    def broadcast(self, tensor: Any, source: int) -> None:
        options = self._torch.BroadcastOptions()
        options.rootRank = source
        self._all(f"broadcast from {source}", tensor).broadcast([tensor], options).wait()

    def allgather(self, targets: list[Any], tensor: Any) -> None:
        self._all("allgather", tensor).allgather([targets], [tensor]).wait()

    def reducescatter(self, tensor: Any, sources: list[Any], op: ReduceOp) -> None:
        options = self._reducing(self._torch.ReduceScatterOptions(), op)
        self._all(f"reducescatter with {op.name}", tensor).reduce_scatter([tensor], [sources], options).wait()

    def send(self, tensor: Any, target: int) -> None:
        self._pair(target, tensor).send([tensor], int(target > self._group.rank), 0).wait()

    def receive(self, tensor: Any, source: int) -> None:
        self._pair(source, tensor).recv([tensor], int(source > self._group.rank), 0).wait()

    def synchronize(self) -> None:
        """Waits until the devices have finished all operations.

        An operation returns when it is queued on its device's current stream.
        """
        import torch

        for device in self._devices:
            getattr(torch, device.type).synchronize(device)

    def close(self) -> None:
        """Frees the communicators. All ranks use the same order, because NCCL may wait for the other ranks."""
        for backend in (self._whole, *(self._pairs[peer] for peer in sorted(self._pairs))):
            if hasattr(backend, "shutdown"):  # Older versions of torch free a communicator together with its object.
                backend.shutdown()

    def _reducing(self, options: Any, op: ReduceOp) -> Any:
        options.reduceOp = getattr(self._torch.ReduceOp, op.name)
        return options

    def _all(self, operation: str, tensor: Any) -> Any:
        """Returns the communicator of all ranks."""
        group = self._group
        self._devices.add(tensor.device)
        if self._whole is None:
            group.begin(f"{operation} on a GPU", tensor)
            store = self._serve() if group.rank == 0 else None
            address = collect(group.offer(None if store is None else (store.host, store.port))).offers[0]
            self._whole = self._open(
                self._dial(address) if store is None else store, group.rank, group.world_size, tensor.device
            )
        return self._whole

    def _pair(self, peer: int, tensor: Any) -> Any:
        """Returns the communicator with one other rank. In it, the lower of the two ranks is 0."""
        self._devices.add(tensor.device)
        if peer not in self._pairs:
            store = self._serve() if self._group.rank < peer else None
            address = self._group.greet(peer, None if store is None else (store.host, store.port))
            self._pairs[peer] = self._open(
                self._dial(address) if store is None else store, int(store is None), 2, tensor.device
            )
        return self._pairs[peer]

    def _serve(self) -> Any:
        """Starts a store. Torch's own socket would listen on all interfaces."""
        host = advertised_host() or "127.0.0.1"
        listener = _listen(host)
        port = listener.getsockname()[1]
        return self._torch.TCPStore(
            host, port, is_master=True, timeout=self._timeout, wait_for_workers=False, **listening_on(listener.detach())
        )

    def _dial(self, address: tuple[str, int]) -> Any:
        return self._torch.TCPStore(*address, is_master=False, timeout=self._timeout)

    def _open(self, store: Any, rank: int, size: int, device: Any) -> Any:
        """Creates a backend object as torch itself does. Only torch's newer implementation takes the device."""
        backend = self._torch.ProcessGroupNCCL
        options = backend.Options()
        options._timeout = self._timeout
        if backend.__name__ == "ProcessGroupNCCL2":
            return backend(store, rank, size, options, device)
        return backend(store, rank, size, options)
