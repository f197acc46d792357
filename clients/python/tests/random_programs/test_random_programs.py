"""A few random programs, and rolling upgrades under them. ``make random-programs`` runs any range of seeds, with all kinds of faults."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from support.eventually import eventually
from support.nodes import nodes

from mobula import exceptions
from random_programs import guarantees
from random_programs.cluster import ALL_SLOTS, SERVERS, TIMEOUT_S, Cluster, Node
from random_programs.network import Loopback
from random_programs.program import FAULTS, OPERATIONS, OPTIONAL, generate
from random_programs.rounds import run_round
from random_programs.sequential import evaluate
from random_programs.steps import HOME, SLOTS, Step

_ONE_SERVER = (SERVERS[0], HOME, *SLOTS)
_EARLIER_LACKS = (*FAULTS, *OPTIONAL, "nested_actor", "restart")
"""What the programs leave out beside nodes of the earlier version, which has known faults there."""
_CHECKED_SEEDS = (1, 2, 3)
"""The seeds that ``make check`` runs, as one job."""

pytestmark = [pytest.mark.short_lease, pytest.mark.timeout(1200, method="thread")]  # A round uses the alarm signal itself.


@contextmanager
def _cluster(binaries: Mapping[str, str]) -> Iterator[Cluster]:
    with nodes(binaries[SERVERS[0]], on_disk=True) as group:
        cluster = Cluster(group.directory, Loopback(binaries), binaries)
        try:
            yield cluster
        finally:
            cluster.close()


@pytest.fixture
def earlier() -> str:
    """The mobula program of the earlier version."""
    return os.environ.get("MOBULA_EARLIER_BINARY") or pytest.skip("needs a second build: make upgrade-test")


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
    assert {step.op for steps in programs for step in steps} == {*OPERATIONS, *FAULTS, "relay", "nested_call", "accumulate"}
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


@pytest.mark.check
def test_programs_give_the_results_of_a_sequential_run_while_nodes_are_killed_and_drained(binary: str) -> None:
    """Has no pauses, because a busy machine can stretch one beyond a lease, and no partitions, because they need network namespaces."""
    programs = {seed: generate(seed, without=["pause", "partition", "restart"]) for seed in _CHECKED_SEEDS}
    assert {step.op for steps in programs.values() for step in steps} >= {"kill", "drain"}
    with _cluster(dict.fromkeys(_ONE_SERVER, binary)) as cluster:
        for seed, steps in programs.items():
            assert run_round(cluster, f"seed {seed}", steps, last=seed == _CHECKED_SEEDS[-1])["correct"] > 20


@pytest.mark.slow
@pytest.mark.parametrize("earlier_slots", [(SERVERS[0], HOME), SLOTS, ("a", HOME)], ids="+".join)
def test_nodes_of_two_versions_work_together(binary: str, earlier: str, earlier_slots: tuple[str, ...]) -> None:
    with _cluster({slot: earlier if slot in earlier_slots else binary for slot in _ONE_SERVER}) as cluster:
        run_round(cluster, "seed 1", generate(1, _EARLIER_LACKS), last=False)
        run_round(cluster, "seed 2", _with_fault(generate(2, _EARLIER_LACKS), Step("drain", target="b")), last=False)
        run_round(cluster, "seed 3", _with_fault(generate(3, [*_EARLIER_LACKS, "scatter", "stream"]), Step("kill", target="c")))


@pytest.mark.slow
def test_a_cluster_is_upgraded_one_node_at_a_time(binary: str, earlier: str) -> None:
    """Follows "Upgrading" in docs/clusters/maintenance.md. A program runs while each node is replaced, except for the node of its driver."""
    with _cluster(dict.fromkeys(ALL_SLOTS, earlier)) as cluster, ThreadPoolExecutor(1) as operator:
        _await_voters(cluster)
        cluster.binaries = dict.fromkeys(ALL_SLOTS, binary)
        for seed, slot in enumerate((*SERVERS, *SLOTS)):
            steps = generate(seed, _EARLIER_LACKS)
            if slot in SERVERS:
                run_round(cluster, f"seed {seed}", steps, last=False, meanwhile=operator.submit(_upgrade, cluster, slot))
            else:
                run_round(cluster, f"seed {seed}", _with_fault(steps, Step("drain", target=slot)), last=slot == SLOTS[-1])
        _upgrade(cluster, HOME)
        run_round(cluster, "seed 6", generate(6, FAULTS))
        assert {node.binary for node in cluster.nodes.values()} == {binary}


def _with_fault(steps: list[Step], fault: Step) -> list[Step]:
    return [*steps[:30], fault, *steps[30:]]


def _upgrade(cluster: Cluster, slot: str) -> None:
    """Drains a node, and starts the new program in its directory."""
    node = cluster.nodes[slot]
    drain = cluster.nodes["a"].run("drain", node.id, f"--timeout={TIMEOUT_S}s")
    assert drain.returncode == 0, drain.stderr
    node.process.wait(TIMEOUT_S)
    cluster.start(slot, node.directory)
    _await_voters(cluster)


def _await_voters(cluster: Cluster) -> None:
    eventually(lambda: cluster.nodes[SERVERS[0]].run("controlplane", "servers").stdout.count("voting") == len(SERVERS), "all servers to vote")
