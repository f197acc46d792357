"""What user code may do to a worker process, and what it finds there."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import time
from typing import Any

import pytest

import mobula
from mobula import exceptions

pytestmark = pytest.mark.usefixtures("node")


def runs(path: Any) -> int:
    return os.path.getsize(path) if os.path.exists(path) else 0


@mobula.remote(max_retries=1)
def leave(path: str, how: str) -> None:
    with open(path, "a") as f:
        f.write("x")
    if how == "exit":
        sys.exit(3)
    if how == "exit0":
        sys.exit(0)
    if how == "_exit":
        os._exit(5)
    os.kill(os.getpid(), 9)


@pytest.mark.parametrize("how", ["exit", "exit0", "_exit", "kill"])
def test_a_task_that_ends_its_process_is_tried_again_and_then_a_crash(how: str, tmp_path: Any) -> None:
    path = tmp_path / how
    with pytest.raises(exceptions.WorkerCrashedError):
        mobula.get(leave.remote(str(path), how), timeout=60)
    assert runs(path) == 2


def test_an_actor_that_exits_with_0_is_not_restarted_and_one_that_fails_is() -> None:
    @mobula.remote(max_restarts=1)
    class Exits:
        def leave(self, code: Any) -> None:
            sys.exit(code)

        def m(self) -> int:
            return 1

    e = Exits.remote()
    with pytest.raises(exceptions.ActorDiedError):
        mobula.get(e.leave.remote(0), timeout=60)
    with pytest.raises(exceptions.ActorDiedError):
        mobula.get(e.m.remote(), timeout=60)
    e = Exits.remote()
    with pytest.raises(exceptions.RayActorError):
        mobula.get(e.leave.remote(1), timeout=60)
    assert mobula.get(e.m.remote(), timeout=60) == 1


def test_a_task_may_fork() -> None:
    @mobula.remote
    def fork() -> int:
        pid = os.fork()
        if pid == 0:
            return -1  # the child returns too: its outcome is nobody's
        os.waitpid(pid, 0)
        return pid

    assert mobula.get(fork.remote(), timeout=60) > 0
    assert mobula.get(fork.remote(), timeout=60) > 0


def test_a_task_may_close_its_standard_streams() -> None:
    @mobula.remote
    def close() -> int:
        sys.stdout.close()
        sys.stderr.close()
        return 1

    assert mobula.get(close.remote(), timeout=60) == 1


@pytest.mark.long
def test_workers_have_random_numbers_of_their_own() -> None:
    @mobula.remote
    def draw() -> tuple[int, float]:
        time.sleep(0.3)
        return os.getpid(), random.random()

    drawn = dict(mobula.get([draw.remote() for _ in range(8)], timeout=60))
    assert len(set(drawn.values())) == len(drawn)
    numpy = pytest.importorskip("numpy")

    @mobula.remote
    def draw_numpy() -> tuple[int, float]:
        time.sleep(0.3)
        return os.getpid(), float(numpy.random.random())

    drawn = dict(mobula.get([draw_numpy.remote() for _ in range(8)], timeout=60))
    assert len(set(drawn.values())) == len(drawn)


def test_the_role_is_not_inherited_by_subprocesses() -> None:
    @mobula.remote
    def names() -> list[str]:
        import subprocess

        out = subprocess.run(
            [sys.executable, "-c", "import os; print(*os.environ)"], capture_output=True, text=True, check=True
        )
        return [n for n in out.stdout.split() if n.startswith("MOBULA_ROLE")]

    assert mobula.get(names.remote(), timeout=60) == []


def test_init_in_a_worker_is_refused_unless_it_may_be_repeated() -> None:
    @mobula.remote
    def again(**options: Any) -> str:
        return str(mobula.init(**options).address_info["node_id"])

    with pytest.raises(RuntimeError, match="init twice"):
        mobula.get(again.remote(), timeout=60)
    assert mobula.get(again.remote(ignore_reinit_error=True), timeout=60) == mobula.get_runtime_context().get_node_id()


def test_what_a_forked_child_is_sent_waits_until_it_has_handlers_of_its_own() -> None:
    program = """
import os, signal, types
def blocked(): return {signal.SIGTERM, signal.SIGINT} & signal.pthread_sigmask(signal.SIG_BLOCK, ())
at_the_fork = []
# the first to be registered, and so the last to run
os.register_at_fork(before=lambda: at_the_fork.append(len(blocked())))
from mobula import _worker_process
_worker_process._handle_signals(types.SimpleNamespace(pid=os.getpid(), interrupt=lambda *_: None))
child = os.fork()
child and os.wait()  # or their words may mix
print(at_the_fork, blocked(), signal.getsignal(signal.SIGTERM) == signal.SIG_DFL, flush=True)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)
    assert (sorted(done.stdout.splitlines()), done.stderr) == (["[2] set() False", "[2] set() True"], "")


def test_a_new_worker_reads_a_stored_value_without_an_import() -> None:
    """The node's signal may handle the value's frames in the middle of a task, and that task may be importing the same
    module.
    """

    @mobula.remote(runtime_env={"env_vars": {"NEEDS_A_NEW_WORKER": "1"}})
    def imports_of_get(refs: list[Any]) -> list[str]:
        before = set(sys.modules)
        mobula.get(refs)
        return sorted(set(sys.modules) - before)

    assert mobula.get(imports_of_get.remote([mobula.put(bytes(1 << 20))]), timeout=60) == []
