"""Collectives of three ranks on two nodes: the choice of a transport, and what happens if ranks or links fail."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import sys
import time
from collections.abc import Iterator
from typing import Any
from unittest import mock

import numpy as np
import pytest

import mobula
from mobula.cluster_utils import Cluster
from mobula.util import collective
from mobula.util.collective import _connect, _mesh, _ring
from mobula.util.collective._cpu import LARGE_BYTES
from mobula.util.collective._group import INLINE_BYTES, Group
from mobula.util.collective._store import PIECE_BYTES
from mobula.util.collective.collective import _cpus

LARGE_LENGTH = LARGE_BYTES // 8
needs_addresses = pytest.mark.skipif(sys.platform != "linux", reason="other systems have one loopback address")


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


@pytest.mark.quick_cases("0-1", "32768-2", "32776-1", "98312-2", "4194312-2")
@pytest.mark.parametrize(
    ("size", "stride"),
    [
        (0, 1),
        (INLINE_BYTES, 2),
        (INLINE_BYTES + 8, 1),
        (3 * INLINE_BYTES + 8, 2),
        (LARGE_BYTES + 8, 2),
        (3 * PIECE_BYTES + 8, 1),
    ],
)
def test_every_collective_agrees_with_numpy(members: list[Any], size: int, stride: int) -> None:
    mobula.get([member.check.remote(size // 8, stride) for member in members], timeout=100)


def everywhere(members: list[Any], function: Any, *args: Any) -> list[Any]:
    return mobula.get([member.call.remote(function, rank, *args) for rank, member in enumerate(members)], timeout=100)


@contextlib.contextmanager
def joined(rank: int, name: str, *, machines: bool = False, **options: Any) -> Iterator[str]:
    """Joins a group of three. With ``machines``, the rank has another loopback address, as on a machine of its own."""
    address = f"127.0.0.{rank + 1}" if machines else "127.0.0.1"
    with mock.patch.object(_connect, "get_node_ip_address", return_value=address):
        collective.init_collective_group(3, rank, group_name=name, **options)
    try:
        yield name
    finally:
        collective.destroy_collective_group(name)


def connections(name: str) -> dict[int, socket.socket]:
    """Returns this rank's outgoing connections, by the other rank."""
    mesh = _cpus[name]._meetings.mesh
    return {} if mesh is None else {link.peer: link._connection for link in mesh.outgoing}


def check_sums(rank: int, name: str = "default", lengths: tuple[int, ...] = (5, LARGE_LENGTH)) -> None:
    for length in lengths:
        arrays = np.random.default_rng(length).integers(0, 1000, (3, length))
        collective.allreduce(own := arrays[rank].copy(), name)
        assert np.array_equal(own, arrays.sum(axis=0))


def encrypted_links(rank: int, encrypt: list[bool | None]) -> dict[int, bool]:
    with joined(rank, f"machines {encrypt}", machines=True, encrypt=encrypt[rank]) as name:
        check_sums(rank, name)
        return {peer: isinstance(connection, ssl.SSLSocket) for peer, connection in connections(name).items()}


@needs_addresses
@pytest.mark.parametrize("encrypt", [[None, None, None], [False, True, False], [False, False, False]])
def test_plain_tcp_between_machines_needs_the_consent_of_all_ranks(
    members: list[Any], encrypt: list[bool | None]
) -> None:
    tls = encrypt != [False] * 3
    # Ranks 0 and 2 are on one node.
    assert everywhere(members, encrypted_links, encrypt) == [{1: tls, 2: False}, {0: tls, 2: tls}, {0: False, 1: tls}]


def rounds_at_the_hub(rank: int) -> int:
    collective.barrier()
    with (
        mock.patch("mobula.util.collective._meeting._PATIENCE_SECONDS", 60),
        mock.patch.object(Group, "offer", autospec=True, side_effect=Group.offer) as offer,
        mock.patch.object(Group, "_meet", autospec=True, side_effect=Group._meet) as meet,
    ):
        check_sums(rank)
        collective.barrier()
    return offer.call_count + meet.call_count


def test_connected_ranks_do_not_call_the_hub(members: list[Any]) -> None:
    assert everywhere(members, rounds_at_the_hub) == [0] * 3


OBSTACLES = {
    "no port": (1, "socket.create_server", {"side_effect": OSError("cannot assign the address")}),
    "firewall": (1, "socket.create_connection", {"side_effect": TimeoutError("timed out")}),
    "no handshake": (1, "mobula.util.collective._connect._introduce", {"side_effect": ConnectionResetError("reset")}),
    "no program": (0, "mobula.util.collective._tls.find_binary", {"return_value": os.devnull}),
    "remote driver": (1, "mobula.util.collective._connect.session", {}),
}


