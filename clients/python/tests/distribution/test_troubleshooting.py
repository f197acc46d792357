"""Provokes each symptom of docs/troubleshooting.md.

It compares the real message with the words that the page quotes.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, Nodes, loopback_host, nodes

import mobula
from mobula.util import placement_group
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

ROOT = Path(__file__).resolve().parents[4]
PAGE = ROOT / "docs" / "troubleshooting.md"

pytestmark = pytest.mark.long(ci=True)


@dataclass(slots=True, frozen=True)
class Setting:
    """A head with one CPU, to which this process is connected, and a way to start more nodes."""

    group: Nodes
    head: Node
    directory: Path
    patch: pytest.MonkeyPatch

    def explain(self, ref: mobula.ObjectRef[Any], words: str) -> None:
        """Waits until ``mobula explain`` prints the words for the task of a ref."""

        def explanation() -> str:
            return self.head.run("explain", ref.task_id().hex()).stdout

        eventually(lambda: words in explanation(), explanation, pause=0.2)

    def refused_join(self, words: str, *flags: str, address: str = "", token: str = "") -> None:
        """Checks that ``mobula join`` fails with the words. By default, it uses the head's address and token."""
        _, own_address, _, own_token = self.head.join_arguments()
        done = self.head.run(
            "join",
            address or own_address,
            f"--token={token or own_token}",
            f"--dir={self.directory}",
            "--cpus=0",
            *flags,
        )
        assert done.returncode == 1
        assert words in done.stderr


Provocation = Callable[[Setting, str], None]
SYMPTOMS: dict[str, Provocation] = {}


def symptom(words: str) -> Callable[[Provocation], Provocation]:
    """Registers the function that provokes the symptom with these words in its first cell."""
    return lambda provoke: SYMPTOMS.setdefault(words, provoke)


@contextlib.contextmanager
def fails_with(words: str) -> Iterator[None]:
    """Expects an exception with the words in its class name or its message."""
    with pytest.raises((mobula.exceptions.RayError, TypeError)) as raised:
        yield
    assert words in f"{raised.typename}: {raised.value}"


def run(function: Callable[..., object], *arguments: object, **options: Any) -> None:
    mobula.get(mobula.remote(function).options(max_retries=0, **options).remote(*arguments), timeout=SECONDS)


def actor(**options: Any) -> Any:
    """Starts an actor that runs any function. The class is local, so that workers need not import this module."""

    class Runner:
        def run(self, function: Callable[..., object], *arguments: object) -> object:
            return function(*arguments)

    return mobula.remote(Runner).options(**options).remote()


@symptom("infeasible")
def request_a_missing_gpu(setting: Setting, words: str) -> None:
    setting.explain(mobula.remote(num_gpus=1)(lambda: None).remote(), words)


@symptom("short of CPU")
def hold_the_only_cpu(setting: Setting, words: str) -> None:
    holder = actor(num_cpus=1)
    mobula.get(holder.run.remote(int), timeout=SECONDS)
    setting.explain(mobula.remote(lambda: None).remote(), words)


@symptom("waits for 1 argument")
def pass_an_unfinished_result(setting: Setting, words: str) -> None:
    unfinished = mobula.remote(num_gpus=1)(lambda: None).remote()
    setting.explain(mobula.remote(lambda _: None).remote(unfinished), words)


@symptom("waits for the transfer")
def read_a_value_of_a_stopped_node(setting: Setting, words: str) -> None:
    member = setting.group.start("member", *setting.head.join_arguments(), "--resource=far=1")
    value = mobula.remote(resources={"far": 1})(lambda: bytes(8 << 20)).remote()
    mobula.wait([value], fetch_local=False)
    member.process.send_signal(signal.SIGSTOP)
    here = NodeAffinitySchedulingStrategy(setting.head.id, soft=False)
    setting.explain(mobula.remote(scheduling_strategy=here)(lambda _: None).remote(value), words)
    member.process.send_signal(signal.SIGCONT)


@symptom("placement group")
def use_a_group_that_does_not_fit(setting: Setting, words: str) -> None:
    strategy = PlacementGroupSchedulingStrategy(placement_group([{"CPU": 1}] * 2))
    setting.explain(mobula.remote(scheduling_strategy=strategy)(lambda: None).remote(), words)


@symptom("deadlock")
def let_an_actor_wait_for_itself(setting: Setting, words: str) -> None:
    runner = actor()
    setting.explain(runner.run.remote(lambda own: mobula.get(own.run.remote(int)), runner), words)


@symptom("WorkerCrashedError")
def crash_a_worker(setting: Setting, words: str) -> None:
    """Also follows the advice, because the output of native code belongs to no task."""
    ref = mobula.remote(max_retries=0)(lambda: os._exit(os.write(2, b"native output\n"))).remote()
    with pytest.raises(getattr(mobula.exceptions, words)):
        mobula.get(ref, timeout=SECONDS)
    (file,) = re.findall(r"run: mobula logs (\S+)", setting.head.run("logs", "--task", ref.task_id().hex()).stderr)
    eventually(
        lambda: "native output" in setting.head.run("logs", file).stdout, lambda: "the worker's log lacks its last line"
    )


@symptom("ActorDiedError")
def crash_an_actor(_: Setting, words: str) -> None:
    runner = actor()
    with fails_with(words):
        mobula.get(runner.run.remote(os._exit, 3), timeout=SECONDS)


