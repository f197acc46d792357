"""The commands that search logs, sum memory, show stacks and stop work, on a cluster of two nodes."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

import mobula
from mobula._program.node import find_binary
from mobula._worker import stacks
from mobula.cluster_utils import Cluster
from mobula.exceptions import ActorDiedError, TaskCancelledError

FAR: dict[str, Any] = {"resources": {"far": 0.01}}


class Commands:
    """Runs commands against the head, to which the test's driver is connected, or against the far node."""

    def __init__(self, head: str, far: str) -> None:
        self.head = head
        self.far = far

    def run(self, *args: str, far: bool = False) -> subprocess.CompletedProcess[str]:
        command = [find_binary(), *args, "--address", self.far if far else self.head]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    def text(self, *args: str, far: bool = False) -> str:
        done = self.run(*args, far=far)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def json(self, *args: str, far: bool = False) -> Any:
        return json.loads(self.text(*args, "--json", far=far))

    def stacks(self, task: str) -> Any:
        """Returns the stacks of the task's worker.

        A worker that gets no CPU time can miss a request, so this asks until it answers.
        """

        def answer() -> Any:
            done = self.run("stack", task, "--json")
            (worker,) = json.loads(done.stdout)["workers"] if done.returncode == 0 else [{}]
            return [stack for stack in worker.get("stacks") or () if stack.get("task_id")]

        return eventually(answer, "an answer of the worker")

    def lines(self, *args: str) -> list[str]:
        return [json.loads(line)["text"] for line in self.text("logs", "--json", *args).splitlines()]


@pytest.fixture(scope="module")
def cli(module_cluster: Cluster) -> Commands:
    module_cluster.add_node(num_cpus=1)
    far = module_cluster.add_node(num_cpus=1, resources={"far": 1})
    mobula.init(module_cluster.address, log_to_driver=False)
    assert module_cluster.head_node is not None
    return Commands(module_cluster.head_node.directory, far.directory)


def job() -> str:
    return mobula.get_runtime_context().get_job_id()


@mobula.remote(num_cpus=0)
def say(text: str) -> None:
    print(text)


def spin_until(flag: Path) -> None:
    while not flag.exists():
        sum(range(20_000))


@mobula.remote(num_cpus=0)
def spin(started: Path, flag: Path) -> None:
    started.touch()
    spin_until(flag)


class Talker:
    def __init__(self) -> None:
        print(f"talker is in process {os.getpid()}")

    def pid(self) -> int:
        return os.getpid()


def test_a_search_finds_the_lines_of_all_nodes_in_order(cli: Commands) -> None:
    refs = []
    for i in range(4):
        refs.append(say.options(**(FAR if i % 2 else {})).remote(f"Needle {i} <b>"))
        mobula.get(refs[-1])
        eventually(lambda: len(cli.lines("--grep", "nEEDLE")) == len(refs))
    wanted = [f"Needle {i} <b>" for i in range(4)]
    assert cli.lines("--job", job(), "--function", "say") == wanted
    assert cli.lines("--grep", "needle", "--tail", "3") == wanted[1:]
    assert cli.lines("--job", job(), "--task", refs[1].task_id().hex()) == wanted[1:2]
    assert (
        cli.lines("--grep", "needle", "--stream", "err")
        == cli.lines("--job", "0" * 32)
        == cli.lines("--function", "other")
        == []
    )


def test_a_killed_actor_names_who_killed_it_and_keeps_its_logs(cli: Commands) -> None:
    actor: Any = mobula.remote(Talker).options(num_cpus=0, max_restarts=1, **FAR).remote()
    first = mobula.get(actor.pid.remote())
    actor_id = actor._actor_id.hex()
    cli.text("kill", actor_id, "--restart")
    second = mobula.get(actor.pid.options(max_task_retries=3).remote())
    assert second != first
    assert cli.json("kill", actor_id)["name"].endswith("Talker")
    with pytest.raises(ActorDiedError, match=r"@.* \(mobula kill\) killed it"):
        mobula.get(actor.pid.remote(), timeout=60)
    eventually(
        lambda: (
            cli.lines("--job", job(), "--actor", actor_id) == [f"talker is in process {pid}" for pid in (first, second)]
        )
    )
    assert len(cli.lines("--function", "test_inspect.Talker.__init__")) == 2
    assert "no such worker, task or actor" in cli.run("stack", actor_id).stderr
    assert f"no actor {actor_id} is alive" in cli.run("kill", actor_id).stderr


def test_memory_is_summed_exactly_beyond_the_limit_of_a_list(cli: Commands) -> None:
    small = [mobula.put(b"x" * 100) for _ in range(10_500)]
    site = f"{os.path.basename(__file__)}:{sys._getframe().f_lineno - 1}"
    large = mobula.remote(lambda: bytes(1 << 20)).options(num_cpus=0, **FAR).remote()
    mobula.wait([large], fetch_local=False)
    memory = cli.json("memory", "--job", job(), far=True)
    sites = memory["call_sites"]
    (puts,) = (row for row in sites if row["call_site"].endswith(site))
    assert puts["objects"] == len(small) and puts["size_bytes"] % len(small) == 0 and puts["stored_bytes"] == 0
    assert [row["objects"] for row in sites if row["stored_bytes"] >= 1 << 20] == [1]
    assert memory["total"]["size_bytes"] == sum(row["size_bytes"] for row in sites)
    driver = memory["holders"][0]
    assert (driver["holder"], driver["pid"]) == ("driver", os.getpid()) and driver["objects"] > len(small)
    assert cli.json("memory", "--limit", "1")["truncated"]


