"""Several jobs on one cluster: fair shares and priorities."""

import contextlib
import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.drivers import KINDS, Clock, driver, sleep
from support.eventually import eventually
from support.nodes import Node, Nodes, nodes

import mobula


@contextlib.contextmanager
def cluster_of(binary: str, *cpus: int) -> Iterator[tuple[Nodes, Node, str]]:
    """Starts a node for each number of CPUs. Yields the nodes, their head and its address."""
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen=127.0.0.1", f"--cpus={cpus[0]}")
        for i, count in enumerate(cpus[1:]):
            group.start(f"member{i}", *head.join_arguments(), f"--cpus={count}")
        yield group, head, str(head.directory)


def waiting(head: Node) -> str:
    """Returns the waiting work as the dashboard gets it."""
    with contextlib.closing(head.connect()) as connection:
        headers = {"Authorization": f"Bearer {head.token}", "Content-Type": "application/json"}
        connection.request("POST", "/api/rpc/GetWaiting", '{"scope": "SCOPE_CLUSTER"}', headers)
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
        return answer.read().decode()


@pytest.mark.long
def test_every_kind_of_work_starts_beside_the_backlog_of_another_job(binary: str) -> None:
    with cluster_of(binary, 0, 2, 2) as (_, _, address), driver(address) as first, driver(address) as late:
        first("fill([0.1, 0.13, 0.17] * 5000, finished=16)")
        for work in ("'task', 2", "'nested'", "'actor'", "'group', 2, 'STRICT_SPREAD'"):
            late(f"first_start({work})")


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "state"), [("task", "short of CPU"), ("actor", "short of CPU"), ("group", "wait for running tasks")]
)
def test_work_that_waits_for_its_turn_moves_to_a_node_that_joins(
    binary: str, tmp_path: Path, kind: str, state: str
) -> None:
    gate = tmp_path / "gate"
    with (
        ThreadPoolExecutor() as pool,
        cluster_of(binary, 0, 1) as (group, head, address),
        driver(address) as first,
        driver(address, 9) as late,
    ):
        first(f"keep(hold.remote('{gate}'))")
        eventually(gate.exists)
        started = pool.submit(late, f"first_start('{kind}')")
        eventually(lambda: state in waiting(head), lambda: waiting(head))
        assert not started.done(), "a priority has stopped running work"
        group.start("idle", *head.join_arguments())
        started.result()


@pytest.mark.quick_cases("one node")
@pytest.mark.parametrize("cpus", [(1,), (0, 1)], ids=["one node", "behind a head"])
def test_the_job_that_is_ahead_is_named(binary: str, tmp_path: Path, cpus: tuple[int, ...]) -> None:
    gate = tmp_path / "gate"
    with cluster_of(binary, *cpus) as (_, head, address), driver(address, 5) as high, driver(address) as low:
        high(f"keep(hold.remote('{gate}'))")
        eventually(gate.exists)
        ref = low("keep(sleep.remote())")
        ahead = f"job {high('mobula.get_runtime_context().get_job_id()')} is ahead with priority 5"
        eventually(lambda: ahead in waiting(head), lambda: waiting(head))
        eventually(lambda: ahead in head.must("explain", ref), lambda: head.must("explain", ref))
        gate.unlink()
        low("mobula.get(_kept, timeout=60)")


def test_tasks_start_by_priority_and_a_task_without_its_arguments_delays_none(binary: str, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    with cluster_of(binary, 1) as (_, head, address), driver(address) as job:
        job(f"keep(hold.remote('{gate}'))")
        eventually(gate.exists)
        job(
            "keep(mobula.remote(lambda _: "
            "time.monotonic()).options(priority=9).remote(sleep.options(priority=-9).remote()))"
        )
        job("[keep(sleep.options(priority=priority).remote()) for priority in (-1, 0, 3, 7)]")
        eventually(lambda: "ahead with priority 7" in waiting(head), lambda: waiting(head))
        gate.unlink()
        starts = job("mobula.get(_kept[1:], timeout=60)")
        assert starts == sorted(starts, reverse=True)


@pytest.mark.parametrize("priority", [10, -10, True, 1.5])
def test_an_invalid_priority_is_refused(monkeypatch: pytest.MonkeyPatch, priority: int) -> None:
    for remote in (sleep, Clock):
        with pytest.raises((TypeError, ValueError), match="priority"):
            remote.options(priority=priority)
    with pytest.raises(ValueError, match="priority must be"):
        mobula.init("local", priority=priority)
    monkeypatch.setenv("MOBULA_PRIORITY", str(priority))
    with pytest.raises(ValueError, match="MOBULA_PRIORITY must be"):
        mobula.init("local")


TASK_SECONDS = 1.0
WORKER_START_SECONDS = 1.0  # A nested task needs a second worker.


def waits_of_a_mix(binary: str, seed: int, head: tuple[int, ...]) -> dict[str, float]:
    """Fills a node with the backlogs of one or two jobs, and returns the waits of jobs that arrive afterwards."""
    draw = random.Random(seed)
    waits = {}
    cpus = draw.choice([2, 4])
    with cluster_of(binary, *head, cpus) as (_, _, address), contextlib.ExitStack() as stack:
        for _ in range(draw.randint(1, 2)):
            lengths = [draw.uniform(0.5, 1) * TASK_SECONDS for _ in range(20)]
            stack.enter_context(driver(address))(f"fill({lengths} * 200, {cpus}, {draw.choice([0.5, 1])})")
        for kind in draw.sample(KINDS, len(KINDS)):
            with driver(address, draw.choice([0, 0, 3])) as late:
                late("start_workers()")
                waits[kind] = late(f"first_start('{kind}', {draw.choice([1, 2])})")
    return waits


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_a_late_job_starts_about_as_soon_as_on_a_single_node(binary: str, seed: int) -> None:
    single = waits_of_a_mix(binary, seed, ())
    behind_head = waits_of_a_mix(binary, seed, (0,))
    for kind in KINDS:
        assert behind_head[kind] <= single[kind] + 2 * TASK_SECONDS + WORKER_START_SECONDS, (single, behind_head)


@pytest.mark.long
@pytest.mark.parametrize("of", ["job", "task"])
def test_a_higher_backlog_behind_a_head_is_not_interrupted(binary: str, of: str) -> None:
    with cluster_of(binary, 0, 2) as (_, _, address), driver(address) as low, driver(address, 1) as other:
        low("fill([0.3] * 40, finished=4)")
        high = (other if of == "job" else low)(
            "sorted(mobula.get([sleep.options(priority=1).remote(0.3) for _ in range(24)]))"
        )
        starts = low("mobula.get(_kept)")
        assert max(starts) > high[-1]
        assert not [start for start in starts if high[6] < start < high[-3]]  # The first tasks wait for workers.