@symptom("OutOfMemoryError")
def exceed_the_memory_threshold(setting: Setting, words: str) -> None:
    mobula.shutdown()
    setting.patch.setenv("MOBULA_MEMORY_THRESHOLD", "0.00001")
    mobula.init("local", num_cpus=1)
    with fails_with(words):
        run(lambda: (bytearray(64 << 20), time.sleep(3600)))


def output_of(setting: Setting, program: str) -> str:
    """Runs a program for Ray on the head, and returns what it has written to its standard error."""
    (setting.directory / "program.py").write_text(program)
    return subprocess.run(
        [sys.executable, "-m", "mobula.ray", "program.py"],
        cwd=setting.directory,
        env=os.environ | {"MOBULA_ADDRESS": str(setting.head.directory)},
        capture_output=True,
        text=True,
        timeout=SECONDS,
        check=False,
    ).stderr


@symptom("Unhandled error")
def drop_a_failed_ref(setting: Setting, words: str) -> None:
    wait = "ray.get(ray.remote(lambda: time.sleep(1)).remote())"
    assert words in output_of(setting, f"import ray, time\nray.remote(lambda: 1 / 0).remote()\n{wait}")


@symptom("StoreFull")
def overfill_a_store_without_spilling(_: Setting, words: str) -> None:
    mobula.shutdown()
    mobula.init(
        "local", num_cpus=1, object_store_memory=1 << 20, _system_config={"automatic_object_spilling_enabled": False}
    )
    with fails_with(words):
        mobula.put(bytes(2 << 20))


@symptom("No module named")
def call_a_module_that_workers_lack(setting: Setting, words: str) -> None:
    (setting.directory / "only_on_the_driver.py").write_text("def work(): pass")
    setting.patch.syspath_prepend(setting.directory)
    work = importlib.import_module("only_on_the_driver").work
    shutil.rmtree(setting.directory)  # The node now lacks the file, as another machine would.
    with fails_with(words):
        run(lambda: work())
    del sys.modules[work.__module__]


@symptom("RuntimeEnvSetupError")
def name_a_missing_archive(setting: Setting, words: str) -> None:
    with fails_with(words):
        run(lambda: None, runtime_env={"working_dir": (setting.directory / "missing.zip").as_uri()})


@symptom("requires a configuration")
def call_go_without_its_configuration(setting: Setting, words: str) -> None:
    program = setting.directory / "program"
    subprocess.run(["go", "build", "-trimpath", "-o", program, "./tests/unconfigured"], cwd=ROOT, check=True)
    work = mobula.go_function("github.com/mobula-dev/mobula/tests/unconfigured.Work", executable=str(program))
    with fails_with(words):
        mobula.get(work.remote(), timeout=SECONDS)


@symptom("cannot pickle")
def pass_a_lock(_: Setting, words: str) -> None:
    with fails_with(words):
        run(lambda _: None, threading.Lock())


@symptom("assignment destination is read-only")
def change_a_shared_array(_: Setting, words: str) -> None:
    import numpy as np

    with fails_with(words):
        run(lambda array: array.fill(1), np.zeros(100_000))


@symptom("is not part of this version of Mobula")
def use_a_missing_name(setting: Setting, words: str) -> None:
    assert words in output_of(setting, "from ray.dashboard.head import DashboardHead\nDashboardHead()")


@symptom("nothing is listening at")
def join_a_closed_port(setting: Setting, words: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        setting.refused_join(words, address=f"127.0.0.1:{closed.getsockname()[1]}")


@symptom("does not answer")
def join_a_silent_port(setting: Setting, words: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        setting.refused_join(words, address=f"127.0.0.1:{silent.getsockname()[1]}")


@symptom("cannot reach this node at")
def advertise_a_closed_port(setting: Setting, words: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        flags = f"--listen={loopback_host()}", f"--advertise=127.0.0.1:{closed.getsockname()[1]}"
        member = setting.group.start("unreachable", *setting.head.join_arguments(), *flags)
        eventually(lambda: words in member.log(), member.log)


@symptom("the token is not valid for this cluster")
def join_with_a_wrong_token(setting: Setting, words: str) -> None:
    token = setting.head.join_arguments()[-1]
    setting.refused_join(words, token=("b" if token[0] == "a" else "a") + token[1:])


@symptom("belongs to another cluster")
def join_with_the_token_of_another_cluster(setting: Setting, words: str) -> None:
    setting.refused_join(
        words, token=setting.group.start("other", "up", f"--listen={loopback_host()}").join_arguments()[-1]
    )


@symptom("is already running on")
def join_with_a_copied_directory(setting: Setting, words: str) -> None:
    member = setting.group.start("member", *setting.head.join_arguments(), f"--listen={loopback_host()}")
    shutil.copy(member.directory / "node", setting.directory)
    setting.refused_join(words, f"--listen={loopback_host()}")


@pytest.fixture
def setting(binary: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Setting]:
    with nodes(binary) as group:
        head = group.start("head", "up", f"--listen={loopback_host()}", "--gpus=0")
        directory = group.directory / "scratch"
        directory.mkdir(mode=0o700)
        mobula.init(str(head.directory))
        yield Setting(group, head, directory, monkeypatch)
        mobula.shutdown()


@pytest.mark.parametrize("words", SYMPTOMS)
def test_the_symptom_has_the_words_of_the_page(setting: Setting, words: str) -> None:
    SYMPTOMS[words](setting, words)


def test_every_symptom_of_the_page_is_provoked() -> None:
    first_cells = re.findall(r"^\| (?!You see )(.*?) \|", PAGE.read_text(), re.MULTILINE)
    assert first_cells == [f"`{words}`" for words in SYMPTOMS]
