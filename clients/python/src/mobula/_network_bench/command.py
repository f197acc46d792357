"""The flags and the output of ``python -m mobula.bench network``."""

from __future__ import annotations

import argparse
import json
import math
import os
import statistics
import sys
from collections.abc import Callable, Sequence
from typing import Any

import mobula
import mobula.util.scheduling_strategies
from mobula._network_bench.link import tcp_rate
from mobula._network_bench.patterns import PATTERNS, Load, one_value
from mobula._network_bench.team import StepTimeoutError, Team
from mobula.exceptions import RayError

PROGRAM = "python -m mobula.bench network"
_MB = 10**6
_DESCRIPTION = """Measure how fast values travel between the nodes of a running cluster. Run it on a node. Each time is
printed beside the time that the busiest link needs at the measured rate between two nodes."""


class UnfitClusterError(Exception):
    """The cluster has too few nodes."""


def _at_least(least: float, convert: Callable[[str], float]) -> Callable[[str], float]:
    def number(text: str) -> float:
        value = convert(text)
        if not least <= value < math.inf:
            raise argparse.ArgumentTypeError(f"must be at least {least:g}")
        return value

    return number


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=PROGRAM, description=_DESCRIPTION)
    add = parser.add_argument
    add("patterns", nargs="*", metavar="PATTERN", help=f"{', '.join(PATTERNS)} (default: all)")
    add("--address", help="the node to join (default: MOBULA_ADDRESS, RAY_ADDRESS, or this machine's node)")
    add("--nodes", type=_at_least(1, int), metavar="N", help="use N nodes besides this one (default: all)")
    add(
        "--megabytes",
        type=_at_least(0.1, float),
        default=100,
        metavar="N",
        help="what each node receives in most patterns (default: 100)",
    )
    add(
        "--part-megabytes",
        type=_at_least(0.001, float),
        default=0.5,
        metavar="N",
        help="the size of each value of many_values, up to --megabytes (default: 0.5)",
    )
    add("--rounds", type=_at_least(1, int), default=3, metavar="N", help="print the median of N runs (default: 3)")
    add(
        "--timeout",
        type=_at_least(0.001, float),
        default=600,
        metavar="S",
        help="the time limit of each step in seconds (default: 600)",
    )
    add("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_intermixed_args(arguments)
    if unknown := [name for name in options.patterns if name not in PATTERNS]:
        parser.error(f"there is no pattern {unknown[0]}; choose from {', '.join(PATTERNS)}")
    return options


def _choose_nodes(team: Team, options: argparse.Namespace) -> list[dict[str, Any]]:
    """Returns the nodes that get an actor. Raises UnfitClusterError."""
    others = team.other_nodes()
    needed = max([1, options.nodes or 0, *(PATTERNS[name].peers_min for name in options.patterns)])
    if len(others) < needed:
        raise UnfitClusterError(
            f"this measurement needs {needed + 1} nodes, but the cluster has {len(others) + 1}: "
            "add nodes with `mobula join`"
        )
    if options.nodes and options.nodes < needed:
        raise UnfitClusterError(f"these patterns need --nodes {needed} or more")
    return others[: options.nodes]


def _link_rate(team: Team, size: int, rounds: int) -> tuple[float, str]:
    """Returns the rate between two nodes, and how it was measured."""
    rates: list[float] = []
    while len(rates) < rounds and (rate := tcp_rate(team, size)):
        rates.append(rate)
    if rates:
        return statistics.median(rates), "plain TCP"
    seconds = min(one_value(team, Load(size, size, math.inf), readers=1).seconds for _ in range(rounds))
    return size / seconds, "one value, because plain TCP cannot connect"


def _duration(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 0.1 else f"{seconds * 1000:.2f} ms"


def _measure(team: Team, options: argparse.Namespace, report: dict[str, Any]) -> None:
    """Prints each result as soon as it is known, and adds it to the report."""
    team.connect()
    nodes = _choose_nodes(team, options)
    team.nodes = [node["NodeID"] for node in nodes]
    team.start_peers()
    team.warm_up()
    size = round(options.megabytes * _MB)
    rate, method = _link_rate(team, size, options.rounds)
    load = Load(size, min(round(options.part_megabytes * _MB), size), rate)
    report |= {"nodes": len(nodes), "bytes": size, "bytes_per_second": rate, "rate_of": method, "patterns": []}
    print(f"Nodes: this one and {len(nodes)} more. Size: {options.megabytes:g} MB.")
    print(f"Rate from this node to {nodes[0]['NodeManagerHostname']}: {rate / _MB:,.1f} MB/s ({method}).")
    hosts = {node["NodeID"]: node["NodeManagerAddress"] for node in mobula.nodes()}
    if len({hosts[node] for node in (team.own_node(), *team.nodes)}) <= len(nodes):
        print("Some nodes have the same address, so they have no link of their own, and the ratios mean little.")
    print(f"\n{'PATTERN':<22}{'TIME':>12}{'LINK NEEDS':>12}{'RATIO':>8}", flush=True)
    for name, pattern in PATTERNS.items():
        if options.patterns and name not in options.patterns:
            continue
        if len(nodes) < pattern.peers_min:
            print(f"{name:<22}  left out, because it needs {pattern.peers_min + 1} nodes", flush=True)
            continue
        samples = [pattern.measure(team, load) for _ in range(options.rounds)]
        seconds = statistics.median(sample.seconds for sample in samples)
        if not seconds:
            print(f"{name:<22}  too short to measure: raise --megabytes", flush=True)
            report["patterns"].append({"name": name, "seconds": None, "link_seconds": None, "ratio": None})
            continue
        needs = samples[0].busiest_bytes / rate
        ratio = seconds / needs if needs else None
        report["patterns"].append({"name": name, "seconds": seconds, "link_seconds": needs or None, "ratio": ratio})
        limit = "" if ratio is None else f"{_duration(needs):>12}{ratio:>8.2f}"
        print(f"{name:<22}{_duration(seconds):>12}{limit}", flush=True)


def main(arguments: Sequence[str]) -> None:
    """Runs the command. It exits with status 1 if a measurement fails, and with status 2 if a flag is wrong."""
    options = _parse(arguments)
    address = options.address or os.environ.get("MOBULA_ADDRESS") or os.environ.get("RAY_ADDRESS") or "auto"
    team = Team(mobula, address, options.timeout)
    report: dict[str, Any] = {}
    try:
        with open(options.json or os.devnull, "w") as file:  # A wrong path fails before the measurement.
            try:
                _measure(team, options, report)
            finally:
                file.write(json.dumps(report, indent=1) + "\n")
    except StepTimeoutError as e:
        sys.exit(f"{PROGRAM}: {e}: check the nodes with `mobula status`, or raise --timeout")
    except (OSError, RayError, UnfitClusterError) as e:
        sys.exit(f"{PROGRAM}: {getattr(e, 'cause', None) or e}")
    except KeyboardInterrupt:
        sys.exit(130)
    finally:
        team.close()
