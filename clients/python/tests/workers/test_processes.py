"""What the node tells of work that waits, and how many processes it keeps."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest


def run(script: str) -> subprocess.CompletedProcess[str]:
    """Runs a program of its own, with a node of its own."""
    return subprocess.run(
        [sys.executable, "-c", script],
        cwd=Path(__file__).parents[1],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def test_the_driver_is_told_once_for_each_demand_that_no_node_can_meet() -> None:
    done = run(
        """
import io, sys, mobula
from support.eventually import eventually
sys.stderr = told = io.StringIO()
mobula.init(num_cpus=1, log_to_driver=False)
@mobula.remote
def f(): return 1
refs = [f.options(num_cpus=n).remote() for n in (7, 7, 8)] + [f.options(label_selector={"zone": "b"}).remote()]
def has_been_told():
    assert mobula.wait(refs, timeout=0.1) == ([], refs)
    return all(words in told.getvalue() for words in ("CPU 7", "CPU 8", "zone"))
try:
    eventually(has_been_told)
    mobula.shutdown()
finally:
    sys.stderr = sys.__stderr__
    sys.stderr.write(told.getvalue())
"""
    )
    assert done.returncode == 0, done.stderr
    for told in (
        "it needs CPU 7, and this node has CPU 1",
        "it needs CPU 8, and this node has CPU 1",
        "no node has a label zone that is b",
    ):
        assert done.stderr.count(told) == 1, done.stderr
    assert "submitted at <string>:8" in done.stderr


@pytest.mark.long
def test_an_environment_for_each_task_leaves_few_processes_and_two_that_alternate_stay() -> None:
    done = run(
        """
import mobula, os
mobula.init(num_cpus=1)
@mobula.remote
def process(): return os.getpid(), os.environ["JOB"]
def turn(name):
    pid, job = mobula.get(process.options(runtime_env={"env_vars": {"JOB": name}}).remote(), timeout=60)
    assert job == name
    return pid
pids = [turn(str(i)) for i in range(7)]
assert turn("6") == pids[6] and turn("5") == pids[5] and turn("6") == pids[6]
from support.eventually import eventually
eventually(lambda: sum(os.path.exists(f"{os.getenv('MOBULA_TEST_PROC', '/proc')}/{pid}") for pid in pids) <= 4)
"""
    )
    assert done.returncode == 0, done.stderr


def test_numerical_code_has_as_many_threads_as_its_task_has_cpus() -> None:
    done = run(
        """
import mobula, os
mobula.init(num_cpus=4)
@mobula.remote
def threads():
    named, counted = os.environ["OMP_NUM_THREADS"], None
    try:
        import numpy, threadpoolctl
        counted = [p["num_threads"] for p in threadpoolctl.threadpool_info()]
    except ImportError:
        pass
    return int(named), counted, os.environ.get("MOBULA_OWN_THREADS")
@mobula.remote
class Actor:
    def threads(self): return mobula.get(threads.remote()), os.environ["OMP_NUM_THREADS"]
for cpus in (1, 3, 1, 0, 2.5, 2):  # in workers that are used again
    named, counted, mark = mobula.get(threads.options(num_cpus=cpus).remote())
    assert named == max(1, int(cpus)) and set(counted or [named]) == {named} and mark is None, (cpus, named, counted,
        mark)
assert mobula.get(Actor.options(num_cpus=2).remote().threads.remote())[1] == "2"
assert mobula.get(Actor.remote().threads.remote())[1] == "1"
chosen = {"env_vars": {"OMP_NUM_THREADS": "7"}}
assert mobula.get(threads.options(runtime_env=chosen, num_cpus=2).remote())[0] == 7
"""
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.long
def test_a_number_of_threads_that_the_user_chose_stays() -> None:
    script = (
        "import mobula, os; print(mobula.get(mobula.remote(num_cpus=1)(lambda: "
        "os.environ['OMP_NUM_THREADS']).remote()))"
    )
    done = subprocess.run(
        [sys.executable, "-c", script],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
        env={**os.environ, "OMP_NUM_THREADS": "5"},
    )
    assert done.stdout == "5\n", done.stderr
