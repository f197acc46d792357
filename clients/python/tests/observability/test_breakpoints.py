"""Breakpoints in tasks on a second node. The driver and the terminal reach the cluster through its gateway."""

from __future__ import annotations

import contextlib
import os
import random
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest
from support.eventually import SECONDS, eventually
from support.nodes import environment, nodes
from support.terminal import Terminal, place

import mobula
from mobula._debug.terminal import list_paused
from mobula.exceptions import RayTaskError, TaskCancelledError

SOURCE = """
def double(x):
    y = 2 * x
    return y

def work(n):
    total = 0
    breakpoint(header="started")
    for i in range(n):
        total += double(i)
        if i % 3 == 2:
            breakpoint()
    return total
"""
COMMANDS = [
    "next",
    "step",
    "continue",
    "list",
    "ll",
    "args",
    "p total",
    "pp n",
    "!total = 7",
    "print('é', i)",
    "display total",
    "1/0",
    "",
    "down",
]
POST_MORTEM = {"env_vars": {"RAY_DEBUG_POST_MORTEM": "1"}}


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("project").resolve()
    (directory / "work.py").write_text(SOURCE)
    return directory


@pytest.fixture(scope="module")
def cluster(binary: str, project: Path) -> Iterator[None]:
    with nodes(binary) as group, pytest.MonkeyPatch.context() as patch:
        head = group.start("head", "up", "--cpus=0", "--listen=127.0.0.1")
        group.start("member", *head.join_arguments())
        for name in os.environ.keys() - environment().keys():
            patch.delenv(name)
        patch.setenv("RAY_AUTH_TOKEN", head.token)
        patch.setenv("MOBULA_ADDRESS", head.url.replace("http", "mobula"))
        patch.setenv("MOBULA_PYTHON", sys.executable)
        mobula.init(runtime_env={"working_dir": str(project)})
        yield
        mobula.shutdown()


@pytest.fixture(autouse=True)
def no_actor_is_left(cluster: None) -> Iterator[None]:
    yield
    eventually(lambda: not mobula.list_named_actors(all_namespaces=True), "the exit of the debuggers' actors")


def run(*command: str, commands: str = "") -> str:
    done = subprocess.run(command, input=commands, capture_output=True, text=True, timeout=3 * SECONDS, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def await_paused(count: int = 1) -> None:
    eventually(lambda: len(list_paused()) == count, f"{count} paused tasks", pause=0.1)


def debug(commands: str, *arguments: str) -> str:
    await_paused()
    return run(os.environ["MOBULA_BINARY"], *(arguments or ["debug"]), commands=commands)


@contextlib.contextmanager
def attached(binary: str) -> Iterator[Terminal]:
    with place(binary) as here, Terminal([binary, "debug"], here) as terminal:
        terminal.expect(r"\(Pdb\) ")
        yield terminal


def pausing(**options: Any) -> Any:
    def pause(x: int) -> int:
        breakpoint()
        return x

    return mobula.remote(pause).options(**options)


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
def test_pdb_answers_as_in_a_direct_call(project: Path, seed: int) -> None:
    path = project / "work.py"
    path.write_text(SOURCE)
    script = "\n".join([*random.Random(seed).choices(COMMANDS, k=40), *["continue"] * 21, ""])
    # The same debugger serves each breakpoint of a task.
    hook = (
        "d = pdb.Pdb(readrc=False); sys.breakpointhook = lambda header='': (header and d.message(header), "
        "d.set_trace(sys._getframe(1)))"
    )
    program = f"import pdb, runpy, sys; {hook}; print(runpy.run_path({str(path)!r})['work'](60), end='')"
    direct = run(sys.executable, "-c", program, commands=script)
    module: dict[str, Any] = {"__name__": "__main__"}
    exec(compile(SOURCE, path, "exec"), module)
    path.unlink()  # Another machine has only the copy.
    ref = mobula.remote(module["work"]).remote(60)
    remote = debug(script, "debug", ref.task_id().hex())
    assert remote.removesuffix("The task has finished.\n") + str(mobula.get(ref)) == direct


@pytest.mark.long
def test_a_paused_task_keeps_its_cpu_opens_no_port_and_can_be_cancelled() -> None:
    def ports() -> set[Any]:
        found = set()
        for process in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.Error):
                found |= {c.laddr for c in process.net_connections() if c.status == psutil.CONN_LISTEN}
        return found

    before = ports()
    ref = pausing().remote(1)
    await_paused()
    queued = mobula.remote(lambda: sys.gettrace()).remote()
    assert ref.task_id().hex() in debug("", "debug", "--list")
    assert ports() <= before and not mobula.wait([queued], timeout=0)[0]
    mobula.cancel(ref)
    with pytest.raises(TaskCancelledError):
        mobula.get(ref, timeout=SECONDS)
    assert mobula.get(queued, timeout=SECONDS) is None


def test_post_mortem_stops_at_the_first_failure_and_keeps_the_error() -> None:
    child = mobula.remote(lambda x: x / 0)
    ref = mobula.remote(runtime_env=POST_MORTEM)(lambda: mobula.get(child.remote(41))).remote()
    output = debug("p x + 1\nwhere\ncontinue\n", "ray", "debug")
    assert output.startswith("ZeroDivisionError") and "(Pdb) 42\n" in output and "worker.py" not in output
    with pytest.raises(ZeroDivisionError):
        mobula.get(ref, timeout=SECONDS)