def test_a_busy_task_gives_its_stack_and_a_profile_and_can_be_cancelled(cli: Commands, tmp_path: Path) -> None:
    ref = spin.options(**FAR).remote(tmp_path / "started", tmp_path / "never")
    eventually((tmp_path / "started").exists)
    task = ref.task_id().hex()
    (stack,) = cli.stacks(task)
    assert stack["task_id"] == task and stack["frames"][0].startswith(f"spin ({__file__}:")
    folded = f"spin ({__file__});spin_until ({__file__})"
    eventually(
        lambda: folded in cli.run("stack", "--function", "spin", "--duration", "300ms", "--folded").stdout,
        "a sample of the task",
    )
    cli.text("cancel", task, far=True)
    with pytest.raises(TaskCancelledError, match=r"was cancelled by .*@.* \(mobula cancel\)"):
        mobula.get(ref, timeout=60)
    assert "no such worker, task or actor is running" in cli.run("stack", task).stderr


def test_a_suspended_call_of_an_async_actor_has_a_stack(cli: Commands) -> None:
    class Waiter:
        async def wait(self) -> None:
            await asyncio.sleep(600)

        async def ping(self) -> None:
            pass

    actor: Any = mobula.remote(Waiter).options(num_cpus=0).remote()
    ref = actor.wait.remote()
    mobula.get(actor.ping.remote())
    (stack,) = cli.stacks(ref.task_id().hex())
    assert [frame.split(" (")[0].rpartition(".")[2] for frame in stack["frames"]] == ["wait", "sleep"]
    mobula.kill(actor)


@pytest.mark.quick_cases("lock held")
@pytest.mark.parametrize("library", [ctypes.CDLL, ctypes.PyDLL], ids=["lock released", "lock held"])
def test_a_blocking_native_call_shows_and_is_not_interrupted(
    cli: Commands, tmp_path: Path, library: type[ctypes.CDLL]
) -> None:
    @mobula.remote(num_cpus=0, max_calls=1)
    def native(fifo: Path) -> tuple[int, list[int], list[str]]:
        caught: list[int] = []
        for number in signal.SIGPROF, signal.SIGALRM, signal.SIGUSR1, signal.SIGUSR2:
            signal.signal(number, lambda number, _: caught.append(number))
        poll = library(None).poll
        readable = (ctypes.c_int * 2)(os.open(fifo, os.O_RDWR), 1)
        # any signal makes poll fail
        return poll(readable, 1, 120_000), caught, [t.name for t in threading.enumerate() if "stack" in t.name]

    os.mkfifo(fifo := tmp_path / "fifo")
    ref = native.remote(fifo)
    with open(fifo, "wb", buffering=0) as writer:
        eventually(lambda: f"native ({__file__}:" in cli.run("stack", ref.task_id().hex()).stdout)
        writer.write(b"x")
        assert mobula.get(ref, timeout=60) == (1, [], [])


@pytest.mark.parametrize("handled", [False, True], ids=["default", "own handler"])
def test_a_forked_child_writes_no_stacks_into_its_files(cli: Commands, tmp_path: Path, handled: bool) -> None:
    @mobula.remote(num_cpus=0, max_calls=1)
    def fork(data: Path) -> int:
        if handled:
            signal.signal(signal.SIGWINCH, lambda *_: os._exit(7))
        if (child := os.fork()) == 0:
            file = os.open(data, os.O_WRONLY | os.O_CREAT)
            for descriptor in range(3, 64):
                os.dup2(file, descriptor)
            signal.raise_signal(signal.SIGWINCH)
            os._exit(0)
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    assert mobula.get(fork.remote(tmp_path / "data"), timeout=60) == (7 if handled else 0)
    assert (tmp_path / "data").read_text() == ""


def test_reading_frames_leaves_the_collector_as_it_was_and_never_runs_it() -> None:
    collecting_inside: list[bool] = []
    listening = [True]
    sys.addaudithook(
        lambda event, _: (
            collecting_inside.append(gc.isenabled()) if event == "sys._current_frames" and listening else None
        )
    )
    try:
        for switch in gc.disable, gc.enable:
            switch()
            stacks.current_frames()
            assert gc.isenabled() == (switch is gc.enable)
    finally:
        listening.clear()
    assert collecting_inside == [False, False]


DRIVER = """
import sys, time, mobula
mobula.init(sys.argv[1], log_to_driver=False)
print(mobula.get_runtime_context().get_job_id(), flush=True)
try:
    if sys.argv[2] == "sleeping":
        input()
    mobula.get(mobula.remote(lambda: time.sleep(600)).options(resources={"missing": 1}).remote())
except mobula.exceptions.SessionClosedError as e:
    print(e)
"""


