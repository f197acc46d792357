"""What tasks, actors and drivers fork is an ordinary process.

Signals, exit handlers and pools work in it as anywhere.
"""

from __future__ import annotations

import atexit
import concurrent.futures
import multiprocessing
import os
import sys
import time

import pytest
import ray

pytestmark = pytest.mark.usefixtures("cluster")
FORK = multiprocessing.get_context("fork")


@ray.remote(num_cpus=0)
class Owner:
    """Has a file that is removed when the actor ends."""

    def __init__(self, path):
        self.path = path
        open(path, "w").close()
        atexit.register(lambda: os.path.exists(path) and os.remove(path))

    def terminate_helpers(self):
        codes = []
        for i in range(6):
            helper = FORK.Process(target=time.sleep, args=(3600,))
            helper.start()
            time.sleep(i * 0.003)
            helper.terminate()
            helper.join(60)
            codes.append(helper.exitcode)
        return codes, os.path.exists(self.path)


@pytest.mark.mobula_only(
    "a helper that a Ray actor forks has the actor's handler of SIGTERM, and ends with 1 or not at all"
)
def test_terminating_a_helper_of_an_actor_runs_none_of_its_exit_handlers(tmp_path):
    owner = Owner.remote(str(tmp_path / "scratch"))
    assert ray.get(owner.terminate_helpers.remote(), timeout=60) == ([-15] * 6, True)


@pytest.mark.quick_cases("fork")
@pytest.mark.parametrize("start", ["fork", "spawn", "forkserver"])
def test_pools_of_processes_work_in_tasks(start):
    @ray.remote(num_cpus=0)
    def work():
        context = multiprocessing.get_context(start)
        with context.Pool(2) as pool, concurrent.futures.ProcessPoolExecutor(1, mp_context=context) as executor:
            return pool.map(abs, [-1, -2]) + list(executor.map(abs, [-3]))

    assert ray.get(work.remote(), timeout=60) == [1, 2, 3]


@pytest.mark.parametrize(
    "leave",
    [
        pytest.param(lambda status: os._exit(status), id="_exit"),
        pytest.param(
            sys.exit, marks=pytest.mark.mobula_only("what a Ray worker forks crashes when it runs exit handlers")
        ),
    ],
)
def test_a_child_that_exits_does_so_with_its_own_status(leave):
    @ray.remote(num_cpus=0)
    def work():
        child = os.fork()
        if child == 0:
            leave(7)
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    assert ray.get(work.remote(), timeout=60) == 7


@pytest.mark.mobula_only("a forked child of a Ray driver hangs or breaks its parent's connections")
def test_a_forked_child_is_told_that_the_session_is_its_parents():
    @ray.remote(num_cpus=0)
    def work():
        return _error_in_child(), ray.get(ray.put(5))

    assert ray.get(work.remote(), timeout=60) == ("SessionClosedError", 5)
    assert _error_in_child() == "SessionClosedError"
    assert ray.get(ray.put(6)) == 6


def _error_in_child():
    read, write = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            ray.get(ray.put(1), timeout=60)
            os.write(write, b"no error")
        except BaseException as e:
            os.write(write, type(e).__name__.encode())
        os._exit(0)
    os.waitpid(child, 0)
    return os.read(read, 100).decode()
