"""The direct connections of the collectives, and the algorithms on them. Each rank is a thread of this process."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any
from unittest import mock

import numpy as np
import pytest

from mobula.util.collective import ReduceOp, _connect, _cpu, _ring, _tls, _zerocopy
from mobula.util.collective._group import INLINE_BYTES, Group, Hub
from mobula.util.collective._link import Link, LinkError
from mobula.util.collective._mesh import Mesh
from mobula.util.collective._ring import Ring

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="it needs several loopback addresses, or vmsplice")


def in_threads(function: Callable[[int], Any], size: int) -> list[Any]:
    with futures.ThreadPoolExecutor(size) as threads:
        return list(threads.map(function, range(size)))


@contextlib.contextmanager
def connected(machines: list[int], *, encrypt: bool = False) -> Iterator[list[Mesh]]:
    """Yields the meshes of ranks that are on these machines."""
    size = len(machines)
    places = [_connect.Place(f"127.0.0.{machine + 1}", f"node {machine}", encrypt) for machine in machines]
    offers: list[Any] = [None] * size
    barrier = threading.Barrier(size, timeout=60)

    def share(rank: int, value: Any) -> list[Any]:
        offers[rank] = value
        barrier.wait()
        values = list(offers)
        barrier.wait()
        return values

    def connect(rank: int) -> Mesh | None:
        group = mock.Mock(rank=rank, world_size=size, timeout=240, share=functools.partial(share, rank))
        return _connect.connect(group, places)

    meshes = in_threads(connect, size)
    try:
        yield meshes
    finally:
        for mesh in meshes:
            mesh.close()


def check_random_operation(ranks: list[_cpu.CPUCollectives], random: np.random.Generator) -> None:
    """Compares the bytes of all ranks with those that NumPy computes in one thread."""
    size = len(ranks)
    operation = random.choice(["allreduce", "reduce", "broadcast", "allgather", "reducescatter"])
    dtype = np.dtype(random.choice(["bool", "uint8", "int16", ">i4", "float32", "float64", "complex128"]))
    edge = random.choice([0, INLINE_BYTES // size, INLINE_BYTES, _ring.PIECE_BYTES, _ring.PIECE_BYTES * size])
    length = max(0, edge // dtype.itemsize + random.integers(-2, size + 2))
    op = list(ReduceOp)[random.integers(4)]
    combine = [np.add, np.multiply, np.minimum, np.maximum][op.value]
    root = random.integers(size)
    stride = random.choice([1, 1, 2])
    # Such small numbers give exact results in any order.
    inputs = random.integers(0, 4, (size, size if operation == "reducescatter" else 1, length)).astype(dtype)
    total = functools.reduce(combine, inputs).astype(dtype)

    def array(values: Any) -> Any:
        made = np.zeros(length * stride, dtype)[::stride]
        made[...] = values
        return made

    def run(rank: int) -> None:
        own, result = array(inputs[rank, 0]), None
        if operation == "allreduce":
            ranks[rank].allreduce(own, op)
            expected = total[0]
        elif operation == "reduce":
            ranks[rank].reduce(own, root, op)
            expected = total[0] if rank == root else own
        elif operation == "broadcast":
            ranks[rank].broadcast(own, root)
            expected = inputs[root, 0]
        elif operation == "allgather":
            ranks[rank].allgather(result := [own if i == rank else array(0) for i in range(size)])
            expected = inputs[:, 0]
        else:
            sources = [array(values) for values in inputs[rank]]
            own = sources[root] if rank % 2 else own
            ranks[rank].reducescatter(own, sources, op)
            expected = total[rank]
        assert np.array(own if result is None else result, dtype).tobytes() == expected.tobytes(), (operation, dtype)

    in_threads(run, size)


@linux_only
@pytest.mark.parametrize("encrypt", [False, True])
@pytest.mark.parametrize("size", [2, 3, 4, 7])
def test_random_operations_agree_with_numpy(size: int, encrypt: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    random = np.random.default_rng([size, encrypt])
    monkeypatch.setattr(_ring, "PIECE_BYTES", 80_000)
    monkeypatch.setattr(_ring, "_BATCH_BYTES", 70_000)
    monkeypatch.setattr(_cpu, "LARGE_BYTES", 80_000)
    monkeypatch.setattr("mobula.util.collective._meeting.locate", lambda group: None)
    monkeypatch.setattr("mobula.util.collective._meeting._PATIENCE_SECONDS", 60)
    receive = Link.receive
    # A network may split an element, or a header.
    monkeypatch.setattr(Link, "receive", lambda link, into: receive(link, into[: max(1, len(into) * 7 // 8)]))
    with connected([0, *random.integers(1, 4, size - 1)], encrypt=encrypt) as meshes:
        ranks = [_cpu.CPUCollectives(Group("", None, size, rank, 240, encrypt)) for rank in range(size)]
        for rank, mesh in zip(ranks, meshes, strict=True):
            assert mesh.encrypted == encrypt
            rank._meetings.mesh = mesh
        for _ in range(40):
            check_random_operation(ranks, random)


@linux_only
def test_the_ring_leaves_each_machine_once() -> None:
    machines = [0, 1, 2, 0, 1, 2]
    with connected(machines) as meshes:
        assert sum(machines[rank] != machines[mesh.outgoing[0].peer] for rank, mesh in enumerate(meshes)) == 3


def test_a_rank_that_gathers_into_one_array_forwards_the_right_data() -> None:
    with connected([0] * 4) as meshes:
        targets = [[np.full(1 << 20, rank)] * 4 for rank in range(4)]
        targets[1] = [np.full(1 << 20, 1) for _ in range(4)]
        in_threads(lambda rank: Ring(meshes[rank], 60).allgather(targets[rank]), 4)
    assert all((target == rank).all() for rank, target in enumerate(targets[1]))


def test_a_rank_that_falls_silent_in_an_operation_is_named() -> None:
    with connected([0, 0]) as meshes, pytest.raises(LinkError, match="rank 1 is silent"):
        Ring(meshes[0], 0.05).allreduce(np.ones(100), np.add)


async def test_the_hub_traces_a_failure_to_its_first_rank() -> None:
    hub = Hub(5, {}, 60, True)
    # Rank 2 is silent, so ranks 3 and 4 time out. Ranks 0 and 1 then find their links closed.
    assert await asyncio.gather(hub.trace(4, 7, 3, True), hub.trace(3, 7, 2, True)) == [(2, True)] * 2
    assert [await hub.trace(0, 7, 4, False), await hub.trace(1, 7, 0, False)] == [(2, True)] * 2
    # In a later operation, only the link between ranks 0 and 1 breaks.
    assert [await hub.trace(0, 8, 1, False), await hub.trace(1, 8, 0, False)] == [(1, False), (0, False)]


def test_a_message_of_another_operation_is_refused() -> None:
    def share(rank: int) -> None:
        with pytest.raises(LinkError):
            meshes[rank].share(rank, b"", 60, mock.Mock())

    with connected([0, 0]) as meshes:
        in_threads(share, 2)


def test_a_connection_without_the_secret_is_not_taken_for_a_rank() -> None:
    secret = bytes(range(32))
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as stranger,
        socket.create_connection(listener.getsockname()) as rank,
    ):
        stranger.sendall(bytes(16))
        rank.sendall(secret[:16])
        with _connect._accept(listener, secret, None, 60):
            assert (stranger.recv(16), rank.recv(16)) == (b"", secret[16:])


def test_the_certificate_of_another_group_is_refused() -> None:
    ours, theirs = (_tls.TLS(_tls.create_credentials(60)) for _ in range(2))
    secret = bytes(range(32))
    with socket.create_server(("127.0.0.1", 0)) as listener, futures.ThreadPoolExecutor() as threads:
        accepted = threads.submit(_connect._accept, listener, secret, ours, 60)
        with pytest.raises(ssl.SSLCertVerificationError):
            _connect._introduce(socket.create_connection(listener.getsockname()), secret, theirs, 60)
        dialled = _connect._introduce(socket.create_connection(listener.getsockname()), secret, ours, 60)
        with dialled, accepted.result() as connection:
            assert dialled.getsockname() == connection.getpeername()


@pytest.fixture
def rings() -> Iterator[list[Ring]]:
    with connected([0, 0]) as meshes:
        yield [Ring(mesh, 60) for mesh in meshes]


def broadcast_without_copy(ring: Ring, array: Any) -> None:
    with ring.zero_copy():
        ring.broadcast(array, 0)


def test_an_array_may_be_changed_when_its_broadcast_has_returned(rings: list[Ring]) -> None:
    sent = np.ones(_zerocopy.SMALLEST_BYTES, np.uint8)
    received = np.zeros(_zerocopy.SMALLEST_BYTES, np.uint8)

    def broadcast_and_change() -> None:
        broadcast_without_copy(rings[0], sent)
        sent[:] = 2

    with futures.ThreadPoolExecutor() as threads:
        source = threads.submit(broadcast_and_change)
        # The array fits into the socket, so a source that does not wait has finished by now.
        futures.wait([source], timeout=0.2)
        broadcast_without_copy(rings[1], received)
        source.result()
    assert (received == 1).all()


def test_a_broadcast_fails_if_its_source_is_interrupted_after_sending(rings: list[Ring]) -> None:
    with mock.patch("mobula.util.collective._mesh.wait", side_effect=InterruptedError), pytest.raises(InterruptedError):
        broadcast_without_copy(rings[0], np.ones(1000, np.uint8))
    rings[0]._mesh.close()
    with pytest.raises(LinkError):
        broadcast_without_copy(rings[1], np.zeros(1000, np.uint8))


@linux_only
@pytest.mark.parametrize("refused", [None, "_fill", "_splice"])
def test_a_read_only_array_is_sent_whether_or_not_the_system_allows_zero_copy(
    rings: list[Ring], refused: str | None
) -> None:
    sent = np.arange(_ring.PIECE_BYTES // 4)
    received = np.zeros_like(sent)
    sent.flags.writeable = False

    def run(rank: int) -> None:
        with rings[rank].zero_copy():
            if refused:
                refusal = mock.Mock(side_effect=OSError(errno.EPERM, "the sandbox refuses the call"))
                setattr(rings[rank]._next._sender, refused, refusal)
            rings[rank].broadcast(received if rank else sent, 0)

    in_threads(run, 2)
    assert np.array_equal(received, sent)
