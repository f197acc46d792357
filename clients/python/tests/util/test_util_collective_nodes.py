"""Collectives of three ranks on two nodes, against NumPy, at the sizes where the way of an array changes."""

from __future__ import annotations

import contextlib
import errno
import socket
import sys
from collections.abc import Iterator
from concurrent import futures
from typing import Any
from unittest import mock

import numpy as np
import pytest

import mobula
from mobula.cluster_utils import Cluster
from mobula.util import collective
from mobula.util.collective import _tcp, _zerocopy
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

    def call(self, function: Any, *args: Any) -> Any:
        return function(*args)


@pytest.fixture(scope="module")
def members(module_cluster: Cluster) -> Iterator[list[Any]]:
    module_cluster.add_node(num_cpus=2, resources={"here": 2})
    module_cluster.add_node(num_cpus=1, resources={"there": 1})
    module_cluster.connect()
    actors = [Member.options(resources={where: 1}).remote() for where in ("here", "there", "here")]
    collective.create_collective_group(actors, 3, [0, 1, 2])
    yield actors
    collective.destroy_collective_group()


@pytest.mark.quick_cases("0-1", "32768-2", "32776-1", "98312-2", "1048584-2")
@pytest.mark.parametrize(
    ("size", "stride"),
    [
        (0, 1),
        (INLINE_BYTES, 2),
        (INLINE_BYTES + 8, 1),
        (3 * INLINE_BYTES + 8, 2),
        (_tcp.SMALLEST_BYTES + 8, 2),
        (3 * PIECE_BYTES + 8, 1),
    ],
)
def test_every_collective_agrees_with_numpy(members: list[Any], size: int, stride: int) -> None:
    mobula.get([member.check.remote(size // 8, stride) for member in members], timeout=100)


def everywhere(members: list[Any], function: Any, *args: Any) -> list[Any]:
    return mobula.get([member.call.remote(function, rank, *args) for rank, member in enumerate(members)], timeout=100)


def sum_on_three_machines(rank: int, encrypt: list[bool]) -> tuple[bool, bool]:
    """Returns whether the sum is right, and whether it went over TCP.

    Each rank has another loopback address, as on a machine of its own.
    """
    collective.init_collective_group(3, rank, group_name=(name := f"machines {encrypt}"), encrypt=encrypt[rank])
    array = np.full(_tcp.SMALLEST_BYTES, rank, np.int16)
    with (
        mock.patch.object(_tcp, "get_node_ip_address", return_value=f"127.0.0.{rank + 1}"),
        mock.patch.object(_tcp.Ring, "allreduce", autospec=True, side_effect=_tcp.Ring.allreduce) as over_tcp,
    ):
        collective.allreduce(array, name)
    collective.destroy_collective_group(name)
    return bool((array == 3).all()), over_tcp.called


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have one loopback address")
@pytest.mark.parametrize("encrypt", [[True, True, True], [False, True, False], [False, False, False]])
def test_plain_tcp_between_machines_needs_the_consent_of_all_ranks(members: list[Any], encrypt: list[bool]) -> None:
    assert everywhere(members, sum_on_three_machines, encrypt) == [(True, not any(encrypt))] * 3


def sum_while_rank_one_fails(rank: int) -> tuple[str, bool]:
    """Returns the error of the first allreduce, and whether a second one is right."""
    array = np.ones(_tcp.SMALLEST_BYTES)
    fails = (
        mock.patch.object(_tcp.Ring, "_wait", side_effect=KeyError),
        mock.patch.object(_tcp.Ring, "_receive", return_value=0),
    )
    with contextlib.ExitStack() as patches, pytest.raises((KeyError, ConnectionError)) as error:
        for patch in fails if rank == 1 else ():
            patches.enter_context(patch)
        collective.allreduce(array)
    collective.allreduce(array := np.arange(_tcp.SMALLEST_BYTES))
    return error.typename, np.array_equal(array, 3 * np.arange(_tcp.SMALLEST_BYTES))


def test_a_rank_that_fails_in_an_operation_fails_the_others_and_spoils_no_later_operation(members: list[Any]) -> None:
    assert everywhere(members, sum_while_rank_one_fails) == [
        ("ConnectionError", True),
        ("KeyError", True),
        ("ConnectionError", True),
    ]


def test_a_connection_without_the_secret_is_not_taken_for_a_rank() -> None:
    secret = bytes(range(32))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with (
            socket.create_connection(listener.getsockname()) as stranger,
            socket.create_connection(listener.getsockname()) as rank,
        ):
            stranger.sendall(bytes(16))
            rank.sendall(secret[:16])
            with _tcp._accept(listener, secret, 60):
                assert (stranger.recv(16), rank.recv(16)) == (b"", secret[16:])


@pytest.fixture
def rings() -> Iterator[list[_tcp.Ring]]:
    """The two ranks of a ring in this process."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ends = [(socket.create_connection(listener.getsockname()), listener.accept()[0]) for _ in range(2)]
    both = [
        _tcp.Ring(mock.Mock(rank=rank, world_size=2, timeout=60), ends[rank][0], ends[1 - rank][1]) for rank in range(2)
    ]
    yield both
    for ring in both:
        ring.close()


def test_an_array_may_be_changed_when_its_broadcast_has_returned(rings: list[_tcp.Ring]) -> None:
    sent = np.ones(_zerocopy.SMALLEST_BYTES, np.uint8)
    received = np.zeros(_zerocopy.SMALLEST_BYTES, np.uint8)

    def broadcast_and_change() -> None:
        rings[0].broadcast(sent, 0)
        sent[:] = 2

    with futures.ThreadPoolExecutor() as threads:
        source = threads.submit(broadcast_and_change)
        # The array fits into the socket, so a source that does not wait has finished by now.
        futures.wait([source], timeout=0.2)
        rings[1].broadcast(received, 0)
        source.result()
    assert (received == 1).all()


def test_a_broadcast_fails_if_its_source_is_interrupted_after_sending(rings: list[_tcp.Ring]) -> None:
    def interrupt(*, sending: bool, receiving: bool) -> None:
        if receiving:
            raise InterruptedError

    with mock.patch.object(rings[0], "_wait", interrupt), pytest.raises(InterruptedError):
        rings[0].broadcast(np.ones(1000, np.uint8), 0)
    rings[0].close()
    with pytest.raises(ConnectionError):
        rings[1].broadcast(np.zeros(1000, np.uint8), 0)


@pytest.mark.skipif(sys.platform != "linux", reason="other systems always copy")
@pytest.mark.parametrize("refused", [None, "_fill", "_splice"])
def test_a_read_only_array_is_sent_whether_or_not_the_system_allows_zero_copy(
    rings: list[_tcp.Ring], refused: str | None
) -> None:
    sent = np.arange(_tcp.PIECE_BYTES)
    received = np.zeros(_tcp.PIECE_BYTES, int)
    sent.flags.writeable = False
    if refused:
        setattr(rings[0]._sender, refused, mock.Mock(side_effect=OSError(errno.EPERM, "the sandbox refuses the call")))
    with futures.ThreadPoolExecutor() as threads:
        source = threads.submit(rings[0].broadcast, sent, 0)
        rings[1].broadcast(received, 0)
        source.result()
    assert np.array_equal(received, sent)