@pytest.mark.quick_cases("waiting")
@pytest.mark.parametrize("doing", ["waiting", "sleeping"])
def test_the_driver_of_a_stopped_job_learns_who_stopped_it(cli: Commands, doing: str) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", DRIVER, f"unix:{cli.head}", doing],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as driver:
        assert driver.stdout is not None
        job_id = driver.stdout.readline().strip()
        eventually(
            lambda: job_id in [row["job_id"] for row in cli.json("list", "jobs", far=True)["jobs"]],
            "the record of the job",
        )
        if doing == "waiting":
            eventually(lambda: cli.json("list", "tasks", "--job", job_id)["tasks"], "the task")
        cli.text("stop", job_id, far=True)
        if doing == "waiting":
            eventually(
                lambda: "was stopped by " in cli.text("summary", job_id, "--json").partition('"failures"')[2],
                "the task's error",
            )
        eventually(
            lambda: [row["job_id"] for row in cli.json("list", "jobs", "--state", "stopped")["jobs"]].count(job_id) == 1
        )
        said, _ = driver.communicate("\n", timeout=60)
    assert f"job {job_id} was stopped by " in said and "(mobula stop)" in said
    assert f"no job {job_id} is running" in cli.run("stop", job_id).stderr


NO_ERROR = "the driver closed its session without an error"
UNKNOWN = "the driver's exit status is not known, so it may have failed"
FAILING_DRIVERS = {
    (
        "mobula.init(); mobula.get(mobula.remote(lambda: 1 / 0).remote())"
    ): "the driver raised ZeroDivisionError: division by zero",
    "with mobula.init(): sys.exit(3)": "the driver exited with status 3",
    (
        "mobula.init()\ntry: raise KeyError('\\udc80')\nfinally: mobula.shutdown()"
    ): "the driver raised KeyError: '\\udc80'",
    (
        "mobula.init()\ntry: 1 / 0\nexcept Exception as e: sys.last_value, sys.last_traceback = e, None\nsys.exit()"
    ): NO_ERROR,
    "def main(): mobula.init(); return 4\nsys.exit(main())": "the driver exited with status 4",
    "mobula.init()\ntry: sys.exit(1)\nexcept SystemExit: pass\nraise SystemExit(0)": UNKNOWN,
}


@pytest.mark.quick_cases("uncaught")
@pytest.mark.parametrize(
    ("program", "cause"), FAILING_DRIVERS.items(), ids=["uncaught", "exit", "finally", "handled", "sys.exit", "unknown"]
)
def test_a_job_fails_with_the_exception_of_its_driver(cli: Commands, program: str, cause: str) -> None:
    env = {**os.environ, "MOBULA_ADDRESS": cli.head}
    with subprocess.Popen(
        [sys.executable, "-c", f"import sys, mobula\n{program}"], env=env, stderr=subprocess.DEVNULL
    ) as driver:
        driver.wait(120)
    [job] = eventually(
        lambda: [
            job for job in cli.json("list", "jobs")["jobs"] if job["pid"] == driver.pid and job["state"] != "running"
        ]
    )
    assert (job["state"], job["cause"]) == ("failed" if driver.returncode else "succeeded", cause)
    [row] = [row.split() for row in cli.text("list", "jobs").splitlines() if row.startswith(job["job_id"])]
    assert (row[1], job["exit_status_unknown"]) == (("exited", True) if cause == UNKNOWN else (job["state"], False))


def test_a_generator_that_raises_after_its_first_result_counts_as_failed(cli: Commands) -> None:
    def raises_late() -> Iterator[int]:
        yield 1
        raise ValueError("late")

    first, second = mobula.remote(num_returns=2)(raises_late).options(**FAR).remote()
    mobula.wait([first, second], num_returns=2, timeout=60)
    job = mobula.get_runtime_context().get_job_id()
    eventually(
        lambda: (
            [row["failed"] for row in cli.json("summary", job)["functions"] if "raises_late" in row["function"]] == [1]
        )
    )


@mobula.remote(num_cpus=0)
class Peer:
    def ask(self, other: Any, me: Any) -> None:
        mobula.get(other.reply.remote(me))

    def reply(self, other: Any) -> None:
        mobula.get(other.ping.remote())

    def ping(self) -> None:
        pass


@pytest.mark.long
def test_a_deadlock_between_actors_on_two_nodes_is_reported(cli: Commands) -> None:
    near = Peer.remote()
    far = Peer.options(**FAR).remote()
    asked = near.ask.remote(far, near)
    job = mobula.get_runtime_context().get_job_id()
    [cycle] = eventually(lambda: cli.json("summary", job, far=True)["deadlocks"])
    assert sorted(step["function"].rpartition(".")[2] for step in cycle) == ["ask", "ping", "reply"]
    assert len({step["node_id"] for step in cycle}) == 2
    mobula.kill(far)
    mobula.wait([asked], timeout=60)
    eventually(lambda: not cli.json("summary", job)["deadlocks"])
