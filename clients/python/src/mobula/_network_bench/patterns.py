"""The patterns of transfers. Each one times its transfer, and then compares every byte that has arrived."""

from __future__ import annotations

import contextlib
import os
import secrets
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from mobula._network_bench.payload import Payload, payloads
from mobula._network_bench.peer import file_name, remove_snapshot
from mobula._network_bench.team import Team

_SMALL_BYTES = 1000
_SMALL_REPEATS = 100
_CLEANUP_SECONDS = 5.0
"""How long each step of the cleanup may take after a failure."""


@dataclass(frozen=True, slots=True)
class Load:
    """What the patterns send.

    Attributes:
        size: the bytes that each node receives in most patterns.
        part: the bytes of each value of "many_values".
        rate: the bytes per second of a link.
    """

    size: int
    part: int
    rate: float


class Sample(NamedTuple):
    """The time of a transfer, and the bytes that must cross its busiest link in one direction.

    The bytes are 0 if round trips limit the transfer.
    """

    seconds: float
    busiest_bytes: float


class Pattern(NamedTuple):
    """A function that measures once, and the number of actors that it needs."""

    measure: Callable[[Team, Load], Sample]
    peers_min: int


def _verify(team: Team, peers: list[Any], sent: list[Payload]) -> None:
    team.get([peer.verify.remote(sent) for peer in peers])


def one_value(team: Team, load: Load, readers: int | None = None) -> Sample:
    """The driver has put one value, which is the argument of a call to each actor, or to the first few."""
    sent = payloads(1, load.size)
    ref = team.ray.put(sent[0].array())
    seconds = team.timed(lambda peer: peer.keep.remote(ref), team.peers[:readers])
    _verify(team, team.peers[:readers], sent)
    return Sample(seconds, load.size)


