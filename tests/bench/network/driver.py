"""The program on the head: ``python -m network.driver SYSTEM SIZE PART RATE CASE...``.

It prints a line of JSON for each case, after a prefix.
"""

from __future__ import annotations

import importlib
import json
import sys
import time

from mobula._network_bench.link import tcp_rate
from mobula._network_bench.patterns import PATTERNS, Load, Sample
from mobula._network_bench.payload import payloads
from mobula._network_bench.peer import Peer
from mobula._network_bench.team import Team
from network.gloo import GlooPeer
from network.weights import Sampler, dense_update, sparse_update

PREFIX = "network-sample:"
STARTING = "starting"
"""This is printed in place of a sample just before `all_but_one` makes its calls."""
_TIMEOUT_SECONDS = 300


def plain_tcp(team: Team, load: Load) -> Sample:
    """Shows whether the links have the rate that was asked for."""
    rate = tcp_rate(team, load.size)
    assert rate, "the hosts cannot connect"
    return Sample(load.size / rate, load.size)


def all_but_one(team: Team, load: Load) -> Sample:
    """Sends one value to all actors, and waits for all but one of them, whose host is slow or has lost its power."""
    sent = payloads(1, load.size)
    ref = team.ray.put(sent[0].array())
    print(PREFIX + json.dumps(STARTING), flush=True)
    start = time.perf_counter()
    pending = {peer.keep.remote(ref): peer for peer in team.peers}
    finished = []
    while len(finished) < len(team.peers) - 1:
        ready, _ = team.ray.wait(list(pending), timeout=team.timeout)
        assert ready, "two readers have not finished"
        peer = pending.pop(ready[0])
        try:
            team.ray.get(ready[0])
            finished.append(peer)
        except team.ray.exceptions.RayActorError:
            if len(finished) + len(pending) < len(team.peers) - 1:
                raise
    seconds = time.perf_counter() - start
    team.get([peer.verify.remote(sent) for peer in finished])
    return Sample(seconds, load.size)


def main(system: str, size: str, part: str, rate: str, *cases: str) -> None:
    module = "ray" if system == "Ray" else "mobula"
    importlib.import_module(f"{module}.util.scheduling_strategies")
    peer = {"gloo": GlooPeer, "Mobula": Sampler}.get(system, Peer)
    team = Team(importlib.import_module(module), "auto", _TIMEOUT_SECONDS, peer)
    measures = {name: pattern.measure for name, pattern in PATTERNS.items()}
    measures |= {case.__name__: case for case in (plain_tcp, all_but_one, sparse_update, dense_update)}
    try:
        team.connect()
        team.nodes = [node["NodeID"] for node in team.other_nodes()]
        team.start_peers()
        team.warm_up()
        for case in cases:
            print(PREFIX + json.dumps(measures[case](team, Load(int(size), int(part), float(rate)))), flush=True)
    finally:
        team.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