def sum_despite(rank: int, obstacle: str) -> tuple[int, int]:
    """Returns the number of links, and of attempts to connect."""
    unlucky, target, behaviour = OBSTACLES[obstacle]
    with (
        mock.patch(target, **behaviour) if rank == unlucky else contextlib.nullcontext(),
        mock.patch.object(_connect, "_HANDSHAKE_SECONDS", 1),
        mock.patch("mobula.util.collective._meeting.connect", side_effect=_connect.connect) as connect,
        joined(rank, obstacle, machines=True) as name,
    ):
        check_sums(rank, name)
        collective.barrier(name)
        return len(connections(name)), connect.call_count


@needs_addresses
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_ranks_that_cannot_connect_use_the_store(members: list[Any], obstacle: str) -> None:
    assert everywhere(members, sum_despite, obstacle) == [(0, 1)] * 3


def sum_behind_a_silent_firewall(rank: int) -> int:
    def drop(_address: Any, seconds: float) -> None:
        time.sleep(seconds)
        raise TimeoutError("timed out")

    with (
        mock.patch("socket.create_connection", side_effect=drop) if rank == 1 else contextlib.nullcontext(),
        joined(rank, "silent", gloo_timeout=1000 * (_connect._DIAL_SECONDS - 1)) as name,
    ):
        check_sums(rank, name, (5,))
        return len(connections(name))


def test_the_wait_for_a_connection_fits_into_a_short_timeout(members: list[Any]) -> None:
    assert everywhere(members, sum_behind_a_silent_firewall) == [0] * 3


def sum_special_arrays(rank: int) -> None:
    collective.allreduce(objects := np.array([10**30 * rank], object))
    assert objects.tolist() == [3 * 10**30]
    collective.broadcast(masked := np.ma.array([rank, rank], mask=[rank == 1, False]), 1)
    assert masked.tolist() == [None, 1]
    collective.broadcast(words := np.full(INLINE_BYTES, f"rank {rank}"), 1)
    assert (words == "rank 1").all()


def test_arrays_of_more_than_numbers_go_through_the_store(members: list[Any]) -> None:
    everywhere(members, sum_special_arrays)


def disagree(rank: int) -> None:
    collective.barrier()
    for odd, error in (
        (lambda: collective.allreduce(np.ones(LARGE_LENGTH)), "has an array of"),
        (lambda: collective.allreduce(np.ones(3, np.int64)), "has an array of"),
        (lambda: collective.allreduce(np.ones(3), op=collective.ReduceOp.MAX), "the same calls"),
        (collective.barrier, "the same calls"),
    ):
        array = np.ones(3)
        with pytest.raises(ValueError, match=f"rank {0 if rank == 1 else 1} .*{error}") as raised:
            odd() if rank == 1 else collective.allreduce(array)
        assert isinstance(raised.value, mobula.exceptions.RayTaskError)
        assert (array == 1).all()
    check_sums(rank)


def test_connected_ranks_that_disagree_are_all_told_and_can_continue(members: list[Any]) -> None:
    everywhere(members, disagree)


def begin(rank: int, name: str, connected: bool) -> None:
    collective.init_collective_group(3, rank, group_name=name)
    if connected:
        collective.barrier(name)


def set_timeout(name: str, seconds: float) -> None:
    """Changes a group's timeout at its hub. A short timeout from the start would fail on a busy machine."""
    hub = mobula.get_actor(name, namespace="mobula-collective")
    mobula.get(hub.__ray_call__.remote(lambda self: setattr(self, "_timeout", seconds)))


@pytest.mark.parametrize("connected", [False, True])
def test_a_late_rank_is_named_and_the_group_continues(members: list[Any], connected: bool) -> None:
    everywhere(members, begin, name := f"late {connected}", connected)
    set_timeout(name, 1)
    for ref in [member.call.remote(collective.barrier, name) for member in members[:2]]:
        with pytest.raises(TimeoutError, match=r"ranks \[2\] did not call barrier within 1 s"):
            mobula.get(ref, timeout=60)
    mobula.get(members[2].call.remote(collective.barrier, name), timeout=60)
    set_timeout(name, 100)
    everywhere(members, check_sums, name)
    assert everywhere(members, lambda rank: len(connections(name))) == [2] * 3


