"""A few random programs. ``make random-programs`` runs any range of seeds, with all kinds of faults."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from support.nodes import nodes

from mobula import exceptions
from random_programs import guarantees
from random_programs.cluster import SERVERS, Cluster, Node
from random_programs.network import Loopback
from random_programs.program import FAULTS, OPERATIONS, generate
from random_programs.rounds import run_round
from random_programs.sequential import evaluate
from random_programs.steps import HOME, SLOTS, Step

_ONE_SERVER = (SERVERS[0], HOME, *SLOTS)
_CHECKED_SEEDS = (1, 2, 7)
"""The seeds that ``make check`` runs, as one job."""

# A round uses the alarm signal itself.
pytestmark = [pytest.mark.short_lease, pytest.mark.timeout(1200, method="thread")]


@contextmanager
def _cluster(binaries: Mapping[str, str]) -> Iterator[Cluster]:
    with nodes(binaries[SERVERS[0]], on_disk=True) as group:
        cluster = Cluster(group.directory, Loopback(binaries), binaries)
        try:
            yield cluster
        finally:
            cluster.close()


def test_a_descriptor_that_closes_during_the_count_is_left_out(monkeypatch, tmp_path) -> None:
    paths = [tmp_path / name for name in ("closing", "open")]
    for path in paths:
        path.symlink_to(f"socket:[{path.name}]")
    readlink = os.readlink

    def close_and_read(path):
        paths[0].unlink(missing_ok=True)
        return readlink(path)

    with monkeypatch.context() as patch:
        patch.setattr("pathlib.Path.iterdir", lambda _: paths)
        patch.setattr(os, "readlink", close_and_read)
        targets = Node.descriptors(SimpleNamespace(pid=0))
    assert targets == ["socket:[open]"]


def test_the_seeds_cover_every_operation_and_fault() -> None:
    programs = [generate(seed) for seed in range(30)]
    assert {step.op for steps in programs for step in steps} == {
        *OPERATIONS,
        *FAULTS,
        "relay",
        "nested_call",
        "accumulate",
    }
    assert generate(7) == programs[7]
    assert evaluate(programs[7]).keys() == {name for step in programs[7] for name in step.outputs}


def test_an_error_needs_a_rule_and_its_fault() -> None:
    known = guarantees.rules_of(Step("task", ("once",), flag="once"), {})
    known |= guarantees.rules_of(Step("task", ("dependent",), inputs=("once",)), known)
    known |= guarantees.rules_of(Step("task", ("retried",)), known)
    died = exceptions.NodeDiedError("lost")
    assert guarantees.excuse(died, known["dependent"], node_lost=True) is guarantees.NO_RETRIES
    assert guarantees.excuse(died, known["dependent"], node_lost=False) is None
    assert guarantees.excuse(died, known["retried"], node_lost=True) is None
    assert guarantees.excuse(TypeError(), known["once"], node_lost=True) is None


@pytest.mark.long(ci=True)
def test_programs_give_the_results_of_a_sequential_run_while_nodes_are_killed_and_drained(binary: str) -> None:
    """Has no pauses, because a busy machine can stretch one beyond a lease, and no partitions, because they need
    network namespaces.
    """
    programs = {seed: generate(seed, without=["pause", "partition", "restart"]) for seed in _CHECKED_SEEDS}
    assert {step.op for steps in programs.values() for step in steps} >= {"kill", "drain"}
    with _cluster(dict.fromkeys(_ONE_SERVER, binary)) as cluster:
        for seed, steps in programs.items():
            assert run_round(cluster, f"seed {seed}", steps, last=seed == _CHECKED_SEEDS[-1])["correct"] > 20