def test_a_breakpoint_in_a_forked_child_is_an_error() -> None:
    def fork() -> int:
        if not (pid := os.fork()):
            try:
                breakpoint()
            except RuntimeError as e:
                os._exit(7 if "forked process" in str(e) else 1)
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    assert mobula.get(mobula.remote(fork).remote(), timeout=SECONDS) == 7


@pytest.mark.long
def test_stepping_stays_out_of_the_runtime_and_leaves_nothing_in_the_worker() -> None:
    def nested(held: list[Any]) -> int:
        from mobula.ray.util import pdb

        pdb.set_trace()
        value = mobula.get(mobula.put(3))
        return value

    held = mobula.remote(type("Held", (), {})).options(name="held", num_cpus=0).remote()
    ref = mobula.remote(nested).remote([held])
    del held
    output = debug("where\ndisplay 1\ninteract\n" + "step\n" * 5)
    assert output.endswith("The task has finished.\n") and "not available" in output and "mobula/_" not in output
    assert mobula.get([ref, mobula.remote(lambda: sys.gettrace()).remote()], timeout=SECONDS) == [3, None]


@pytest.mark.long
def test_quit_fails_the_task_without_a_post_mortem() -> None:
    ref = pausing(runtime_env=POST_MORTEM).remote(1)
    assert debug("quit\n").endswith("The task has failed.\n")
    with pytest.raises(RayTaskError, match="BdbQuit"):
        mobula.get(ref, timeout=SECONDS)


@pytest.mark.long
@pytest.mark.parametrize("variable", ["PYTHONBREAKPOINT", "MOBULA_DEBUG_WAIT_SECONDS"])
def test_a_task_continues_without_a_terminal(variable: str) -> None:
    assert mobula.get(pausing(runtime_env={"env_vars": {variable: "0"}}).remote(1), timeout=SECONDS) == 1


@pytest.mark.long
def test_the_terminal_exits_if_the_worker_is_killed(binary: str) -> None:
    ref = pausing(max_retries=0).remote(1)
    with attached(binary) as terminal:
        terminal.type("p 'pid', __import__('os').getpid()\n")
        os.kill(int(terminal.expect(r"(?<='pid', )\d+(?=\))")), signal.SIGKILL)
        assert terminal.wait() == 1 and "worker has exited" in terminal.text
    with pytest.raises(mobula.exceptions.WorkerCrashedError):
        mobula.get(ref, timeout=SECONDS)


@pytest.mark.long
def test_the_task_continues_only_after_its_terminal_is_killed(binary: str) -> None:
    ref = pausing(runtime_env={"env_vars": {"MOBULA_DEBUG_WAIT_SECONDS": "15"}}).remote(1)
    with attached(binary):
        assert not mobula.wait([ref], timeout=18)[0]
    assert mobula.get(ref, timeout=SECONDS) == 1


@pytest.mark.long
def test_another_terminal_takes_over(binary: str) -> None:
    ref = pausing().remote(1)
    with attached(binary) as first:
        assert "Detached" in debug("!x = 5\n")
        assert first.wait() == 1 and "another terminal" in first.text
    debug("continue\n")
    assert mobula.get(ref, timeout=SECONDS) == 5


@pytest.mark.long
def test_a_ninth_task_skips_its_breakpoint(binary: str) -> None:
    _, paused = mobula.wait([pausing(num_cpus=0).remote(i) for i in range(9)], timeout=2 * SECONDS)
    await_paused(8)
    assert len(paused) == 8 and run(binary, "debug", commands="3\ncontinue\n").endswith("The task has finished.\n")
    for ref in paused:
        mobula.cancel(ref)


@pytest.mark.long
def test_a_thread_without_a_task_pauses() -> None:
    def pause(x: int) -> int:
        breakpoint()
        return x

    def in_thread() -> int:
        from concurrent.futures import ThreadPoolExecutor

        return ThreadPoolExecutor().submit(pause, 1).result()

    ref = mobula.remote(in_thread).remote()
    debug("!x = 2\ncontinue\n")
    assert mobula.get(ref, timeout=SECONDS) == 2


DETACHED = """
import mobula

@mobula.remote(name="kept", namespace="tests", lifetime="detached", num_cpus=1, max_concurrency={})
class Kept:
    {} echo(self, x):
        breakpoint()
        return x

mobula.get(Kept.remote().__ray_ready__.remote())
"""


@pytest.mark.long
@pytest.mark.parametrize(("concurrency", "keyword"), [(1, "def"), (2, "def"), (2, "async def")])
def test_a_detached_actor_pauses_after_its_job_has_ended(concurrency: int, keyword: str) -> None:
    run(sys.executable, "-c", DETACHED.format(concurrency, keyword))
    actor = mobula.get_actor("kept", "tests")
    try:
        cancelled = actor.echo.remote(1)
        await_paused()
        mobula.cancel(cancelled)
        await_paused(0)
        ref = actor.echo.remote(1)
        debug("!x = 2\nnext\nnext\nnext\n")
        assert mobula.get(ref, timeout=SECONDS) == 2
    finally:
        mobula.kill(actor)