def test_a_dead_rank_is_named(members: list[Any]) -> None:
    doomed = Member.options(num_cpus=0).remote()
    mobula.get(members[0].call.remote(collective.init_collective_group, 3, 0, None, "dead"))  # It owns the hub.
    ranks = [*members[:2], doomed]
    mobula.get([ranks[r].call.remote(collective.init_collective_group, 3, r, None, "dead") for r in (1, 2)])
    everywhere(ranks, lambda rank: collective.barrier("dead"))
    set_timeout("dead", 1)
    with pytest.raises(mobula.exceptions.RayActorError):
        mobula.get(doomed.call.remote(os._exit, 1), timeout=60)
    for ref in [member.call.remote(check_sums, rank, "dead") for rank, member in enumerate(members[:2])]:
        with pytest.raises(TimeoutError, match=r"ranks \[2\] did not call allreduce"):
            mobula.get(ref, timeout=60)


def sum_after_links_fail(rank: int, silently: bool, length: int) -> int:
    collective.barrier()
    with contextlib.ExitStack() as patches:
        if silently:
            patches.enter_context(mock.patch("mobula.util.collective._meeting._SILENCE_SECONDS", 0.1))
            for link in _cpus["default"]._meetings.mesh.outgoing:
                patches.enter_context(mock.patch.object(link, "send", len))
        elif rank == 1:
            for connection in connections("default").values():
                connection.shutdown(socket.SHUT_RDWR)
        check_sums(rank, lengths=(length, length))
    return len(connections("default"))


@pytest.mark.parametrize("length", [5, LARGE_LENGTH])
@pytest.mark.parametrize("silently", [False, True])
def test_links_that_fail_between_operations_are_replaced(members: list[Any], silently: bool, length: int) -> None:
    assert everywhere(members, sum_after_links_fail, silently, length) == [2] * 3


def sum_while_rank_one_fails(rank: int) -> bool:
    """Returns whether the error of the first allreduce also has the classes that the object store gives it."""
    fails = mock.patch.object(_ring.Ring, "_move", side_effect=KeyError) if rank == 1 else contextlib.nullcontext()
    with (
        fails,
        mock.patch("mobula.util.collective._group._TRACE_SECONDS", 60),
        pytest.raises(KeyError) if rank == 1 else pytest.raises(ConnectionError, match="rank 1 failed") as error,
    ):
        collective.allreduce(np.ones(LARGE_LENGTH))
    check_sums(rank)
    return isinstance(error.value, TimeoutError) and isinstance(error.value, mobula.exceptions.RayTaskError)


def test_a_rank_that_fails_in_an_operation_fails_the_others_and_spoils_no_later_operation(members: list[Any]) -> None:
    assert everywhere(members, sum_while_rank_one_fails) == [True, False, True]


def sum_with_delays(rank: int) -> None:
    """The delays are longer than a rank waits before it tells the hub."""
    collective.barrier()
    before = connections("default")
    group = _cpus["default"]._group
    first = group.operations + 1
    swap = _mesh._swap
    delays = np.random.default_rng(rank)

    def slow_swap(*args: Any) -> bytes:
        time.sleep(delays.choice([0, 0, 0.03]))
        return swap(*args)

    with (
        mock.patch("mobula.util.collective._meeting._PATIENCE_SECONDS", 0.001),
        mock.patch.object(_mesh, "_swap", slow_swap),
    ):
        check_sums(rank, lengths=(5, INLINE_BYTES) * 10)
    assert connections("default") == before
    collective.barrier()
    group.share(None)  # The hub has then run the withdrawals of all ranks.
    left = mobula.get(group._hub.__ray_call__.remote(lambda self: list(self._rounds)))
    assert [key for key in left if first <= key[0] <= group.operations] == []


def test_slow_ranks_keep_their_links_and_leave_nothing_at_the_hub(members: list[Any]) -> None:
    everywhere(members, sum_with_delays)


def test_a_rank_that_waits_releases_its_cpu(members: list[Any], module_cluster: Cluster) -> None:
    module_cluster.add_node(num_cpus=2, resources={"spare": 3})

    @mobula.remote(num_cpus=1, resources={"spare": 1})
    def rank(number: int) -> None:
        collective.init_collective_group(2, number, group_name="tasks")
        collective.barrier("tasks")
        if number == 1:  # The node has two CPUs, so this task can start only if both ranks release theirs.
            mobula.get(mobula.remote(num_cpus=2, resources={"spare": 1})(lambda: None).remote())
        collective.barrier("tasks")
        collective.destroy_collective_group("tasks")

    mobula.get([rank.remote(number) for number in range(2)], timeout=100)
