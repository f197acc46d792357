"""More small values than a connection can buffer, which is 256 MiB. nodemanager/node/objects/answers_test.go tests the
same with small limits.
"""

from __future__ import annotations

import subprocess
import sys
import textwrap
from collections.abc import Iterator

import pytest
from support.eventually import SECONDS
from support.nodes import Nodes, environment, nodes

pytestmark = pytest.mark.long

PRELUDE = """
import os, signal
import mobula

COUNT, SIZE = 4000, 95_000

@mobula.remote(num_cpus=0, max_retries=0)
def put_many():
    return [mobula.put(bytes(SIZE)) for _ in range(COUNT)]

def read(refs):
    return sum(map(len, mobula.get(refs))) == COUNT * SIZE
"""


@pytest.fixture
def group(binary: str) -> Iterator[Nodes]:
    with nodes(binary) as group:
        yield group


def run(program: str, **variables: str) -> str:
    command = [sys.executable, "-c", PRELUDE + textwrap.dedent(program)]
    done = subprocess.run(
        command, env=environment(**variables), capture_output=True, text=True, timeout=4 * SECONDS, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_driver_gets_them() -> None:
    assert run("print(read(mobula.get(put_many.remote())))") == "True\n"


def test_a_task_gets_them() -> None:
    assert run("print(mobula.get(mobula.remote(max_retries=0)(read).remote(put_many.remote())))") == "True\n"


def test_a_remote_driver_gets_them(group: Nodes) -> None:
    head = group.start("head", "up")
    address = head.url.replace("http", "mobula")
    assert (
        run("print(read(mobula.get(put_many.remote())))", MOBULA_ADDRESS=address, RAY_AUTH_TOKEN=head.token) == "True\n"
    )


def test_a_driver_gets_them_from_another_node(group: Nodes) -> None:
    head = group.start("head", "up", "--listen", "127.0.0.1")
    group.start("far", *head.join_arguments(), "--resource", "far=1")
    program = "print(read(mobula.get(put_many.options(resources={'far': 1}).remote())))"
    assert run(program, MOBULA_ADDRESS=str(head.directory)) == "True\n"


def test_a_busy_actor_gets_them_as_arguments() -> None:
    program = """
        @mobula.remote
        class Adder:
            def add(self, *values):
                return sum(map(len, values))

        adder, refs = Adder.remote(), [mobula.put(bytes(SIZE)) for _ in range(8)]
        pid = mobula.get(adder.__ray_call__.remote(lambda _: os.getpid()))
        os.kill(pid, signal.SIGSTOP)
        try:
            sums = [adder.add.remote(*refs) for _ in range(COUNT // 8)]
            mobula.cluster_resources()  # The node has handled all calls when it answers.
        finally:
            os.kill(pid, signal.SIGCONT)
        print(sum(mobula.get(sums)) == COUNT * SIZE)
    """
    assert run(program) == "True\n"