def many_values(team: Team, load: Load) -> Sample:
    """The driver has put many small values, and each actor gets all of them."""
    sent = payloads(max(load.size // load.part, 1), load.part)
    refs = [team.ray.put(payload.array()) for payload in sent]
    seconds = team.timed(lambda peer: peer.fetch.remote(refs))
    _verify(team, team.peers, sent)
    return Sample(seconds, len(sent) * load.part)


def by_value(team: Team, load: Load) -> Sample:
    """The driver passes the same array to each actor, without a put."""
    sent = payloads(1, load.size)
    array = sent[0].array()
    seconds = team.timed(lambda peer: peer.keep.remote(array))
    _verify(team, team.peers, sent)
    return Sample(seconds, load.size)


def shards(team: Team, load: Load) -> Sample:
    """Two actors have five values each, and every other actor gets all ten."""
    sent = payloads(10, load.size // 10)
    first, second, *readers = team.peers
    halves = team.get([first.put.remote(sent[:5]), second.put.remote(sent[5:])])
    seconds = team.timed(lambda peer: peer.fetch.remote(halves[0] + halves[1]), readers)
    _verify(team, readers, sent)
    return Sample(seconds, 10 * sent[0].size)


def shuffle(team: Team, load: Load) -> Sample:
    """Each actor has a different value for each actor."""
    count = len(team.peers)
    sent = [payloads(count, max(load.size // count, 1)) for _ in team.peers]
    refs = team.get([peer.put.remote(row) for peer, row in zip(team.peers, sent, strict=True)])
    start = time.perf_counter()
    team.get([peer.fetch.remote([row[i] for row in refs]) for i, peer in enumerate(team.peers)])
    seconds = time.perf_counter() - start
    team.get([peer.verify.remote([row[i] for row in sent]) for i, peer in enumerate(team.peers)])
    return Sample(seconds, (count - 1) * sent[0][0].size)


def urgent(team: Team, load: Load) -> Sample:
    """An actor needs a value of a fiftieth of the size, while twice the size is on its way from the same node."""
    bulk = payloads(20, load.size // 10)
    small = payloads(1, load.size // 50)
    source, reader = team.peers[:2]
    refs = team.get([source.put.remote(bulk), source.put.remote(small)])
    (seconds,) = team.get([reader.fetch_behind.remote(*refs, 0.15 * load.size / load.rate)])
    _verify(team, [reader], bulk + small)
    return Sample(seconds, small[0].size)


@contextlib.contextmanager
def _group(team: Team, encrypt: bool = True) -> Iterator[None]:
    """Joins all actors to a new group. After a failure they stay in it until the job finishes."""
    name = f"network-bench-{secrets.token_hex(8)}"
    team.get([peer.join.remote(name, len(team.peers), rank, encrypt) for rank, peer in enumerate(team.peers)])
    yield
    team.get([peer.leave.remote() for peer in team.peers])


def _sums(team: Team, sent: list[Payload], *, with_barriers: bool = False) -> float:
    team.get([peer.prepare_sums.remote(sent, rank) for rank, peer in enumerate(team.peers)])
    seconds = team.timed(lambda peer: peer.allreduce.remote(with_barriers))
    team.get([peer.verify_sums.remote(sent, len(team.peers)) for peer in team.peers])
    return seconds


def _broadcast(team: Team, size: int) -> float:
    sent = payloads(1, size)
    team.get([peer.prepare_broadcast.remote(sent[0], rank) for rank, peer in enumerate(team.peers)])
    seconds = team.timed(lambda peer: peer.broadcast.remote())
    _verify(team, team.peers, sent)
    return seconds


def allreduce(team: Team, load: Load) -> Sample:
    """The actors sum arrays of half the size. A smaller operation has opened their connections."""
    count = len(team.peers)
    with _group(team):
        _sums(team, payloads(1, load.size // 8))
        return Sample(_sums(team, payloads(1, load.size // 2)), 2 * (count - 1) / count * (load.size // 2))


def broadcast(team: Team, load: Load) -> Sample:
    """One actor broadcasts an array to its group. A smaller operation has opened their connections."""
    with _group(team):
        _broadcast(team, load.size // 8)
        return Sample(_broadcast(team, load.size), load.size)


def small_allreduce(team: Team, load: Load, encrypt: bool = True) -> Sample:
    """The mean time of an allreduce of 1 kB and a barrier."""
    with _group(team, encrypt):
        _sums(team, payloads(3, _SMALL_BYTES), with_barriers=True)
        return Sample(_sums(team, payloads(_SMALL_REPEATS, _SMALL_BYTES), with_barriers=True) / _SMALL_REPEATS, 0)


class _Copy(NamedTuple):
    """A node's copy of a working directory."""

    node: str
    path: str
    files: list[Payload]


def working_dir(team: Team, load: Load) -> Sample:
    """A new job starts its actors with a working_dir, less the time of the same job with a nearly empty directory."""
    sent = payloads(10, load.size // 10)
    copies: list[_Copy] = []
    try:
        _start_job(team, payloads(1, 1), copies)  # Only the first job with a directory pays for its imports.
        empty = _start_job(team, payloads(1, 1), copies)
        full = _start_job(team, sent, copies)
    except BaseException:
        with contextlib.suppress(Exception):  # The first error says what has happened.
            _remove_copies(team, copies, min(team.timeout, _CLEANUP_SECONDS))
        raise
    _remove_copies(team, copies, team.timeout)
    team.start_peers()
    return Sample(max(full - empty, 0.0), 10 * sent[0].size)


def _start_job(team: Team, files: list[Payload], copies: list[_Copy]) -> float:
    """Returns the seconds from the start of a job with these files until all its actors run, and adds their copies."""
    team.close()
    with tempfile.TemporaryDirectory(prefix="mobula-network-") as directory:
        for payload in files:
            payload.array().tofile(os.path.join(directory, file_name(payload)))
        start = time.perf_counter()
        team.connect(directory)
        try:
            team.start_peers()
            seconds = time.perf_counter() - start
            team.get([peer.verify_files.remote(files) for peer in team.peers])
        except BaseException:
            with contextlib.suppress(Exception):
                copies += _find_copies(team, files, min(team.timeout, _CLEANUP_SECONDS))
            raise
        copies += _find_copies(team, files, team.timeout)
    return seconds


def _find_copies(team: Team, files: list[Payload], timeout: float) -> list[_Copy]:
    """Returns the copies of the job's directory on those nodes that answer in time."""
    nodes = [team.own_node(), *team.nodes]
    peers = [team.new_peer(nodes[0]), *team.peers]
    asked = [peer.run.remote(os.getcwd) for peer in peers]
    ready, _ = team.ray.wait(asked, num_returns=len(asked), timeout=timeout)
    return [_Copy(node, team.ray.get(path), files) for node, path in zip(nodes, asked, strict=False) if path in ready]


def _remove_copies(team: Team, copies: list[_Copy], timeout: float) -> None:
    """Removes directories from the caches of the nodes, because no later job can use them.

    A new job does that, because a worker that starts for a directory's own job would create its lock file again.
    """
    team.connect()
    peers = {node: team.new_peer(node) for node in {copy.node for copy in copies}}
    removals = [peers[copy.node].run.remote(remove_snapshot, copy.path, copy.files) for copy in copies]
    if removals:
        team.ray.wait(removals, num_returns=len(removals), timeout=timeout)
        team.ray.get(removals, timeout=timeout)


PATTERNS = {
    "one_copy": Pattern(partial(one_value, readers=1), 1),
    "one_value": Pattern(one_value, 2),
    "many_values": Pattern(many_values, 2),
    "by_value": Pattern(by_value, 2),
    "shards": Pattern(shards, 3),
    "shuffle": Pattern(shuffle, 2),
    "urgent": Pattern(urgent, 2),
    "allreduce": Pattern(allreduce, 2),
    "broadcast": Pattern(broadcast, 2),
    "small_allreduce": Pattern(small_allreduce, 2),
    "small_allreduce_plain": Pattern(partial(small_allreduce, encrypt=False), 2),
    "working_dir": Pattern(working_dir, 1),
}
"""The patterns by name. "working_dir" is last, because it replaces the actors by new ones."""
