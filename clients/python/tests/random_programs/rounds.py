"""Runs one program, and checks the cluster afterwards."""

from __future__ import annotations

import json
import tempfile
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

from support.eventually import eventually

from . import baseline
from .cluster import TIMEOUT_S, Cluster
from .driver import Driver, Hang
from .faults import Faults
from .on_hosts import HostCluster, HostFaults
from .program import FAULTS, HOST_FAULTS
from .remote import Violation
from .steps import HOME, Step


class RoundFailed(Exception):
    """A round has failed. The text has the reason, the faults and the program. The cluster must not be used again."""


def run_round(
    cluster: Cluster,
    title: str,
    steps: list[Step],
    *,
    last: bool = True,
    patience: float = TIMEOUT_S,
    meanwhile: Future[None] | None = None,
) -> Counter[str]:
    """Runs a program and returns how its values turned out.

    Starting a job costs as much as running a program, so the job continues with the next round unless this one is the
    ``last``. A step or a cleanup that takes more than
    ``patience`` seconds has hung. The cleanup first waits for ``meanwhile``.
    """
    directory = Path(tempfile.mkdtemp(prefix="round-", dir=cluster.directory))
    directory.chmod(0o777)  # On separate hosts, the tasks belong to another user.
    driver = cluster.driver
    faults = (HostFaults if isinstance(cluster, HostCluster) else Faults)(cluster, directory)
    doing = "init"
    try:
        driver.begin(cluster.nodes[HOME].directory, steps, directory, patience)
        for step in _with_final_checks(steps, driver):
            doing = str(step)
            faults.begin(step) if step.op in FAULTS | HOST_FAULTS else driver.perform(step)
        doing = "the cleanup"
        faults.finish()
        if meanwhile is not None:
            meanwhile.result()
        outcomes = driver.finish()
        _check_nodes_run(cluster)
        _await_nothing(lambda: baseline.left_in_job(cluster), patience)
        if last:
            driver.shutdown()
            _await_nothing(lambda: baseline.left_after_job(cluster), patience)
        _check_incarnations(directory, faults.killed)
        _check_logs(cluster)
    except Exception as error:
        reason = str(error) if isinstance(error, Violation) else "".join(traceback.format_exception_only(error)).strip()
        lines = [
            f"{title} failed at `{doing}`: {reason}",
            *_diagnosis(cluster, driver.awaited() if isinstance(error, Hang) else ""),
        ]
        driver.shutdown()
        with suppress(Exception):  # The first failure is the one to report.
            faults.finish()
        raise RoundFailed("\n".join([*lines, "Faults:", *faults.history, "Program:", *map(str, steps)])) from None
    return outcomes


def _with_final_checks(steps: list[Step], driver: Driver) -> Iterator[Step]:
    yield from steps
    yield from (Step("check", target=name) for name in driver.values())


def _await_nothing(left: Callable[[], Iterator[str]], patience: float) -> None:
    eventually(
        lambda: not list(left()), lambda: "the release of what has leaked:\n" + "\n".join(left()), patience, pause=0.5
    )


def _check_nodes_run(cluster: Cluster) -> None:
    for node in cluster.nodes.values():
        if node.stopped_by_itself():
            raise Violation(f"{node.directory.name} has stopped by itself")


def _check_incarnations(directory: Path, killed: set[str]) -> None:
    """Fails if two incarnations of an actor have overlapped.

    The workers of a killed node may outlive it for a moment.
    """
    for path in directory.glob("*.overlaps"):
        for overlap in map(json.loads, path.read_text().splitlines()):
            if overlap["old"] not in killed:
                raise Violation(
                    f"the actor {path.stem} started on node {overlap['new']} while it still ran on node "
                    f"{overlap['old']}"
                )


def _check_logs(cluster: Cluster) -> None:
    for node in cluster.started:
        if "\npanic: " in node.log() or "\nfatal error: " in node.log():
            raise Violation(f"{node.directory.name} has crashed")


def _diagnosis(cluster: Cluster, awaited: str) -> Iterator[str]:
    if awaited:
        explained = cluster.nodes[HOME].run("explain", awaited)
        yield explained.stdout + explained.stderr
    for node in cluster.started:
        before, found, after = node.log().partition("\npanic: ")
        if found or (node in cluster.nodes.values() and node.process.poll() is not None):
            yield f"{node.directory.name} has exited:\n{before[-500:]}{found}{after[:3000]}"
    yield "Nodes: " + ", ".join(f"{node.directory.name} is {node.id[:8]}" for node in cluster.started[-12:])
